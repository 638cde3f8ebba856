//! Everything that differs between Linux, macOS and Windows.
//!
//! With `--cfg leasehold_portable`, Linux runs the code of macOS, except where it identifies the host. Such a build must
//! agree with every other client on the boot id and the clock.

#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
mod no_events;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::path::{Path, PathBuf};

#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
pub(crate) use self::no_events::{HangUp, Writes};
#[cfg(unix)]
pub(crate) use self::unix::*;
#[cfg(windows)]
pub(crate) use self::windows::*;

/// The id of the Unix group that shares the files, if any.
pub(crate) type Sharing = Option<u32>;

/// The device and inode of a file. On Windows, its volume's serial number and its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId {
    pub(crate) device: i64,
    pub(crate) inode: i64,
}

/// What is at a path. A symbolic link is not followed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stat {
    pub(crate) id: FileId,
    pub(crate) size: u64,
    pub(crate) is_file: bool,
    pub(crate) is_symlink: bool,
    pub(crate) has_other_links: bool,
    pub(crate) is_world_writable: bool,
    /// The file's group, if that may read and write it.
    pub(crate) sharing: Sharing,
}

/// What a liveness file says about its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Alive,
    Dead,
    Unknown,
}

/// Returns `<path><suffix>`.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
