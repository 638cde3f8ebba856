//! The health check tries each feature, and passes only if all of them work.

use leasehold::config::DEFAULT_TTL;
use leasehold::sim::InjectedFault;
use leasehold::{Health, LockName, MarkerKind, Op};

use crate::support::ledger::client_with_ledger_faults;

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_broken_feature_is_reported_and_nothing_is_left() {
    for (op, expected) in [
        (Op::Open, &[][..]),
        // A waiter needs a renewal to confirm its grant.
        (Op::Renew, &[("renewal", Health::Failed), ("waiting", Health::Failed)]),
        (Op::Wait, &[("waiting", Health::Warning)]),
        (Op::Ledger, &[("markers", Health::Failed), ("records", Health::Failed)]),
    ] {
        let (store, client) = client_with_ledger_faults();
        store.always(op, InjectedFault::Refused);
        let checks = client.checkup(DEFAULT_TTL).await.unwrap();
        let problems = checks.iter().filter(|check| check.health != Health::Ok);
        assert_eq!(problems.map(|check| (check.name, check.health)).collect::<Vec<_>>(), expected);
        assert_eq!(store.store().list("", None).await.unwrap(), []);
        let name = LockName::parse("leasehold-doctor").unwrap();
        assert_eq!(store.store().ledger().unwrap().markers(MarkerKind::Once, &name).await.unwrap(), []);
    }
}
