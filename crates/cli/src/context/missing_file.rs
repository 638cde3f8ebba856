//! Keeps commands that take no lock from creating a SQLite file. The file belongs to its creator, so an
//! administrator's `status` would lock out the job's user.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use leasehold::config::{StoreChoice, default_database};
use leasehold::{ConfigError, Scheme};

use crate::output::error::Failure;

/// Returns the absolute path of the file that opening this store would create.
pub(crate) fn path(choice: &StoreChoice) -> Option<PathBuf> {
    if choice.url.scheme != Scheme::Sqlite || choice.url.path.ends_with('/') {
        return None;
    }
    let path = std::path::absolute(&choice.url.path).ok()?;
    let is_missing = path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
    // Directories are created only for the default file.
    let can_create = path.parent()?.is_dir() || default_database().is_ok_and(|default| default == path);
    (is_missing && can_create).then_some(path)
}

/// Refuses to let root create an unshared file in another user's directory. For commands that need a real store.
pub(crate) fn check_owner(choice: &StoreChoice) -> Result<(), Failure> {
    let is_private = rustix::process::geteuid().is_root() && !choice.url.options.contains_key("group");
    let Some(path) = path(choice).filter(|_| is_private) else { return Ok(()) };
    match path.parent().and_then(|directory| directory.metadata().ok()).map(|directory| directory.uid()) {
        None | Some(0) => Ok(()),
        Some(owner) => Err(ConfigError::new(format!(
            "{} does not exist yet, and creating it as root would lock out the directory's owner (uid {owner})",
            path.display()
        ))
        .help("run `leasehold init` with this store as the user who takes the locks")
        .into()),
    }
}
