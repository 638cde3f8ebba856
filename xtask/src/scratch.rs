//! The directory for the temporary files of a run's tests.

use tempfile::TempDir;

use crate::{Result, sys};

/// Servers sync their data files, which is slow and uneven on a shared disk.
const MEMORY_DISK: &str = "/dev/shm";
const MEMORY_DISK_MIN_BYTES: u64 = 4 << 30;

/// Creates the directory, in memory where there is room.
pub(crate) fn create() -> Result<TempDir> {
    let usable = sys::has_room(MEMORY_DISK, MEMORY_DISK_MIN_BYTES);
    let scratch = if usable { tempfile::tempdir_in(MEMORY_DISK)? } else { tempfile::tempdir()? };
    // Like /tmp: as root, some tests run servers and commands as another user.
    let mode = if sys::is_root() { 0o1777 } else { 0o700 };
    sys::set_mode(scratch.path(), mode)?;
    Ok(scratch)
}
