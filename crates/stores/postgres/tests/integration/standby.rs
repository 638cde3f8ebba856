//! Commits that no synchronous standby has, and a primary that is made read-only.
#![cfg_attr(xtask, tier(default))]

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, Ledger as _, Marker, MarkerKind, Record, RecordKind, ReleaseMode, Renewal, Result,
    State, Store as _,
};
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::postgres::{LOGIN, query, url};
use leasehold_testbed::servers::standby::Standby;
use leasehold_testbed::wait;

use crate::handoff::{fair, listening, start_keeping};
use crate::shortcuts::{fresh, open, start};

/// Changes a setting, and waits until the server uses it.
fn set(server: &Server, name: &str, value: &str) {
    query(server, &format!("ALTER SYSTEM SET {name} = '{value}'")).unwrap();
    query(server, "SELECT pg_reload_conf()").unwrap();
    wait::try_until("the setting applies", || Ok(query(server, &format!("SHOW {name}"))? == value)).unwrap();
}

/// Makes commits wait for a standby that does not exist.
async fn lose_standby(server: &Server) {
    set(server, "synchronous_standby_names", "absent");
    // Commits wait only once the checkpointer has seen the setting too.
    query(server, "CHECKPOINT").unwrap();
    is_unknown(server, "the first write", open(&url(server)).claim(&claim("probe"), ClaimKind::Ordinary))
        .await;
}

/// Cancels each wait for the standby until the request ends, and checks that its outcome is unknown.
async fn is_unknown<T: std::fmt::Debug>(
    server: &Server,
    what: &str,
    request: impl Future<Output = Result<T>>,
) {
    let cancel = async {
        loop {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let sql = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
            query(server, sql).unwrap();
        }
    };
    let error = tokio::select! {
        result = soon(what, request) => result.err().unwrap_or_else(|| panic!("{what} has succeeded")),
        () = cancel => unreachable!("it goes on for ever"),
    };
    assert!(error.outcome_unknown() && error.to_string().contains("standby"), "{what}: {error}");
}

#[tokio::test]
async fn cancelled_wait_is_an_unknown_outcome_until_the_standby_is_back() {
    let Some((server, _)) = start_keeping("true").await else { return };
    // This hides warnings from the client.
    query(&server, "ALTER ROLE locks SET client_min_messages = error").unwrap();
    let store = open(&url(&server));
    let held = claim("held");
    let token = granted(&store, &held).await;
    lose_standby(&server).await;

    let new = claim("new");
    is_unknown(&server, "a first attempt", fresh(&store, &new)).await;
    is_unknown(&server, "its repeat", store.claim(&new, ClaimKind::Ordinary)).await;
    is_unknown(&server, "a set", store.claim_all(&[claim("one"), claim("two")])).await;
    is_unknown(&server, "a renewal", renewed(&store, &held, token)).await;
    let marker = Marker {
        kind: MarkerKind::Once,
        name: held.name.clone(),
        key: "key".into(),
        by: "me".into(),
        text: String::new(),
        lasting: Duration::from_secs(600),
        age: Duration::ZERO,
    };
    is_unknown(&server, "a marker", store.mark(&marker)).await;
    is_unknown(&server, "its repeat", store.mark(&marker)).await;
    is_unknown(&server, "its removal", store.unmark(marker.kind, &marker.name, &marker.key)).await;
    let record = Record {
        kind: RecordKind::Run,
        name: held.name.clone(),
        by: "me".into(),
        text: String::new(),
        age: Duration::ZERO,
    };
    is_unknown(&server, "a record", store.record(&record)).await;
    is_unknown(&server, "a release", store.release(&held.name, held.id, ReleaseMode::Open)).await;

    set(&server, "synchronous_standby_names", "");
    granted(&store, &new).await;
}

#[tokio::test]
async fn handoff_that_no_standby_has_is_not_reported() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let waiter = listening(&server).await;
    let held = Claim { anchored: true, ..fair() };
    let waiting = fair();
    granted(&store, &held).await;
    let cursor = waits(&waiter, &waiting).await;
    lose_standby(&server).await;

    is_unknown(&server, "the release", store.release(&held.name, held.id, ReleaseMode::Open)).await;
    soon("the notification", waiter.changed(&waiting.name, &cursor)).await.unwrap();
    is_unknown(&server, "the waiter's claim", waiter.claim(&waiting, ClaimKind::Woken)).await;
    is_unknown(&server, "its repeat", waiter.claim(&waiting, ClaimKind::Ordinary)).await;

    set(&server, "synchronous_standby_names", "");
    assert!(matches!(waiter.claim(&waiting, ClaimKind::Ordinary).await.unwrap().state, State::Granted(_)));
}

#[tokio::test]
async fn holder_and_reader_leave_a_primary_that_was_made_read_only() {
    let Some((mut primary, _)) = start().await else { return };
    let mut standby = Standby::start(&primary).unwrap();
    let both = format!("postgres://{LOGIN}{},{}/locks", primary.address(), standby.server.address());
    let holder = open(&both);
    let reader = open(&both);
    let held = claim("job");
    let token = granted(&holder, &held).await;
    reader.inspect(&held.name).await.unwrap();

    standby.take_over_from_read_only(&mut primary).unwrap();
    assert!(matches!(renewed(&holder, &held, token).await.unwrap(), Renewal::Kept { .. }));
    end(&holder, &held).await;
    assert!(reader.inspect(&held.name).await.unwrap().holders.is_empty());
}
