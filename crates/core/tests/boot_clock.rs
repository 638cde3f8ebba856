//! The clock keeps counting during system suspend. A test cannot suspend the machine, so it uses a time
//! namespace in which the boot clock is ahead of the monotonic clock, as after a suspend.
#![cfg(target_os = "linux")]

use std::process::Command;

use leasehold_core::Clock;

/// The simulated suspend time, in seconds.
const SLEPT: &str = "100000";
/// The environment variable that is set when the test reruns inside the namespace.
const INSIDE: &str = "LEASEHOLD_TEST_INSIDE";

/// Returns the kernel's seconds since boot, including suspend.
fn uptime() -> f64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    let first = text.split(' ').next().and_then(|seconds| seconds.parse().ok());
    first.unwrap_or_else(|| panic!("/proc/uptime begins with no number: {text:?}"))
}

#[test]
fn clock_counts_time_in_suspend() {
    if std::env::var_os(INSIDE).is_some() {
        counts_like_the_kernel();
        return;
    }
    counts_like_the_kernel();
    for rights in [&[][..], &["--user", "--map-root-user"]] {
        if let Some(passed) = inside(rights) {
            assert!(passed, "the clock stood still while the machine slept");
            return;
        }
    }
    eprintln!("skipped: cannot create a time namespace; run as root on Linux 5.6 or later");
}

/// Asserts that the clock lies between two readings of the kernel's uptime, which has a resolution of 10 ms.
fn counts_like_the_kernel() {
    let before = uptime();
    let now = Clock::system().now().as_nanos() as f64 / 1e9;
    let after = uptime();
    assert!(before - 0.01 <= now && now <= after + 0.02, "{now} is not between {before} and {after}");
}

/// Reruns this test in a time namespace and returns whether it passed, or `None` if none can be created.
fn inside(rights: &[&str]) -> Option<bool> {
    let test = std::env::current_exe().ok()?;
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(rights).args(["--time", "--boottime", SLEPT]);
        command
    };
    if !unshare().arg("true").status().ok()?.success() {
        return None;
    }
    let again = ["--exact", "clock_counts_time_in_suspend", "--nocapture"];
    let status = unshare().arg(test).args(again).env(INSIDE, "1").status().ok()?;
    Some(status.success())
}
