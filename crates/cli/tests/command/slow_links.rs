//! Waiting for a lock over a link with a long round trip.
#![cfg_attr(xtask, tier(full))]

use std::time::Duration;

use leasehold::Leasehold;
use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::Postgres;
use leasehold_testbed::servers::redis::Redis;
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind};

/// The longest round trip that is supported.
const LONGEST: Duration = Duration::from_secs(1);
/// With this round trip, a short grant arrives in time but leaves too little time to renew it.
const INTERCONTINENTAL: Duration = Duration::from_millis(400);

/// A `run` waits behind a holder with a direct connection. Its command outlasts a short grant.
fn waiter_runs_to_the_end(kind: Kind, round_trip: Duration) {
    // At the longest round trip, those of a login do not fit in the default timeouts.
    let store = match kind {
        Kind::Redis if round_trip == LONGEST => {
            or_skip(Redis::default().without_login().start()).map(|server| Fixture::with_server(kind, server))
        }
        Kind::Postgres => or_skip(Postgres::default().without_login().start())
            .map(|server| Fixture::with_server(kind, server)),
        _ => Fixture::start(kind),
    };
    let Some(store) = store else { return };
    let direct = store.direct_url();
    let hold = "touch held; until [ -e done ]; do sleep 0.05; done";
    let holder = store.spawn(&["-s", &direct, "run", "w", "-c", hold]);
    wait::until("the holder runs", || store.path("held").exists());

    store.proxy().set(Mode::Delay(round_trip / 2));
    let mut waiter =
        store.spawn(&["run", "w", "--ttl", "60s", "--wait", "50s", "--fair", "-c", "sleep 2; echo ran"]);
    wait::until("the waiter is queued", || store.waiters("w") == 1 || !waiter.is_running());
    store.write("done", "");
    assert_eq!(holder.wait().code, Some(0));

    let waiter = waiter.wait();
    assert_eq!((waiter.code, waiter.stdout.as_str()), (Some(0), "ran\n"), "{}", waiter.stderr);
    assert_eq!(
        store.run(&["-s", &direct, "status", "w"]).code,
        Some(1),
        "the lock is free: {}",
        waiter.stderr
    );
}

#[test]
fn a_waiter_on_redis_runs_to_the_end() {
    waiter_runs_to_the_end(Kind::Redis, INTERCONTINENTAL);
    waiter_runs_to_the_end(Kind::Redis, LONGEST);
}

#[test]
fn a_waiter_on_etcd_runs_to_the_end() {
    waiter_runs_to_the_end(Kind::Etcd, INTERCONTINENTAL);
    waiter_runs_to_the_end(Kind::Etcd, LONGEST);
}

#[test]
fn a_waiter_on_zookeeper_runs_to_the_end() {
    waiter_runs_to_the_end(Kind::Zookeeper, LONGEST);
}

#[test]
fn a_waiter_on_postgres_runs_to_the_end() {
    waiter_runs_to_the_end(Kind::Postgres, LONGEST);
}

#[test]
fn a_waiter_on_mariadb_runs_to_the_end() {
    waiter_runs_to_the_end(Kind::Mysql, LONGEST);
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn the_library_renews_a_short_grant_before_it_returns_the_lease_on_redis() {
    let Some(store) = Fixture::start(Kind::Redis) else { return };
    let near = Leasehold::connect(&store.direct_url()).await.unwrap();
    let held = near.lock("w").acquire().await.unwrap();
    store.proxy().set(Mode::Delay(Duration::from_millis(200)));
    let far = Leasehold::connect(&store.url()).await.unwrap();
    let lock = far.lock("w").ttl(Duration::from_secs(60));
    let release = async {
        wait::until_async("the waiter is queued", async || {
            !near.inspect("w").await.unwrap().waiters.is_empty()
        })
        .await;
        held.release().await.unwrap();
    };
    let (lease, ()) = tokio::join!(lock.acquire_within(Duration::from_secs(30)), release);
    let remaining = lease.unwrap().remaining();
    assert!(remaining > Duration::from_secs(30), "{remaining:?}");
}
