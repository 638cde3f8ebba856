//! Windows.
#![expect(unsafe_code, reason = "std does not tell the time since boot, which processes must agree on")]

pub(super) use std::os::windows::io::OwnedHandle as Handle;

use windows_sys::Win32::System::Performance::{QueryPerformanceCounter, QueryPerformanceFrequency};

pub(crate) const HAS_DRIVES: bool = true;
pub(crate) const HAS_UNIX_SOCKETS: bool = false;

/// Windows has no forks, so no handler is ever due.
pub(crate) fn on_fork(_handler: extern "C" fn()) -> bool {
    true
}

/// Returns the nanoseconds since boot. The performance counter includes standby and hibernation.
pub(crate) fn boot_nanos() -> u64 {
    let (mut ticks, mut per_second) = (0, 0);
    // SAFETY: both pointers are valid for a write. Neither call can fail since Windows XP.
    unsafe {
        QueryPerformanceFrequency(&raw mut per_second);
        QueryPerformanceCounter(&raw mut ticks);
    }
    u64::try_from(i128::from(ticks) * 1_000_000_000 / i128::from(per_second)).unwrap_or(u64::MAX)
}
