//! The health check tries each feature, and passes only if all of them work.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::common::{Fault, FaultyStore};
use leasehold::{Health, Leasehold, Ledger, LockName, MarkerKind, MemoryStore, Op, Quorum, Store};

const TTL: Duration = Duration::from_secs(30);

#[tokio::test]
async fn a_broken_feature_is_reported_and_nothing_is_left() {
    for (op, expected) in [
        (Op::Open, &[][..]),
        // A waiter needs a renewal to confirm its grant.
        (Op::Renew, &[("renewal", Health::Failed), ("waiting", Health::Failed)]),
        (Op::Wait, &[("waiting", Health::Warning)]),
        (Op::Ledger, &[("markers", Health::Failed), ("records", Health::Failed)]),
    ] {
        let store = Arc::new(FaultyStore::new());
        store.inject(op, Fault::Refuse, u32::MAX);
        let client = Leasehold::builder().timeout(Duration::from_millis(500)).store(store.clone());
        let checks = client.checkup(TTL).await.unwrap();
        let problems = checks.iter().filter(|check| check.health != Health::Ok);
        assert_eq!(problems.map(|check| (check.name, check.health)).collect::<Vec<_>>(), expected);
        assert_eq!(store.inner.list("", None).await.unwrap(), []);
        let name = LockName::parse("leasehold-doctor").unwrap();
        assert_eq!(store.inner.marks(MarkerKind::Once, &name).await.unwrap(), []);
    }
}

#[tokio::test]
async fn a_missing_feature_is_skipped_and_the_trial_fits_the_longest_ttl() {
    let nodes = [(); 3].map(|()| Arc::new(MemoryStore::new()) as Arc<dyn Store>);
    let quorum = Quorum::builder(nodes.into()).longest_ttl(Duration::from_secs(9)).build().unwrap();
    let checks = Leasehold::builder().store(Arc::new(quorum)).checkup(TTL).await.unwrap();
    assert!(checks.iter().all(|check| check.health < Health::Warning), "{checks:#?}");
    let skipped: Vec<_> = checks.iter().filter(|check| check.skipped).map(|check| check.name).collect();
    assert_eq!(skipped, ["shared"]);
}
