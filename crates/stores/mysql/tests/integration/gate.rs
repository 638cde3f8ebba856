//! Waiters pass a gate before they wait for a lock's row, so that they cannot keep its holder from it.
#![cfg_attr(xtask, tier(default))]

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{ClaimKind, Release, Renewal, State, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use sqlx::{Connection as _, MySqlConnection};
use tokio::task::JoinSet;

const TAKE_GATE: &str = "DO GET_LOCK(CONCAT('lh:gate:', CRC32('locks'), ':', CRC32('job')), 30)";

fn open(server: &Server) -> MySqlStore {
    MySqlStore::open(&format!("{}?timeout=30s", url(server)).parse().unwrap()).unwrap()
}

async fn connect(server: &Server) -> MySqlConnection {
    MySqlConnection::connect(&url(server)).await.unwrap()
}

async fn execute(db: &mut MySqlConnection, sql: &'static str) {
    sqlx::raw_sql(sql).execute(db).await.unwrap();
}

async fn one_waiter_at_a_time_waits_for_the_row(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let holder = open(&server);
    let held = claim("job");
    let token = granted(&holder, &held).await;
    let mut db = connect(&server).await;
    execute(&mut db, "BEGIN; SELECT 1 FROM leasehold_name FOR UPDATE").await;
    let mut waiters = JoinSet::new();
    for store in [(); 4].map(|()| open(&server)) {
        waiters.spawn(async move { drop(waits(&store, &claim("job")).await) });
    }
    while waiters.len() > 1 {
        soon("an answer without the row", waiters.join_next()).await.unwrap().unwrap();
    }
    execute(&mut db, "COMMIT").await;
    waiters.join_all().await;
    assert!(matches!(renewed(&holder, &held, token).await.unwrap(), Renewal::Kept { .. }));
}

async fn taken_gate_stops_no_request(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let holder = open(&server);
    let waiter = open(&server);
    let held = claim("job");
    let leaving = claim("job");
    let next = claim("job");
    let token = granted(&holder, &held).await;
    waits(&waiter, &leaving).await;
    let mut db = connect(&server).await;
    execute(&mut db, TAKE_GATE).await;

    assert_eq!(soon("the withdrawal", end(&waiter, &leaving)).await, Release::Withdrawn);
    soon("the refusal", waits(&waiter, &next)).await;
    assert!(holder.inspect(&held.name).await.unwrap().waiters.is_empty(), "one has left, one has not joined");
    assert!(matches!(renewed(&holder, &held, token).await.unwrap(), Renewal::Kept { .. }));
    query(&server, "UPDATE leasehold_ended SET until_at = until_at + 600000000").unwrap();
    assert_eq!(end(&holder, &held).await, Release::Released);

    assert_eq!(
        soon("the late copy", holder.claim(&leaving, ClaimKind::Ordinary)).await.unwrap().state,
        State::Spent
    );
    // The waiter's client does not learn of this grant, and takes the release for a withdrawal.
    assert!(soon("the grant", granted(&holder, &next)).await > token);
    assert_eq!(soon("the release", end(&waiter, &next)).await, Release::Released);
}

on_both_servers!(one_waiter_at_a_time_waits_for_the_row, taken_gate_stops_no_request);
