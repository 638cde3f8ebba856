//! `--busy replace`: no command starts until the replaced one has stopped.
#![cfg_attr(xtask, tier(full))]

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind, Process};

/// Takes a while to stop.
const OLD: &str = "trap 'sleep 0.5; echo stopped >> order; exit' TERM; echo old >> order; \
                   while [ -e order ]; do sleep 0.05; done";

fn start_old(fixture: &Fixture, flags: &[&str]) -> Process {
    let old = fixture.spawn(&[&["run", "job", "--ttl", "9s"], flags, &["-c", OLD]].concat());
    wait::until("the old command runs", || fixture.read("order") == "old\n");
    old
}

fn start_new(fixture: &Fixture, flags: &[&str]) -> Process {
    let url = fixture.direct_url();
    fixture.spawn(&[&["run"], flags, &["-s", &url, "-c", "echo new >> order"]].concat())
}

fn assert_succeed<const N: usize>(runs: [Process; N]) {
    for run in runs.map(Process::wait) {
        assert_eq!(run.code, Some(0), "{run:?}");
    }
}

fn waiter_does_not_overlap_the_replaced_command(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let old = start_old(&fixture, &[]);
    let waiter = start_new(&fixture, &["job", "--wait", "50s"]);
    fixture.wait_for_waiters("job", 1);
    assert_succeed([start_new(&fixture, &["job", "--busy", "replace"]), waiter]);
    assert_eq!(fixture.read("order"), "old\nstopped\nnew\nnew\n", "{kind:?}");
    let old = old.wait();
    assert_eq!(old.code, Some(79), "{old:?}");
    assert!(old.stderr.contains("broken by ") && old.stderr.contains("--busy replace"), "{old:?}");
}

#[test]
fn waiter_does_not_overlap_the_replaced_command_on_sqlite() {
    waiter_does_not_overlap_the_replaced_command(Kind::Sqlite);
}

#[test]
fn waiter_does_not_overlap_the_replaced_command_on_redis() {
    waiter_does_not_overlap_the_replaced_command(Kind::Redis);
}

#[test]
fn waiter_does_not_overlap_the_replaced_command_on_etcd() {
    waiter_does_not_overlap_the_replaced_command(Kind::Etcd);
}

#[test]
fn waiter_does_not_overlap_the_replaced_command_on_zookeeper() {
    waiter_does_not_overlap_the_replaced_command(Kind::Zookeeper);
}

#[test]
fn waiter_does_not_overlap_the_replaced_command_on_postgres() {
    waiter_does_not_overlap_the_replaced_command(Kind::Postgres);
}

#[test]
fn the_cooldown_ends_when_the_replaced_command_has_stopped_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    // Unless it is ended early, the cooldown lasts as long as this TTL.
    let old = fixture.spawn(&["run", "job", "--ttl", "1h", "-c", super::HOLD]);
    wait::until("the old command runs", || fixture.path("held").exists());
    let new = start_new(&fixture, &["job", "--busy", "replace"]);
    fixture.wait_for_waiters("job", 1);
    assert_eq!(fixture.read("order"), "");
    super::finish(&fixture);
    assert_eq!(old.wait().code, Some(79));
    assert_succeed([new]);
    assert_eq!(fixture.read("order"), "new\n");
}

#[test]
fn the_later_of_two_replacing_runs_replaces_the_earlier_on_sqlite() {
    let fixture = Fixture::sqlite();
    let old = start_old(&fixture, &[]);
    let replace = || fixture.spawn(&["run", "job", "--ttl", "9s", "--busy", "replace", "-c", OLD]);
    let mut runs = [replace(), replace()];
    wait::until("both have started", || fixture.read("order").matches("old").count() == 3);
    assert_eq!(fixture.read("order"), "old\nstopped\nold\nstopped\nold\n");
    assert_eq!(old.wait().code, Some(79));
    wait::until("one is left", || runs.iter_mut().map(Process::is_running).filter(|runs| *runs).count() == 1);
}

#[test]
fn a_holder_of_several_locks_is_replaced_through_any_of_them_on_sqlite() {
    let fixture = Fixture::sqlite();
    let _old = start_old(&fixture, &["--also", "other"]);
    let waiter = start_new(&fixture, &["other", "--wait", "50s"]);
    fixture.wait_for_waiters("other", 1);
    assert_succeed([start_new(&fixture, &["other", "--also", "third", "--busy", "replace"]), waiter]);
    assert_eq!(fixture.read("order"), "old\nstopped\nnew\nnew\n");
}

#[test]
fn replaced_slot_stays_taken_and_outlasts_a_short_wait_on_sqlite() {
    let fixture = Fixture::sqlite();
    let _old = start_old(&fixture, &["--slots", "2"]);
    let mut newer = super::hold(&fixture, "job", &["--slots", "2"]);
    let waiter = start_new(&fixture, &["job", "--slots", "2", "--wait", "50s"]);
    fixture.wait_for_waiters("job", 1);
    let replacer = start_new(&fixture, &["job", "--slots", "2", "--busy", "replace", "--wait", "0"]);
    assert_succeed([replacer, waiter]);
    assert_eq!(fixture.read("order"), "old\nstopped\nnew\nnew\n");
    assert!(newer.is_running());
}

#[test]
fn unreachable_holder_is_waited_out_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let _old = fixture.spawn(&["run", "job", "--ttl", "9s", "--grace", "1s", "-c", OLD]);
    wait::until("the old command runs", || fixture.read("order") == "old\n");
    fixture.proxy().set(Mode::Freeze);
    assert_succeed([start_new(&fixture, &["job", "--busy", "replace"])]);
    assert_eq!(fixture.read("order"), "old\nstopped\nnew\n");
}
