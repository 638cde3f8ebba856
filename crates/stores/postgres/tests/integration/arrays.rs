//! Requests to the ledger that start together share their statements.
#![cfg_attr(xtask, tier(default))]

use futures_util::future::try_join_all;
use leasehold_conformance::direct::claim;
use leasehold_conformance::stages::marker;
use leasehold_core::{
    Combined as _, Ledger as _, Marker, MarkerKind, MarkerOutcome, MarkerTransactions as _, Record, RecordId,
    RecordKind, Removal, UnlessMarked,
};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::wait;
use tokio_postgres::NoTls;

use crate::shortcuts::{open, start};

/// Texts that mean something in the syntax of arrays.
const TEXTS: [&str; 7] = ["", "NULL", "{a,b}", "\"", "\\", " ?\n$1' ", "größe"];

fn record(name: &str, text: &str) -> Record {
    let Marker { by, age, .. } = marker(MarkerKind::Once, "");
    Record { kind: RecordKind::Run, name: claim(name).name, by, text: text.to_owned(), age }
}

#[tokio::test]
async fn sixty_four_first_calls_share_their_statements() {
    let Some(server) = or_skip(Postgres::default().line("log_statement = all").start()) else { return };
    let store = open(&url(&server));
    let statements = || server.log().matches("LOG:  execute ").count();
    let mut least = usize::MAX;
    // The first round also creates the tables.
    for round in 0..4 {
        let call = async |index| {
            let claim = claim(&format!("order:{round}:{index}"));
            let done = Marker { name: claim.name.clone(), ..marker(MarkerKind::Once, "done") };
            assert!(matches!(store.claim_unless_marked(&claim, &done).await?, UnlessMarked::Granted(_)));
            store.mark_and_release(&done, claim.id).await
        };
        let before = statements();
        let results = try_join_all((0..64).map(call)).await.unwrap();
        assert_eq!(results, vec![(MarkerOutcome::Made, true); 64]);
        least = least.min(statements() - before);
    }
    assert!((1..=25).contains(&least), "{least} statements");
}

#[tokio::test]
async fn each_request_of_a_batch_gets_its_own_result() {
    let Some((_server, store)) = start().await else { return };
    let markers = TEXTS.map(|text| Marker { text: text.to_owned(), ..marker(MarkerKind::Once, text) });
    let outcomes = try_join_all(markers.iter().chain(&markers).map(|it| store.mark(it))).await.unwrap();
    let (firsts, repeats) = outcomes.split_at(TEXTS.len());
    assert!(firsts.iter().all(|outcome| *outcome == MarkerOutcome::Made), "{firsts:?}");
    let reads = markers.iter().map(|it| store.markers_with_key(it.kind, &it.name, &it.key));
    for ((text, repeat), read) in TEXTS.iter().zip(repeats).zip(try_join_all(reads).await.unwrap()) {
        assert!(matches!(repeat, MarkerOutcome::Already(first) if first.text == *text), "{repeat:?}");
        assert!(matches!(&read[..], [found] if found.text == *text), "{read:?}");
    }

    let old = &markers[1];
    let replace = async |text: &str| {
        let new = Marker { text: text.to_owned(), ..old.clone() };
        store.change_markers(&[Removal::of_marker(old.clone())], &[new]).await
    };
    let outcomes = try_join_all(["one", "two"].map(replace)).await.unwrap().concat();
    assert!(matches!(&outcomes[..], [MarkerOutcome::Made, MarkerOutcome::Already(it)] if it.text == "one"));
    let removals = ["missing", "NULL", "NULL", ""].map(|key| store.unmark(old.kind, &old.name, key));
    assert_eq!(try_join_all(removals).await.unwrap(), [false, true, false, true]);

    let records = TEXTS.map(|text| record("job", text));
    let ids = try_join_all(records.iter().map(|it| store.record(it))).await.unwrap();
    let stored = store.records(None, RecordId(0), 100).await.unwrap();
    let stored: Vec<_> = stored.iter().map(|(id, record)| (*id, record.text.as_str())).collect();
    assert_eq!(stored, Vec::from_iter(ids.into_iter().zip(TEXTS)));
}

#[tokio::test]
async fn a_record_gets_its_id_only_under_the_lock_of_the_history() {
    let Some((server, store)) = start().await else { return };
    let (db, connection) = tokio_postgres::connect(&url(&server), NoTls).await.unwrap();
    tokio::spawn(connection);
    db.batch_execute("BEGIN; SELECT version FROM leasehold_layout FOR UPDATE").await.unwrap();
    let older_client = async {
        let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        wait::until_async("the record waits", async || query(&server, waiting).unwrap() != "0").await;
        let insert =
            "INSERT INTO leasehold_record (kind, name, made_by, body, made) VALUES ('run', 'a', '', '', 0)";
        db.batch_execute(&format!("{insert}; COMMIT")).await.unwrap();
    };
    let own = record("job", "");
    assert_eq!(tokio::join!(store.record(&own), older_client).0.unwrap(), RecordId(2));
}
