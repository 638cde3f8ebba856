//! Finds out whether the database has a second path, with a `-wal` and `-shm` of its own.

use std::path::Path;
use std::time::Duration;

use leasehold_core::{Check, Code};

use crate::conn::retry;
use crate::error::{Failure, Result};
use crate::sys;
use crate::sys::vfs::LocationLock;

const HELP: &str = "share the file's directory instead of the file, and use one name for it";
/// How long another program may take to open or close the database.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Fails if the database is open under another path, and otherwise keeps new clients from opening it there.
pub(crate) fn exclude(path: &Path) -> Result<LocationLock> {
    let attempt = || LocationLock::try_take(path).ok_or_else(refusal);
    retry::while_busy_for(MAX_WAIT, &|| false, attempt)
}

fn refusal() -> Failure {
    let message = format!("the file {}, whose locks would not exclude this path's", sys::SECOND_PATH);
    let mut failure = Failure::protocol(Code::SECOND_PATH, message).help(HELP);
    failure.busy = true;
    failure
}

/// Returns a warning if the database has a second path. A mount shows only on the side that has it.
pub(crate) fn warning(path: &Path) -> Option<Check> {
    let cause = if sys::is_mount_point(path) {
        "is mounted without its directory"
    } else if sys::stat(path).ok()?.has_other_links {
        "has another hard link"
    } else {
        return None;
    };
    let message =
        format!("{} {cause}: using both paths loses locks and markers, and can damage it", path.display());
    Some(Check::warning("paths", Code::SECOND_PATH, message, HELP))
}
