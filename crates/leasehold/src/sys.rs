//! What differs between operating systems. `--cfg leasehold_portable` makes Linux run the code of other Unix systems.

mod boot_timer;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::ffi::OsString;
use std::path::PathBuf;

pub(crate) use boot_timer::BootTimer;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

/// Reads an environment variable.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// What other users may do with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Access {
    /// Only this user and the administrator may change it.
    pub(crate) is_trusted: bool,
    pub(crate) is_world_readable: bool,
}

/// A running process.
#[derive(Debug)]
pub(crate) struct ProcessInfo {
    pub(crate) pid: u32,
    pub(crate) parent: u32,
    pub(crate) name: String,
}

/// Reads an absolute path from an environment variable. Ignores a relative one, as the XDG specification
/// requires, because it would depend on the working directory.
fn absolute(lookup: Lookup<'_>, name: &str) -> Option<PathBuf> {
    lookup(name).map(PathBuf::from).filter(|path| path.is_absolute())
}
