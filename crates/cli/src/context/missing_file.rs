//! Keeps commands that take no lock from creating a SQLite file. The file belongs to its creator, so an
//! administrator's `status` would lock out the job's user.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use leasehold::config::{StoreChoice, default_database};
use leasehold::{Error, Op, Scheme, StoreError, StoreErrorKind};
use tempfile::TempDir;

/// Returns the absolute path of the file that opening this store would create.
pub(crate) fn path(choice: &StoreChoice) -> Option<PathBuf> {
    // A build without SQLite creates no file. Opening the store reports that it was left out.
    let is_sqlite = cfg!(feature = "sqlite") && choice.url.scheme == Scheme::Sqlite;
    if !is_sqlite || choice.url.path.ends_with('/') {
        return None;
    }
    let path = std::path::absolute(&choice.url.path).ok()?;
    let is_missing = path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
    // Directories are created only for the default file.
    let can_create = path.parent()?.is_dir() || default_database().is_ok_and(|default| default == path);
    (is_missing && can_create).then_some(path)
}

/// Returns the same store in a temporary directory, as near to the missing file as possible.
pub(crate) fn scratch_copy(choice: &StoreChoice, path: &Path) -> Result<(StoreChoice, TempDir), Error> {
    let parent = path.ancestors().skip(1).find(|ancestor| ancestor.is_dir()).unwrap_or(Path::new("/"));
    let directory = tempfile::Builder::new().prefix(".leasehold-").tempdir_in(parent).map_err(|error| {
        let kind = if error.kind() == ErrorKind::StorageFull {
            StoreErrorKind::Full
        } else {
            StoreErrorKind::Denied
        };
        StoreError::new(kind, Op::Open, choice)
            .with_message(format!("cannot create a file in {}: {}", parent.display(), error.kind()))
            .help("the directory must be writable by the user who takes the locks")
    })?;
    let mut choice = choice.clone();
    choice.url.path = directory.path().join(path.file_name().unwrap_or_default()).display().to_string();
    Ok((choice, directory))
}
