//! Checks 11 and 13: the command dies before its lease expires, and is signalled immediately if the lease is
//! lost.

use std::process::Output;
use std::time::Duration;

use crate::test_env::{Place, code, stderr, until};

/// A command that records SIGTERM and keeps running, so only SIGKILL stops it.
pub(crate) const DEAF: &str =
    "trap 'echo term >> heard' TERM; while :; do date +%s%3N >> alive; sleep 0.02; done";

fn now() -> jiff::Timestamp {
    let micros = leasehold::Clock::system().wall_micros();
    jiff::Timestamp::from_microsecond(micros.try_into().unwrap()).unwrap()
}

/// Asserts that a `DEAF` command, whose lease could not be renewed, was killed before the lease expired.
pub(crate) fn was_dead_in_time(place: &Place, output: &Output, expires: jiff::Timestamp) {
    assert_eq!(code(output.status), 79, "{output:?}");
    // The kill may have truncated the last line, so use the last complete one.
    let alive = place.read("alive");
    let whole = alive.rsplit_once('\n').unwrap().0;
    let last: i64 = whole.lines().next_back().unwrap().parse().unwrap();
    assert!(last < expires.as_millisecond(), "alive at {last}, the lease ended at {expires}");
    // SIGTERM comes a full grace period before SIGKILL. With such a short TTL, that is a third of the TTL.
    assert_eq!(place.read("heard").lines().count(), 1, "{output:?}");
    let text = stderr(output);
    for part in
        ["warning: demo: ", "stopping the command, the lease ends in ", "error[LH0031]: lost demo (token "]
    {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
}

/// The TTL of the tests that cause a fault with [`right_after_a_renewal`].
pub(crate) const TTL: [&str; 2] = ["--ttl", "6s"];

/// Causes a fault right after a renewal of a lease with [`TTL`], and returns when the lease ends at the latest.
pub(crate) fn right_after_a_renewal<T>(place: &Place, fault: impl FnOnce() -> T) -> (T, jiff::Timestamp) {
    let ttl = Duration::from_secs(6);
    place.until_renewed("demo");
    let expires = place.ends("demo").unwrap();
    let caused = fault();
    // On a loaded machine the next renewal, a third of the TTL later, may have come before the fault.
    let next_renewal = expires - ttl * 2 / 3 - Duration::from_millis(500);
    let is_exact = place.traits.reports_remaining && place.traits.resolution < Duration::from_millis(100);
    (caused, if is_exact && now() < next_renewal { expires } else { now() + ttl })
}

#[test]
fn check_11_the_command_is_dead_before_its_lease_is() {
    let place = Place::new();
    let holder = place.start(&TTL, DEAF);
    let (_blocked, expires) = right_after_a_renewal(&place, || place.store.block());
    was_dead_in_time(&place, &holder.output(), expires);
}

#[test]
fn a_command_that_listens_ends_in_its_grace_and_the_run_says_lost() {
    let place = Place::new();
    let holder = place.start(&TTL, "trap 'exit 0' TERM; while :; do sleep 0.02; done");
    let _blocked = place.store.block();
    let output = holder.output();
    assert_eq!(code(output.status), 79, "stopped for its lease, whatever it says itself: {output:?}");
    assert!(stderr(&output).contains("command  ended "), "{output:?}");
}

#[test]
fn a_store_that_comes_back_in_time_changes_nothing() {
    let place = Place::new();
    // Leaves the store time to recover between half of the TTL and SIGTERM.
    let flags = ["--ttl", "6s", "--grace", "500ms"];
    let holder = place.start(&flags, "until [ -e done ]; do sleep 0.02; done; exit 8");
    let (blocked, expires) = right_after_a_renewal(&place, || place.store.block());
    let half = expires - jiff::SignedDuration::from_secs(3);
    until("half of the lease is gone", || now() > half);
    if !place.traits.is_server {
        until("everybody sees it", || place.status("demo")["state"] == "suspect");
    }
    drop(blocked);
    until("it is renewed", || place.is_renewed(Some(expires), place.ends("demo")));
    place.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
}

#[test]
fn check_13_a_lease_that_is_gone_stops_the_command_at_once() {
    let place = Place::new();
    let script = "trap 'echo term >> heard' TERM; while :; do sleep 0.02; done";
    let holder = place.start(&["--ttl", "6s"], script);
    place.store.take_away();
    let output = holder.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]"), "{output:?}");
    assert_eq!(place.read("heard"), "term\n");
}

#[test]
fn what_the_command_says_of_itself_stays_first() {
    let place = Place::new();
    // The command exits right after its lease is deleted, before a renewal can detect the loss.
    for (ends, expected) in [(7, 7), (0, 79)] {
        let _ = std::fs::remove_file(place.path("done"));
        let holder =
            place.start(&["--ttl", "60s"], &format!("until [ -e done ]; do sleep 0.02; done; exit {ends}"));
        place.store.take_away();
        place.write("done", "");
        let output = holder.output();
        let stopped = place.traits.pushes_loss && code(output.status) == 79;
        assert!(stopped || code(output.status) == expected, "{output:?}");
        assert!(stderr(&output).contains("lost"), "{output:?}");
    }
}

/// With `--on-lost ignore`, the command keeps running after the lease is lost.
#[test]
fn a_loss_that_is_to_be_ignored_is_only_told() {
    let place = Place::new();
    let script = "until [ -e done ]; do sleep 0.02; done; exit 5";
    let holder = place.start(&["--ttl", "3s", "--on-lost", "ignore"], script);
    place.store.take_away();
    let clock = leasehold::Clock::system();
    let start = clock.now();
    until("more than its ttl has passed", || clock.now().since(start) > Duration::from_secs(4));
    place.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 5, "{output:?}");
    assert!(stderr(&output).contains("the command keeps running (--on-lost ignore)"), "{output:?}");
}

#[test]
fn a_loss_that_is_to_kill_kills_without_asking() {
    let place = Place::new();
    let script = "trap 'echo term >> heard' TERM; while :; do sleep 0.02; done";
    let holder = place.start(&["--ttl", "3s", "--on-lost", "kill"], script);
    place.store.take_away();
    let output = holder.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert_eq!(place.read("heard"), "");
}
