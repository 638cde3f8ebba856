//! SQLite's own VFS is enough on Windows: a lock belongs to one handle, and there is no fork.

use std::path::Path;

pub(crate) fn name() -> &'static str {
    "win32-longpath"
}

pub(crate) fn survives_fork() -> bool {
    true
}

pub(crate) fn close_in_forked_children() {}

pub(crate) fn forget_descriptors() {}

/// Shows that the database had only one name when it was opened.
#[derive(Debug)]
pub(crate) struct LocationLock;

impl LocationLock {
    /// Returns `None` for a file with a hard link, and for a short name such as `LEASEH~1.DB`. Each name would get a
    /// `-wal` and `-shm` of its own. Opening the database reports any error.
    pub(crate) fn try_take(path: &Path) -> Option<Self> {
        let name = |path: &Path| path.file_name().map(|name| name.to_string_lossy().to_uppercase());
        let is_alias = path.canonicalize().is_ok_and(|real| name(&real) != name(path));
        let is_linked = super::stat(path).is_ok_and(|found| found.has_other_links);
        (!is_alias && !is_linked).then_some(Self)
    }
}
