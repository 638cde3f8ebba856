//! Linux and macOS.

mod directory;
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
mod events;
mod files;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod socket;
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
mod unsupported;
pub(crate) mod vfs;

pub(crate) use self::directory::{Directory, Probe, duplicate};
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
pub(crate) use self::events::{HangUp, Writes};
pub(crate) use self::files::*;
#[cfg(target_os = "linux")]
pub(crate) use self::linux::*;
#[cfg(target_os = "macos")]
pub(crate) use self::macos::*;
pub(crate) use self::socket::{Listener, Sender, Socket};
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
pub(crate) use self::unsupported::*;

/// Whether this build uses what only Linux has.
const IS_NATIVE_LINUX: bool = cfg!(all(target_os = "linux", not(leasehold_portable)));

/// Whether SQLite must be told to use `F_FULLFSYNC`. On macOS, `fsync` leaves the data in the drive's cache.
pub(crate) const NEEDS_FULL_FSYNC: bool = !IS_NATIVE_LINUX;
/// Whether the kernel promises one [`boot_id`] for the whole boot.
pub(crate) const HAS_BOOT_ID: bool = true;
/// Whether a file can be deleted or replaced while SQLite has it open.
pub(crate) const OPEN_FILES_MAY_MOVE: bool = true;
/// How waiters in other processes learn of a release.
pub(crate) const WAKE: leasehold_core::Wake = leasehold_core::Wake::Push;

// Parts of messages.
pub(crate) const FIND_PROCESS: &str = "`fuser FILE`";
pub(crate) const MAKE_DIRECTORY: &str = "mkdir -p";
pub(crate) const SHOW_FREE_SPACE: &str = "df";
pub(crate) const SECOND_PATH: &str = "is open under another path";
