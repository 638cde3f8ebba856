//! The ACL permissions that a cluster user needs, and the errors when some are missing.

use leasehold_core::{Check, ClaimKind, Health};
use leasehold_testbed::servers::redis::LOGIN;

use crate::cluster::*;
use crate::support::setup::{CLUSTER_PERMISSIONS, MIN_PERMISSIONS};

fn with_permissions(permissions: &str) -> ClusterConfig {
    let mut config = masters_only();
    config.redis = config.redis.line(format!("user {} {permissions}", *MIN_PERMISSIONS));
    config
}

fn restricted_store(cluster: &Cluster) -> RedisStore {
    let url = cluster.url("").replace(LOGIN, "locks:password@");
    RedisStore::open(&url.parse().unwrap()).unwrap()
}

async fn check(store: &RedisStore, name: &str) -> Check {
    let checks = store.doctor().unwrap().checkup().await;
    checks.into_iter().find(|check| check.name == name).unwrap()
}

#[tokio::test]
async fn minimum_permissions_suffice() {
    let cluster = cluster!(with_permissions(&CLUSTER_PERMISSIONS));
    let one = restricted_store(&cluster);
    let two = restricted_store(&cluster);
    let holder = claim("least");
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..claim("least") };
    let token = granted(&one, &holder).await;
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    let (slot, from, to) = locate(&cluster, "least");
    let migration = cluster.begin_migration(slot, to).unwrap();
    migration.move_key("lock:least").unwrap();
    assert_renewed(&one, &holder, token).await;
    migration.move_all().unwrap();
    migration.finish().unwrap();
    notified(&two, &waiter, &status.cursor).await;
    two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    release(&one, &holder).await;
    granted(&two, &waiter).await;
    assert_eq!(one.list("", None).await.unwrap().len(), 1);
    for node in [from, to] {
        assert_eq!(
            command(&cluster, node, &["ACL", "LOG"]).lines().next(),
            Some("*0"),
            "no command may be denied"
        );
    }
    for name in ["rights", "slots"] {
        let check = check(&one, name).await;
        assert_eq!(check.health, Health::Ok, "{check:?}");
    }
    let greeting = one.doctor().unwrap().describe().await.unwrap();
    assert!(greeting.contains("a cluster of 3 masters"), "{greeting}");
}

#[tokio::test]
async fn doctor_reports_missing_permissions() {
    let cluster = cluster!(with_permissions("+cluster|slots"));
    let store = restricted_store(&cluster);
    granted(&store, &claim("few")).await;
    let check = check(&store, "rights").await;
    assert_eq!(check.health, Health::Failed);
    for permission in ["SPUBLISH", "SSUBSCRIBE", "ASKING"] {
        assert!(check.says.contains(permission), "{check:?}");
    }
    let fix = check.fix.unwrap();
    assert_eq!(fix, "ACL SETUSER locks +asking +sunsubscribe +spublish +ssubscribe");
}

#[tokio::test]
async fn denied_slot_map_is_a_clear_error() {
    let cluster = cluster!(with_permissions(""));
    let error = restricted_store(&cluster).claim(&claim("none"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(!error.outcome_unknown() && !error.is_retryable(), "{error:?}");
    assert!(error.help().unwrap().contains("leasehold explain LH0201"), "{error:?}");
}
