//! Linux, macOS and other Unix systems.
#![expect(unsafe_code, reason = "neither std nor rustix detects a fork, or reads the boot clock of macOS")]

pub(super) use std::os::fd::OwnedFd as Handle;
use std::path::PathBuf;

pub(crate) const HAS_DRIVES: bool = false;
pub(crate) const HAS_UNIX_SOCKETS: bool = true;

/// Returns the directory for this user's state, or the variable that is missing. Root's is fixed, so that all its cron
/// jobs share it regardless of `HOME`.
pub(crate) fn state_directory(variable: impl Fn(&str) -> Option<PathBuf>) -> Result<PathBuf, &'static str> {
    if rustix::process::geteuid().is_root() {
        return Ok("/var/lib".into());
    }
    variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state"))).ok_or("HOME")
}

/// Makes each forked child call `handler`, which must be async-signal-safe. Returns whether it will.
pub(crate) fn on_fork(handler: extern "C" fn()) -> bool {
    // SAFETY: the handler lives as long as the program.
    unsafe { libc::pthread_atfork(None, None, Some(handler)) == 0 }
}

/// Returns the nanoseconds since boot, including time suspended.
pub(crate) fn boot_nanos() -> u64 {
    let time = boot_time();
    u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000_000 + u64::try_from(time.tv_nsec).unwrap_or(0)
}

#[cfg(all(target_os = "linux", not(leasehold_portable)))]
fn boot_time() -> rustix::time::Timespec {
    use rustix::time::{ClockId, clock_gettime};
    clock_gettime(if crate::fault!("clock_stops_in_suspend") {
        ClockId::Monotonic
    } else {
        ClockId::Boottime
    })
}

#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
fn boot_time() -> libc::timespec {
    // This is `mach_continuous_time`. Apple derives `CLOCK_MONOTONIC` from the wall clock, and it can step back.
    #[cfg(target_vendor = "apple")]
    const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_RAW;
    #[cfg(any(target_os = "linux", target_os = "android"))]
    const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
    #[cfg(not(any(target_vendor = "apple", target_os = "linux", target_os = "android")))]
    const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

    let mut time = std::mem::MaybeUninit::uninit();
    // SAFETY: the pointer is valid for a write.
    let is_read = unsafe { libc::clock_gettime(CLOCK, time.as_mut_ptr()) == 0 };
    // A made-up time would keep leases valid forever.
    assert!(is_read, "the system has no boot clock");
    // SAFETY: the call has succeeded.
    unsafe { time.assume_init() }
}
