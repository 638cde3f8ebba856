//! What differs between operating systems. `--cfg leasehold_portable` makes Linux run the code of other Unix systems.

mod boot_timer;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub(crate) use boot_timer::BootTimer;
pub(crate) use leasehold_core::store_support::Lookup;
use leasehold_core::store_support::absolute_variable as absolute;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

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
