//! Helpers for the tests of logins, TLS and limits.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Clock, Error, Ledger as _, LockName, Marker, MarkerKind, Record, RecordId, RecordKind, Release, Renewal,
    Result, StoreErrorKind,
};
use leasehold_testbed::servers::zookeeper::ZooKeeper;
use leasehold_zookeeper::ZooKeeperStore;

pub(crate) fn server_config() -> ZooKeeper {
    ZooKeeper::default().line("maxSessionTimeout=60000")
}

/// Opens a store with a timeout that suits a busy machine.
pub(crate) fn open(url: &str, options: &str) -> ZooKeeperStore {
    let separator = if options.is_empty() { "" } else { "&" };
    ZooKeeperStore::open(&format!("{url}?timeout=30s{separator}{options}").parse().unwrap()).unwrap()
}

/// Opens a store whose clock stands still, so that no stall expires a queue entry or adds a background write.
pub(crate) fn open_frozen(url: &str) -> ZooKeeperStore {
    ZooKeeperStore::open_with(
        &format!("{url}?timeout=30s").parse().unwrap(),
        Clock::frozen(),
        PROCESS_VARIABLES,
    )
    .unwrap()
}

/// Opens a store for a test in which requests must time out.
pub(crate) fn with_default_timeout(url: &str) -> ZooKeeperStore {
    ZooKeeperStore::open(&url.parse().unwrap()).unwrap()
}

pub(crate) fn name(text: &str) -> LockName {
    LockName::parse(text).unwrap()
}

pub(crate) fn marker(lock: &str) -> Marker {
    let key = "day".to_owned();
    let by = "host".to_owned();
    let text = String::new();
    let lasting = Duration::from_secs(600);
    let age = Duration::ZERO;
    Marker { kind: MarkerKind::Once, name: name(lock), key, by, text, lasting, age }
}

/// Appends a record, and returns how many the lock has.
pub(crate) async fn record(store: &ZooKeeperStore, lock: &str) -> Result<usize> {
    let by = "host".to_owned();
    let text = "ok".to_owned();
    store.record(&Record { kind: RecordKind::Run, name: name(lock), by, text, age: Duration::ZERO }).await?;
    Ok(store.records(Some(&name(lock)), RecordId(0), 10).await?.len())
}

/// Acquires, renews and releases a lock.
pub(crate) async fn use_lock(store: &ZooKeeperStore, lock: &str) {
    let held = claim(lock);
    let token = granted(store, &held).await;
    assert!(matches!(renewed(store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(store, &held).await, Release::Released);
}

/// Asserts the kind of an error, and that its message or help has `text`.
pub(crate) fn assert_error(error: &Error, kind: StoreErrorKind, text: &str) {
    let all = format!("{error}: {}", error.help().unwrap_or_default());
    assert!(matches!(error, Error::Store(error) if error.kind == kind) && all.contains(text), "{all}");
}
