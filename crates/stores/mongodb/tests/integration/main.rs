//! A job with many keys: the server sends its markers only if they have changed.
#![cfg_attr(xtask, heavy)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use leasehold_core::{LockName, Marker, MarkerKind, MarkerOutcome, Store as _};
use leasehold_testbed::servers::mongodb::{MongoDb, Sharded, doc};
use leasehold_testbed::servers::or_skip;
use mongodb::bson::Document;

/// It is far more than the server sends for logins and for its status.
const OLD_KEYS_BYTES: usize = 500_000;

fn marker(key: &str) -> Marker {
    Marker {
        kind: MarkerKind::Once,
        name: LockName::parse("job").unwrap(),
        key: key.to_owned(),
        by: "host".to_owned(),
        text: String::new(),
        lasting: Duration::from_secs(600),
        age: Duration::ZERO,
    }
}

async fn assert_markers_are_sent_only_after_a_change(url: &str, server_status: impl Fn() -> Document) {
    let sent = || {
        let bytes = server_status().get_document("network").unwrap().get_i64("bytesOut").unwrap();
        usize::try_from(bytes).unwrap()
    };
    let url = format!("{url}&timeout=30s").parse().unwrap();
    let stores = [(); 2].map(|()| leasehold_mongodb::open(&url).unwrap());
    let [own, other] = stores.each_ref().map(|store| store.ledger().unwrap());
    let job = LockName::parse("job").unwrap();
    let is_done = async |key| !own.markers_with_key(MarkerKind::Once, &job, key).await.unwrap().is_empty();
    // Returns how many times the server sends the markers for the calls of a run.
    let run = async |key| {
        let before = sent();
        assert!(!is_done(key).await);
        own.make_room_for(&[marker(key)]).await.unwrap();
        assert_eq!(own.mark(&marker(key)).await.unwrap(), MarkerOutcome::Made);
        assert!(is_done(key).await);
        (sent() - before) / OLD_KEYS_BYTES
    };
    other.mark(&Marker { text: "x".repeat(OLD_KEYS_BYTES), ..marker("old") }).await.unwrap();
    assert_eq!(run("first").await, 1);
    assert_eq!(run("second").await, 0);

    other.mark(&marker("elsewhere")).await.unwrap();
    assert!(is_done("elsewhere").await);
    for key in ["first", "second", "elsewhere", "old"] {
        assert!(other.unmark(MarkerKind::Once, &job, key).await.unwrap());
        assert!(!is_done(key).await);
    }
}

#[tokio::test]
async fn replica_set_sends_markers_only_after_a_change() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    let status = || set.admin("admin", doc! {"serverStatus": 1}).unwrap();
    assert_markers_are_sent_only_after_a_change(&set.url(), status).await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(full))]
async fn router_sends_markers_only_after_a_change() {
    let Some(cluster) = or_skip(Sharded::start()) else { return };
    let status = || cluster.admin("admin", doc! {"serverStatus": 1}).unwrap();
    assert_markers_are_sent_only_after_a_change(&Sharded::url_at(cluster.routers[0].address()), status).await;
}
