//! Waiters pass a gate before they wait for a lock's row, so that they cannot keep its holder from it.
#![cfg_attr(xtask, tier(default))]

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{ClaimKind, Release, Renewal, State, Store as _};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls};

const TAKE_GATE: &str = r#"SELECT pg_advisory_lock(1279804487, hashtext('"public".leasehold_job'))"#;

fn open(server: &Server) -> PostgresStore {
    PostgresStore::open(&format!("{}?timeout=30s", url(server)).parse().unwrap()).unwrap()
}

async fn connect(server: &Server) -> Client {
    let (client, connection) = tokio_postgres::connect(&url(server), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

#[tokio::test]
async fn one_waiter_at_a_time_waits_for_the_row() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let holder = open(&server);
    let held = claim("job");
    let token = granted(&holder, &held).await;
    let db = connect(&server).await;
    db.batch_execute("BEGIN; SELECT 1 FROM leasehold_name FOR UPDATE").await.unwrap();
    let mut waiters = JoinSet::new();
    for store in [(); 4].map(|()| open(&server)) {
        waiters.spawn(async move { drop(waits(&store, &claim("job")).await) });
    }
    while waiters.len() > 1 {
        soon("an answer without the row", waiters.join_next()).await.unwrap().unwrap();
    }
    db.batch_execute("COMMIT").await.unwrap();
    waiters.join_all().await;
    assert!(matches!(renewed(&holder, &held, token).await.unwrap(), Renewal::Kept { .. }));
}

#[tokio::test]
async fn taken_gate_stops_no_request() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let holder = open(&server);
    let waiter = open(&server);
    let held = claim("job");
    let leaving = claim("job");
    let next = claim("job");
    let token = granted(&holder, &held).await;
    waits(&waiter, &leaving).await;
    let db = connect(&server).await;
    db.batch_execute(TAKE_GATE).await.unwrap();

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

#[tokio::test]
async fn withdrawal_needs_neither_the_disk_nor_the_right_to_advisory_locks() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let store = open(&server);
    store.list("", None).await.unwrap();
    let audit = "
        REVOKE EXECUTE ON FUNCTION pg_advisory_xact_lock(int, int) FROM PUBLIC;
        CREATE TABLE audit (place serial, setting text); GRANT ALL ON audit, audit_place_seq TO locks;
        CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO audit (setting) VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
        CREATE TRIGGER audit AFTER INSERT ON leasehold_ended FOR EACH ROW EXECUTE FUNCTION audit()";
    query(&server, audit).unwrap();
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    waits(&store, &waiting).await;
    end(&store, &waiting).await;
    end(&store, &held).await;
    assert_eq!(query(&server, "SELECT setting FROM audit ORDER BY place").unwrap(), "off\non");
}
