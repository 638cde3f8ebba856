//! What differs between operating systems: the boot clock, forks, handles, and the form and place of paths.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
use unix as os;
#[cfg(windows)]
use windows as os;

pub(crate) use os::{HAS_DRIVES, HAS_UNIX_SOCKETS, boot_nanos, on_fork, state_directory};

/// What [`Store::liveness_handle`](crate::Store::liveness_handle) returns: an `OwnedFd` on Unix, and an `OwnedHandle` on Windows.
pub type LivenessHandle = os::Handle;
