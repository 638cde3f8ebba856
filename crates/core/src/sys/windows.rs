//! Windows.
#![expect(unsafe_code, reason = "std does not tell the time since boot, which processes must agree on")]

pub(super) use std::os::windows::io::OwnedHandle as Handle;
use std::path::PathBuf;

use windows_sys::Win32::System::Performance::{QueryPerformanceCounter, QueryPerformanceFrequency};

pub(crate) const HAS_DRIVES: bool = true;
pub(crate) const HAS_UNIX_SOCKETS: bool = false;

/// Returns the directory for this user's state, which does not roam to other hosts, or the variable that is missing.
pub(crate) fn state_directory(variable: impl Fn(&str) -> Option<PathBuf>) -> Result<PathBuf, &'static str> {
    const NAME: &str = "LOCALAPPDATA";
    // Test runners and services may start a program without the variable.
    variable(NAME).or_else(|| Some(std::env::home_dir()?.join("AppData").join("Local"))).ok_or(NAME)
}

/// Windows has no forks, so no handler is ever due.
pub(crate) fn on_fork(_handler: extern "C" fn()) -> bool {
    true
}

/// Returns the nanoseconds since boot. The performance counter includes standby and hibernation.
pub(crate) fn boot_nanos() -> u64 {
    let mut ticks = 0;
    let mut per_second = 0;
    // SAFETY: both pointers are valid for a write. Neither call can fail since Windows XP.
    unsafe {
        QueryPerformanceFrequency(&raw mut per_second);
        QueryPerformanceCounter(&raw mut ticks);
    }
    u64::try_from(i128::from(ticks) * 1_000_000_000 / i128::from(per_second)).unwrap_or(u64::MAX)
}
