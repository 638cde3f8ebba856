//! How many connections an idle client keeps. The tests advance the client's clock.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use leasehold_conformance::direct::{claim, end, granted, soon, waits};
use leasehold_core::{Claim, Clock, Doctor as _, Store as _};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::pgbouncer::PgBouncer;
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;

const SPARE_IDLE: Duration = Duration::from_secs(30);
const LAST_IDLE: Duration = Duration::from_secs(180);

fn open(server: &Server, options: &str) -> (PostgresStore, Clock) {
    let clock = Clock::system();
    let url = format!("{}?timeout=30s{options}", url(server));
    (PostgresStore::open_with(&url.parse().unwrap(), clock.clone()).unwrap(), clock)
}

fn count_sessions(server: &Server, condition: &str) -> usize {
    let sql = format!("SELECT count(*) FROM pg_stat_activity WHERE usename = 'locks' AND {condition}");
    query(server, &sql).unwrap().parse().unwrap()
}

async fn expect_connections(server: &Server, count: usize) {
    let what = format!("the client has {count} connections");
    wait::until_async(&what, async || count_sessions(server, "true") == count).await;
}

/// Makes the client wait for a lock until it has a listener, and then sends a burst of requests.
async fn wait_and_burst(server: &Server, store: &PostgresStore) {
    let held = claim("job");
    let waiting = claim("job");
    granted(store, &held).await;
    let cursor = waits(store, &waiting).await;
    let release = async {
        wait::until_async("the client listens", async || count_sessions(server, "query LIKE 'LISTEN%'") == 1)
            .await;
        end(store, &held).await;
    };
    soon("the wait", async { tokio::join!(store.changed(&waiting.name, &cursor), release) }).await.0.unwrap();
    end(store, &waiting).await;
    let has_grown = async || {
        try_join_all((0..50).map(|_| store.describe())).await.unwrap();
        // A slow login goes on after its request has found another connection, so the pool may reach its limit of 11.
        (7..=12).contains(&count_sessions(server, "true"))
    };
    wait::until_async("the pool is full", has_grown).await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn idle_client_keeps_one_connection_and_later_none() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let abandoned = || query(&server, "SELECT sum(sessions_abandoned) FROM pg_stat_database").unwrap();
    let (store, clock) = open(&server, "");
    for _ in 0..2 {
        wait_and_burst(&server, &store).await;
        let abandoned_before = abandoned();
        clock.advance(SPARE_IDLE);
        expect_connections(&server, 1).await;
        clock.advance(LAST_IDLE - SPARE_IDLE);
        expect_connections(&server, 0).await;
        assert_eq!(abandoned(), abandoned_before, "the closes are orderly");
    }
    store.describe().await.unwrap();
    assert_eq!(store.suspected_loss().now_or_never(), None);
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn holder_keeps_its_connection_between_renewals() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let (store, clock) = open(&server, "");
    let held = Claim { ttl: Duration::from_secs(3600), ..claim("job") };
    granted(&store, &held).await;
    try_join_all((0..50).map(|_| store.describe())).await.unwrap();
    clock.advance(LAST_IDLE * 2);
    expect_connections(&server, 1).await;
    // The server is full from now on.
    query(&server, "ALTER ROLE locks CONNECTION LIMIT 0").unwrap();
    end(&store, &held).await;
    clock.advance(LAST_IDLE);
    expect_connections(&server, 0).await;
}

#[tokio::test]
async fn listener_that_gets_no_notifications_ends_too() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    let (store, clock) = open(&pooler, "");
    let clients = || {
        let rows = leasehold_testbed::servers::pgbouncer::query(&pooler, "SHOW CLIENTS").unwrap();
        rows.lines().filter(|row| row.contains("leasehold")).count()
    };
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    let cursor = waits(&store, &waiting).await;
    let release = async {
        wait::until_async("the client listens", async || clients() >= 2).await;
        end(&store, &held).await;
    };
    soon("the wait", async { tokio::join!(store.changed(&waiting.name, &cursor), release) }).await.0.unwrap();
    end(&store, &waiting).await;
    let are_closed = async || {
        clock.advance(LAST_IDLE);
        clients() == 0
    };
    wait::until_async("all connections are closed", are_closed).await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn url_option_limits_a_client_to_one_connection() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let (store, clock) = open(&server, "&few_connections=true");
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    let cursor = waits(&store, &waiting).await;
    let burst = async {
        try_join_all((0..50).map(|_| store.describe())).await.unwrap();
        expect_connections(&server, 1).await;
        end(&store, &held).await;
    };
    soon("the wait", async { tokio::join!(store.changed(&waiting.name, &cursor), burst) }).await.0.unwrap();
    end(&store, &waiting).await;
    expect_connections(&server, 1).await;
    clock.advance(LAST_IDLE);
    expect_connections(&server, 0).await;
}
