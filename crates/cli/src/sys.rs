//! System calls, and everything that differs between Linux and macOS. The other layers use only POSIX.
//!
//! | name | on Linux | on macOS | contents |
//! |---|---|---|---|
//! | `os` | `linux` | `portable` | Linux's own facilities, or what replaces them |
//! | `kernel` | `procfs` | `darwin` | the few queries that POSIX lacks, such as the process table |
//!
//! `--cfg leasehold_portable` selects `portable` on Linux, so that the tests run what a Mac would run.

#[cfg(target_os = "macos")]
mod darwin;
pub(crate) mod fd_passing;
pub(crate) mod ffi;
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
pub(crate) mod linux;
#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
pub(crate) mod portable;
pub(crate) mod processes;
#[cfg(target_os = "linux")]
mod procfs;
pub(crate) mod signals;
pub(crate) mod timer;

#[cfg(target_os = "macos")]
use self::darwin as kernel;
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
pub(crate) use self::linux as os;
#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
pub(crate) use self::portable as os;
#[cfg(target_os = "linux")]
use self::procfs as kernel;
