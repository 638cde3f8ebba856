//! Windows.

mod directory;
mod files;
mod host;
mod socket;
pub(crate) mod vfs;

pub(crate) use self::directory::{Directory, Probe, duplicate};
pub(crate) use self::files::*;
pub(crate) use self::host::*;
pub(crate) use self::socket::{Listener, Sender, Socket};

/// `FlushFileBuffers` already empties the drive's cache.
pub(crate) const NEEDS_FULL_FSYNC: bool = false;
/// Windows documents no id of a boot, so [`boot_id`] is derived.
pub(crate) const HAS_BOOT_ID: bool = false;
/// SQLite opens its files without `FILE_SHARE_DELETE`, so nobody can delete or rename them.
pub(crate) const OPEN_FILES_MAY_MOVE: bool = false;
/// There are no sockets to notify.
pub(crate) const WAKE: leasehold_core::Wake = leasehold_core::Wake::Poll;

// Parts of messages.
pub(crate) const FIND_PROCESS: &str = "Resource Monitor";
pub(crate) const MAKE_DIRECTORY: &str = "mkdir";
pub(crate) const SHOW_FREE_SPACE: &str = "dir";
pub(crate) const SECOND_PATH: &str = "has another name (a hard link, or the long form of this one)";
