//! Checks 11 and 13: the command dies before its lease expires, and is signalled immediately if the lease is
//! lost.
#![cfg_attr(xtask, with(redlock))]

use std::time::Duration;

use leasehold_testbed::wait;

use crate::fixture::{Finished, Fixture, now, sleep_until};

/// A command that records SIGTERM and keeps running, so only SIGKILL stops it.
pub(crate) const IGNORES_SIGTERM: &str =
    "trap 'echo term >> received' TERM; while :; do date +%s%3N >> alive; sleep 0.02; done";

/// Asserts that a `IGNORES_SIGTERM` command, whose lease could not be renewed, was killed before the lease expired.
pub(crate) fn assert_killed_before(env: &Fixture, output: &Finished, expires: jiff::Timestamp) {
    assert_eq!(output.exit_code(), 79, "{output:?}");
    // The kill may have truncated the last line, so use the last complete one.
    let alive = env.read("alive");
    let whole = alive.rsplit_once('\n').unwrap().0;
    let last: i64 = whole.lines().next_back().unwrap().parse().unwrap();
    assert!(last < expires.as_millisecond(), "alive at {last}, the lease ended at {expires}");
    // SIGTERM comes a full grace period before SIGKILL. With such a short TTL, that is a third of the TTL.
    assert_eq!(env.read("received").lines().count(), 1, "{output:?}");
    let text = &output.stderr;
    for part in
        ["warning: demo: ", "stopping the command, the lease ends in ", "error[LH0031]: lost demo (token "]
    {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
}

/// The TTL of the tests that cause a fault with [`inject_after_renewal`].
pub(crate) const TTL: [&str; 2] = ["--ttl", "9s"];

/// Causes a fault right after a renewal of a lease with [`TTL`], and returns when the lease ends at the latest.
pub(crate) fn inject_after_renewal<T>(env: &Fixture, fault: impl FnOnce() -> T) -> (T, jiff::Timestamp) {
    let ttl = Duration::from_secs(9);
    env.wait_for_renewal("demo");
    let expires = env.expires_at("demo").unwrap();
    let result = fault();
    // On a loaded machine the next renewal, a third of the TTL later, may have come before the fault.
    let next_renewal = expires - ttl * 2 / 3 - Duration::from_millis(500);
    let is_exact =
        env.capabilities.reports_remaining && env.capabilities.resolution < Duration::from_millis(100);
    (result, if is_exact && now() < next_renewal { expires } else { now() + ttl })
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn check_11_command_is_killed_before_the_lease_ends() {
    let env = Fixture::any_store();
    let holder = env.hold(&TTL, IGNORES_SIGTERM);
    let (_blocked, expires) = inject_after_renewal(&env, || env.store.block());
    assert_killed_before(&env, &holder.wait(), expires);
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn graceful_stop_still_exits_as_lost() {
    let env = Fixture::any_store();
    let holder = env.hold(&TTL, "trap 'exit 0' TERM; while :; do sleep 0.02; done");
    let _blocked = env.store.block();
    let output = holder.wait();
    assert_eq!(output.exit_code(), 79, "the loss overrides the command's exit code: {output:?}");
    assert!(output.stderr.contains("command  ended "), "{output:?}");
}

#[test]
fn short_outage_is_harmless() {
    let env = Fixture::any_store();
    // Leaves the store time to recover between half of the TTL and SIGTERM.
    let flags = ["--ttl", "9s", "--grace", "500ms"];
    let holder = env.hold(&flags, "until [ -e done ]; do sleep 0.02; done; exit 8");
    let (blocked, expires) = inject_after_renewal(&env, || env.store.block());
    // Half of the lease is gone then.
    sleep_until(expires - Duration::from_millis(4500));
    if !env.capabilities.is_server {
        wait::until("status shows the lease as suspect", || env.status("demo")["state"] == "suspect");
    }
    drop(blocked);
    wait::until("the lease is renewed", || env.is_renewed(Some(expires), env.expires_at("demo")));
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 8, "{output:?}");
}

#[test]
#[cfg_attr(xtask, core)]
fn check_13_deleted_lease_stops_the_command() {
    let env = Fixture::any_store();
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.02; done";
    let holder = env.hold(&["--ttl", "9s"], script);
    env.store.delete_leases();
    let output = holder.wait();
    assert_eq!(output.exit_code(), 79, "{output:?}");
    assert!(output.stderr.contains("error[LH0031]"), "{output:?}");
    assert_eq!(env.read("received"), "term\n");
}

#[test]
fn command_failure_takes_precedence_over_loss() {
    let env = Fixture::any_store();
    // The command exits right after its lease is deleted, before a renewal can detect the loss.
    for (exit_code, expected) in [(7, 7), (0, 79)] {
        let _ = std::fs::remove_file(env.path("done"));
        let holder =
            env.hold(&["--ttl", "60s"], &format!("until [ -e done ]; do sleep 0.02; done; exit {exit_code}"));
        env.store.delete_leases();
        env.write("done", "");
        let output = holder.wait();
        let stopped = env.capabilities.pushes_loss && output.exit_code() == 79;
        assert!(stopped || output.exit_code() == expected, "{output:?}");
        assert!(output.stderr.contains("lost"), "{output:?}");
    }
}

/// With `--on-lost ignore`, the command keeps running after the lease is lost.
#[test]
fn on_lost_ignore_only_warns() {
    let env = Fixture::any_store();
    let script = "until [ -e done ]; do sleep 0.02; done; exit 5";
    let holder = env.hold(&["--ttl", "6s", "--on-lost", "ignore"], script);
    env.store.delete_leases();
    // Outlasts the lease.
    std::thread::sleep(Duration::from_secs(7));
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 5, "{output:?}");
    assert!(output.stderr.contains("the command keeps running (--on-lost ignore)"), "{output:?}");
}

#[test]
fn on_lost_kill_skips_sigterm() {
    let env = Fixture::any_store();
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.02; done";
    let holder = env.hold(&["--ttl", "6s", "--on-lost", "kill"], script);
    env.store.delete_leases();
    let output = holder.wait();
    assert_eq!(output.exit_code(), 79, "{output:?}");
    assert_eq!(env.read("received"), "");
}
