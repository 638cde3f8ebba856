//! The store behind `etcd grpc-proxy`. The full tier also runs the conformance suite there.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon};
use leasehold_core::{
    Ledger as _, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind, Renewal, Store as _,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, start_proxy, url};
use leasehold_testbed::servers::{Server, or_skip};

fn start() -> Option<(EtcdStore, [Server; 2])> {
    let server = or_skip(Etcd::default().start())?;
    let proxy = start_proxy(&server).unwrap();
    let store = EtcdStore::open(&format!("{}?timeout=20s", url(&proxy)).parse().unwrap()).unwrap();
    Some((store, [proxy, server]))
}

#[tokio::test]
async fn lease_is_renewed_and_its_release_is_seen() {
    let Some((store, _servers)) = start() else { return };
    let held = claim("job");
    let token = granted(&store, &held).await;
    for _ in 0..2 {
        assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    }
    let cursor = store.inspect(&held.name).await.unwrap().cursor;
    let (changed, _) = tokio::join!(soon("a change", store.changed(&held.name, &cursor)), end(&store, &held));
    changed.unwrap();
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost));
    assert!(granted(&store, &claim("job")).await > token);
}

#[tokio::test]
async fn idle_watch_stays_open() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let proxy = start_proxy(&server).unwrap();
    let store = EtcdStore::open(&format!("{}?timeout=2s", url(&proxy)).parse().unwrap()).unwrap();
    granted(&store, &claim("job")).await;
    // A watch that looks dead is reported after 2 s of silence and one timeout.
    let suspected = tokio::time::timeout(Duration::from_millis(4500), store.suspected_loss()).await;
    assert!(suspected.is_err(), "{suspected:?}");
}

#[tokio::test]
async fn markers_and_history_are_kept() {
    let Some((store, _servers)) = start() else { return };
    let name = claim("job").name;
    let by = "host".to_owned();
    let age = Duration::ZERO;
    let record = Record { kind: RecordKind::Run, name: name.clone(), by: by.clone(), text: "ok".into(), age };
    let id = store.record(&record).await.unwrap();
    assert_eq!(store.records(Some(&name), RecordId(0), 10).await.unwrap()[0].0, id);
    let kind = MarkerKind::Once;
    let lasting = Duration::from_secs(600);
    let marker =
        Marker { kind, name: name.clone(), key: "day".into(), by, text: String::new(), lasting, age };
    assert_eq!(store.mark(&marker).await.unwrap(), MarkerOutcome::Made);
    assert!(matches!(store.mark(&marker).await.unwrap(), MarkerOutcome::Already(_)));
    assert!(store.unmark(kind, &name, "day").await.unwrap());
    assert_eq!(store.markers(kind, &name).await.unwrap(), []);
}
