//! `doctor` checks for SQLite: the file's location and the free disk space.

use leasehold_core::{Check, Code, Op, Result};

use crate::state::Client;
use crate::sys;

/// Warn below this much free space. The database needs little, but the disk is nearly full.
const MIN_FREE_SPACE: u64 = 64 << 20;

/// Checks that the database can be read.
pub(crate) async fn ping(client: &Client) -> Result<()> {
    client.run(Op::Check, None, |db, cancelled| db.read(cancelled, |_, _| Ok(()))).await
}

/// Returns the SQLite version and the file's location.
pub(crate) async fn describe(client: &Client) -> Result<String> {
    ping(client).await?;
    Ok(format!("SQLite {}, file {}", rusqlite::version(), client.path.display()))
}

pub(crate) fn check_free_space(path: &std::path::Path) -> Check {
    const NAME: &str = "room";
    let folder = path.parent().unwrap_or(path);
    match sys::free_space(folder) {
        Ok(free) => {
            let message = format!("{} MB free on the database's file system", free >> 20);
            if free >= MIN_FREE_SPACE {
                return Check::ok(NAME, message);
            }
            Check::warning(NAME, Code::FULL, message, "free some space: new locks fail when the disk is full")
        }
        Err(error) => Check::unknown(
            NAME,
            format!("cannot check: {error}"),
            format!("run: {} {}", sys::SHOW_FREE_SPACE, folder.display()),
        ),
    }
}
