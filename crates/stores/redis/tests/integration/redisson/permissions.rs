//! The documented ACL, and what happens without a part of it.

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Check, ClaimKind, Doctor as _, Health};
use leasehold_testbed::servers::redis::query;

use super::*;
use crate::support::setup::{CLUSTER_PERMISSIONS, REDISSON_PERMISSIONS};

/// Gives the documented user these rules on every server, and opens a store as that user.
pub(super) fn store_with(deployment: &Deployment, rules: &str, layout: &str) -> RedisStore {
    let servers = match deployment {
        Deployment::Single(server) => std::slice::from_ref(server),
        Deployment::Cluster(cluster) => &cluster.servers[..],
    };
    let line = format!("ACL SETUSER {} {} {rules}", *REDISSON_PERMISSIONS, *CLUSTER_PERMISSIONS);
    for server in servers {
        assert!(query(server, &line.split_whitespace().collect::<Vec<_>>()).unwrap().contains("OK"));
    }
    let url = deployment.url(layout).replace(servers::LOGIN, "locks:password@");
    RedisStore::open_with(&url.parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES).unwrap()
}

async fn rights(store: &RedisStore) -> Check {
    store.checkup().await.into_iter().find(|check| check.name == "rights").unwrap()
}

#[tokio::test]
async fn doctor_accepts_the_documented_acl_and_names_what_is_missing() {
    let narrow = "resetkeys ~app:* ~lh:{app:* ~lh:{*}app:* ~leasehold:*";
    for deployment in Deployment::both() {
        for (rules, layout) in [("", "redisson-fenced"), (narrow, "redisson&prefix=app:")] {
            let store = store_with(&deployment, rules, layout);
            let check = rights(&store).await;
            assert_eq!(check.health, Health::Ok, "{check:?}");
            let holder = claim("{orders}:1");
            granted(&store, &holder).await;
            assert_eq!(end(&store, &holder).await, Release::Released);
        }
        let rules = format!("{narrow} resetchannels -hkeys");
        let check = rights(&store_with(&deployment, &rules, "redisson-fenced&prefix=app:")).await;
        let fix = "ACL SETUSER locks ~redisson_lock_token:* &redisson_lock__channel:* +hkeys";
        assert_eq!(check.fix.as_deref(), Some(fix), "{check:?}");
    }
}

#[tokio::test]
async fn without_the_channel_waiters_poll() {
    let Some(deployment) = Deployment::single() else { return };
    let store = store_with(&deployment, "resetchannels", "redisson");
    let holder = claim("mute");
    let waiter = claim("mute");
    granted(&store, &holder).await;
    let cursor = blocked(&store, &waiter).await;
    let release = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(end(&store, &holder).await, Release::Released);
    };
    let (woken, ()) =
        tokio::join!(tokio::time::timeout(MINUTE, store.changed(&waiter.name, &cursor)), release);
    woken.unwrap().unwrap();
    granted(&store, &waiter).await;
}

#[tokio::test]
async fn doctor_compares_the_confirmation_on_replicas_with_redissons() {
    let Some(deployment) = sentinels() else { return };
    let store = RedisStore::open(&deployment.url("?timeout=10s&layout=redisson").parse().unwrap()).unwrap();
    let check = store.checkup().await.into_iter().find(|check| check.name == "failover").unwrap();
    assert_eq!(check.health, Health::Warning, "{check:?}");
    assert!(check.says.contains("Redisson") && check.says.contains("min_replicas="), "{check:?}");
}

#[tokio::test]
async fn without_pexpire_no_hash_is_left_behind() {
    let Some(deployment) = Deployment::single() else { return };
    let error = store_with(&deployment, "-pexpire", "redisson")
        .claim(&claim("denied"), ClaimKind::Ordinary)
        .await
        .unwrap_err();
    assert_eq!(error.code(), leasehold_core::Code::DENIED, "{error}");
    assert!(!deployment.on::<bool>("EXISTS", "denied", ""));
}
