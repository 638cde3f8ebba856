//! Calls that start together share one round trip on one connection.

use futures_util::future::try_join_all;
use leasehold_conformance::direct::{claim, soon};
use leasehold_conformance::stages::{count_stage_requests, marker};
use leasehold_core::{Clock, Doctor as _, Ledger as _, Marker, MarkerKind, MarkerOutcome, Store as _};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::faults::proxy::{Fault, Proxy};
use leasehold_testbed::servers::pgbouncer::PgBouncer;
use leasehold_testbed::servers::postgres::{LOGIN, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use tokio_postgres::NoTls;

use crate::shortcuts::start;

/// Opens a client whose connections never count as idle for long.
fn proxied(server: &Server) -> (PostgresStore, Proxy) {
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("postgres://{LOGIN}{}/locks?timeout=30s&sslmode=disable", proxy.address());
    (PostgresStore::open_with(&url.parse().unwrap(), Clock::frozen()).unwrap(), proxy)
}

#[tokio::test]
async fn each_stage_of_a_run_takes_one_request() {
    let Some((server, _)) = start().await else { return };
    let (store, proxy) = proxied(&server);
    let stages = count_stage_requests(&store, || proxy.counts().requests).await;
    // The login takes three. The release is written by itself, while the reads are in flight.
    assert!(matches!(stages[..], [4, 1, 1, 1, 1 | 2, 1]), "{stages:?}");
    assert_eq!(proxy.counts().connections, 1);
}

#[tokio::test]
async fn transactions_are_pipelined_through_a_pooler() {
    let Some((server, _)) = start().await else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    let (store, proxy) = proxied(&pooler);
    let stages = count_stage_requests(&store, || proxy.counts().requests).await;
    // The claim follows a test of the pooler's mode.
    assert!(matches!(stages[1..], [2, 1, 1, 1 | 2, 1]), "{stages:?}");
}

#[tokio::test]
async fn newer_schema_is_refused_although_a_read_travels_with_its_check() {
    let Some((server, _)) = start().await else { return };
    for change in ["UPDATE leasehold_layout SET compatible = 9", "ALTER TABLE leasehold_mark DROP body"] {
        query(&server, change).unwrap();
        let error = proxied(&server).0.markers(MarkerKind::Once, &claim("job").name).await.unwrap_err();
        assert!(error.to_string().contains("schema version 9"), "{change}: {error}");
    }
}

#[tokio::test]
async fn marker_whose_reply_is_lost_counts_as_made() {
    let Some((server, _)) = start().await else { return };
    let (store, proxy) = proxied(&server);
    let done = marker(MarkerKind::Once, "today");
    store.list("", None).await.unwrap();
    proxy.fail_at_request(0, Fault::LostReply);
    assert_eq!(store.mark(&done).await.unwrap(), MarkerOutcome::Made);
    query(&server, "UPDATE leasehold_mark SET made = made - 3600000000").unwrap();
    proxy.fail_at_request(0, Fault::LostReply);
    assert!(matches!(store.mark(&done).await.unwrap(), MarkerOutcome::Already(_)));
}

#[tokio::test]
async fn blocked_marker_delays_no_other_lock() {
    let Some((server, store)) = start().await else { return };
    let [first, blocked] = ["first", "blocked"].map(|key| marker(MarkerKind::Once, key));
    let other = Marker { name: claim("other").name, ..first.clone() };
    store.mark(&first).await.unwrap();
    let (db, connection) = tokio_postgres::connect(&url(&server), NoTls).await.unwrap();
    tokio::spawn(connection);
    db.batch_execute("BEGIN; SELECT FROM leasehold_name FOR UPDATE").await.unwrap();
    let others = async {
        tokio::try_join!(store.mark(&other), store.markers(first.kind, &first.name)).unwrap();
        db.batch_execute("COMMIT").await.unwrap();
    };
    let (outcome, ()) = soon("the other lock", async { tokio::join!(store.mark(&blocked), others) }).await;
    assert_eq!(outcome.unwrap(), MarkerOutcome::Made);
}

#[tokio::test]
async fn request_takes_a_connection_that_is_free_before_its_login_ends() {
    let Some((server, store)) = start().await else { return };
    query(&server, "ALTER SYSTEM SET pre_auth_delay = 60").unwrap();
    query(&server, "SELECT pg_reload_conf()").unwrap();
    let both = try_join_all([store.describe(), store.describe()]);
    soon("both responses", both).await.unwrap();
}
