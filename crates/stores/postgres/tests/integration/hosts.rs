//! URLs with several hosts, of which more than one accepts writes.
#![cfg_attr(xtask, tier(default))]

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_conformance::direct::{claim, granted, renewed, soon, waits};
use leasehold_core::{Check, ClaimKind, Clock, Doctor as _, Health, Renewal, Store as _, SuspectedLoss};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{LOGIN, Postgres, query};
use leasehold_testbed::servers::standby::Standby;
use leasehold_testbed::wait;

fn open(first: SocketAddr, second: SocketAddr, clock: Clock) -> PostgresStore {
    let url = format!("postgres://{LOGIN}{first},{second}/locks?timeout=20s");
    PostgresStore::open_with(&url.parse().unwrap(), clock).unwrap()
}

async fn hosts_check(store: &PostgresStore) -> Check {
    store.checkup().await.into_iter().find(|check| check.name == "hosts").unwrap()
}

#[tokio::test]
async fn clients_move_to_the_highest_timeline_and_stay() {
    let Some(old) = or_skip(Postgres::default().start()) else { return };
    let standby = Standby::start(&old).unwrap();
    let route = Proxy::start(standby.server.address(), 0).unwrap();
    let clock = Clock::frozen();
    let holder = open(old.address(), route.address(), clock.clone());
    let held = claim("job");
    let token = granted(&holder, &held).await;
    assert_eq!(hosts_check(&holder).await.health, Health::Ok);
    standby.wait_until_caught_up(&old).unwrap();
    standby.promote().unwrap();

    // The holder's connection to the old primary is intact, so only a survey tells it.
    clock.advance(Duration::from_secs(10));
    drop(renewed(&holder, &held, token).await);
    soon("the holder notices", async { while holder.suspected_loss().await != SuspectedLoss::Replaced {} })
        .await;
    query(&old, "DELETE FROM leasehold_claim").unwrap();
    assert!(matches!(renewed(&holder, &held, token).await.unwrap(), Renewal::Kept { .. }));

    let newcomer = open(old.address(), route.address(), Clock::system());
    let check = hosts_check(&newcomer).await;
    assert!(check.health == Health::Failed && check.says.contains("former primary"), "{check:?}");
    waits(&newcomer, &claim("job")).await;

    route.set(Mode::Refuse);
    wait::until_async("the old primary is refused", async || {
        let error = newcomer.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
        error.to_string().contains("former primary")
    })
    .await;
    assert_eq!(query(&old, "SELECT count(*) FROM leasehold_claim").unwrap(), "0");
}
