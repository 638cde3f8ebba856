//! Ending a cooldown early, on each store.

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind};

fn break_lets_a_waiter_in(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    assert_eq!(fixture.run(&["run", "job", "--at-least", "10h", "--", "true"]).code, Some(0));
    let waiter = fixture.spawn(&["run", "job", "--wait", "50s", "--", "echo", "ran"]);
    wait::until("the waiter queues", || fixture.status("job")["waiters"][0].is_object());
    let broken = fixture.run(&["break", "job", "--yes"]);
    assert_eq!(broken.code, Some(0), "{broken:?}");
    let waiter = waiter.wait();
    assert_eq!((waiter.code, waiter.stdout.as_str()), (Some(0), "ran\n"), "{waiter:?}");
}

#[test]
fn break_ends_a_cooldown_in_sqlite() {
    break_lets_a_waiter_in(Kind::Sqlite);
}

#[test]
fn break_ends_a_cooldown_in_postgres() {
    break_lets_a_waiter_in(Kind::Postgres);
}

#[test]
fn break_ends_a_cooldown_in_mariadb() {
    break_lets_a_waiter_in(Kind::Mysql);
}

#[test]
fn break_ends_a_cooldown_in_etcd() {
    break_lets_a_waiter_in(Kind::Etcd);
}

#[test]
fn break_ends_a_cooldown_in_zookeeper() {
    break_lets_a_waiter_in(Kind::Zookeeper);
}
