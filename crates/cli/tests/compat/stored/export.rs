//! A lease that waits for the receiver of its `lht1` ticket. Dumps have this since 0.1.2.

use leasehold::bindings::export;
use serde_json::Value;

use super::{Store, Target, block_on, report};
use crate::fixture::Kind;
use crate::version::released_program;

fn can_export(store: &Store) -> bool {
    !matches!(store.target, Target::Plain(Kind::Etcd | Kind::Zookeeper) | Target::Layout(_))
}

/// Returns the ticket, or null if the store cannot transfer a lease.
pub(super) fn record(store: &Store) -> Value {
    can_export(store).then(|| store.output(&released_program("export"), &["export", "exported"])).into()
}

pub(super) fn check(store: &Store, text: &Value) {
    if !can_export(store) {
        return;
    }
    let ticket = export::parse(text.as_str().unwrap()).unwrap();
    assert_eq!(ticket.name().as_str(), "exported");
    if !store.restores_leases() {
        return;
    }
    assert_eq!(report(store, "exported", &[])["reason"], "busy");
    block_on(async {
        let client = store.async_client().await;
        let (name, lease) = export::take_over(&client, ticket).await.unwrap();
        assert_eq!(name, "exported");
        assert_eq!(lease.ttl().as_secs(), 120);
        lease.release().await.unwrap();
    });
    assert_eq!(report(store, "exported", &[])["outcome"], "ok");
}
