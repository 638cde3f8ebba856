//! Request counts: each acquisition takes two claim requests, regardless of the number of waiters.
#![cfg_attr(xtask, tier(default))]

use leasehold_conformance::direct::count_queue_requests;
use leasehold_core::{Clock, LockMode, WAITER_TTL};
use leasehold_postgres::PostgresStore;
use leasehold_sql::{Connection as _, Database as _};
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::postgres::{Postgres, url};
use leasehold_testbed::servers::{or_skip, patient};

const WAITERS: usize = 32;

async fn assert_two_claims_each(mode: LockMode) {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let stores: Vec<_> =
        (0..2).map(|_| PostgresStore::open(&patient(&url(&server)).parse().unwrap()).unwrap()).collect();
    let began = Clock::system().now();
    let requests =
        count_queue_requests([&stores[0], &stores[1]], WAITERS, mode, || {}).await.turns.into_inner();
    println!("{requests} claims for {WAITERS} tenures of {mode}");
    // On a busy machine each waiter may lose its position once per `WAITER_TTL`, and then asks again.
    let lapses = Clock::system().now().since(began).div_duration_f64(WAITER_TTL) as usize;
    assert!(
        requests <= (2 + lapses) * WAITERS + WAITERS / 8,
        "{requests} claims for {WAITERS} tenures of {mode}"
    );
}

#[tokio::test]
async fn mutex_waiter_claims_twice() {
    assert_two_claims_each(LockMode::EXCLUSIVE).await;
}

#[tokio::test]
async fn semaphore_waiter_claims_twice() {
    assert_two_claims_each(LockMode::permits(1, 3).unwrap()).await;
}

/// Runs one statement repeatedly and returns the session's peak number of prepared statements.
async fn peak_prepared(url: &str) -> i64 {
    let database = leasehold_postgres::Postgres::from_url(&patient(url).parse().unwrap()).unwrap();
    let mut link = database.connect().await.unwrap();
    let mut peak = 0;
    for _ in 0..50 {
        let mut rows = link.run(&["SELECT count(*) FROM pg_prepared_statements".into()]).await.unwrap();
        peak = peak.max(rows[0][0].int().unwrap());
    }
    let mut scans = link.run(&["SHOW enable_seqscan".into()]).await.unwrap();
    assert_eq!(scans[0][0].text().unwrap() == "off", peak > 0, "cached plans must use indexes");
    peak
}

#[tokio::test]
async fn frequent_statements_are_prepared_except_behind_a_pooler() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    for mode in ["disable", "prefer"] {
        assert_eq!(peak_prepared(&format!("{}?sslmode={mode}", url(&server))).await, 1, "{mode}");
    }
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    assert_eq!(peak_prepared(&pgbouncer::url(&pooler)).await, 0, "nothing may be prepared behind a pooler");
}
