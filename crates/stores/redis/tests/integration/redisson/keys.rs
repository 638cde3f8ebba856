//! What the lock's key holds, and who is excluded by it.

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{BatchResult, ClaimKind, Code, LockMode, StoreUrl};
use leasehold_redis::RedisNodes;
use leasehold_testbed::servers::redis::query;

use super::*;

fn assert_hash_with_ttl(deployment: &Deployment, key: &str, state: &str) {
    let found: (String, i64) = (deployment.on("TYPE", key, ""), deployment.on("PTTL", key, ""));
    assert!(found.0 == "hash" && found.1 > 0, "{state}: {found:?}");
}

#[tokio::test]
async fn the_key_is_absent_or_a_hash_with_a_ttl_in_every_state() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson");
        let key = "order:17";
        let first = claim(key);
        let token = granted(&store, &first).await;
        assert_hash_with_ttl(&deployment, key, "held");
        renewed(&store, &first, token).await.unwrap();
        blocked(&store, &claim(key)).await;
        assert_hash_with_ttl(&deployment, key, "renewed, with a waiter");
        let successor = Claim { succeeds: Some(first.id), ..claim(key) };
        granted(&store, &successor).await;
        assert_hash_with_ttl(&deployment, key, "transferred");
        cool_down(&store, &successor, MINUTE).await;
        assert_hash_with_ttl(&deployment, key, "in cooldown");
        assert!(store.end_cooldown(&name(key), &successor.owner).await.unwrap());
        assert!(!deployment.on::<bool>("EXISTS", key, ""));

        let lock_delay = LockDelay { delay: Duration::ZERO, at_least: MINUTE };
        granted(&store, &Claim { ttl: Duration::from_millis(100), lock_delay, ..claim(key) }).await;
        wait::until_async("the lock delay", async || {
            store.inspect(&name(key)).await.unwrap().closed.is_some()
        })
        .await;
        assert_hash_with_ttl(&deployment, key, "in its lock delay");

        let batch = [claim("{orders}:1"), claim("{orders}:2")];
        assert!(matches!(store.claim_all(&batch).await.unwrap(), BatchResult::All(_)));
        for claim in &batch {
            assert_hash_with_ttl(&deployment, claim.name.as_str(), "held with another lock");
            end(&store, claim).await;
            assert!(!deployment.on::<bool>("EXISTS", claim.name.as_str(), ""));
        }
    }
}

#[tokio::test]
async fn force_unlock_is_a_loss_and_the_next_holder_is_left_alone() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson");
        let holder = claim("forced");
        let token = granted(&store, &holder).await;
        let () = deployment.on("DEL", "forced", "");
        assert_eq!(renewed(&store, &holder, token).await.unwrap(), Renewal::Lost);
        assert_eq!(store.claim(&holder, ClaimKind::Ordinary).await.unwrap().state, State::Spent);

        deployment.lock_as_redisson("forced", 600_000);
        assert_eq!(renewed(&store, &holder, token).await.unwrap(), Renewal::Lost);
        assert_eq!(end(&store, &holder).await, Release::NotHeld);
        blocked(&store, &claim("forced")).await;
        assert_eq!(deployment.on::<Vec<String>>("HGETALL", "forced", ""), [REDISSON_OWNER, "1"]);
        assert!(deployment.on::<i64>("PTTL", "forced", "") > 60_000);
    }
}

#[tokio::test]
async fn a_full_server_renews_and_releases_but_grants_nothing() {
    let Some(deployment) = Deployment::single() else { return };
    let store = deployment.store("redisson-fenced");
    let holder = claim("held");
    let token = granted(&store, &holder).await;
    let () = deployment.send("", "CONFIG SET maxmemory 1");
    assert!(
        store.claim(&claim("new"), ClaimKind::Ordinary).await.unwrap_err().to_string().contains("maxmemory")
    );
    assert!(!deployment.on::<bool>("EXISTS", "new", ""));
    assert!(matches!(renewed(&store, &holder, token).await.unwrap(), Renewal::Kept { .. }));
    cool_down(&store, &holder, MINUTE).await;
    assert_hash_with_ttl(&deployment, "held", "in cooldown on a full server");
}

#[tokio::test]
async fn a_lease_is_renewed_while_its_slot_migrates() {
    let Some(deployment) = Deployment::cluster() else { return };
    let Deployment::Cluster(cluster) = &deployment else { unreachable!() };
    let store = deployment.store("redisson");
    let holder = claim("moving");
    let token = granted(&store, &holder).await;
    let slot = cluster.slot_of("moving").unwrap();
    let from = cluster.master_of(slot).unwrap();
    let source = &cluster.servers[from];
    let target = &cluster.servers[(from + 1) % 3];
    let id =
        |server| query(server, &["CLUSTER", "MYID"]).unwrap().split_whitespace().last().unwrap().to_owned();
    query(target, &["CLUSTER", "SETSLOT", &slot.to_string(), "IMPORTING", &id(source)]).unwrap();
    query(source, &["CLUSTER", "SETSLOT", &slot.to_string(), "MIGRATING", &id(target)]).unwrap();
    // The lock moves, and its tombstone stays behind.
    let address = target.address().to_string().replace(':', " ");
    let migrate = format!("MIGRATE {address} moving 0 10000 AUTH {}", servers::PASSWORD);
    assert_eq!(deployment.send::<String>("moving", &migrate), "OK");
    assert!(matches!(renewed(&store, &holder, token).await.unwrap(), Renewal::Kept { .. }));
}

#[tokio::test]
async fn a_grant_that_does_not_count_leaves_no_key() {
    let Some(deployment) = Deployment::single() else { return };
    for (option, cause) in [("min_replicas=1", "replicas"), ("restart_delay=1h", "restart_delay")] {
        let url = deployment.url(&format!("redisson&{option}")).replace("timeout=10s", "timeout=5s");
        let error = RedisStore::open(&url.parse().unwrap())
            .unwrap()
            .claim(&claim("a"), ClaimKind::Ordinary)
            .await
            .unwrap_err();
        assert!(format!("{error:?}").contains(cause), "{error:?}");
        assert!(!deployment.on::<bool>("EXISTS", "a", ""), "{option}");
    }
}

#[tokio::test]
async fn a_sentinel_url_locks_the_same_key() {
    let Some(sentinels) = sentinels() else { return };
    let store = RedisStore::open(&sentinels.url("?timeout=10s&layout=redisson").parse().unwrap()).unwrap();
    granted(&store, &claim("order:17")).await;
    assert!(query(&sentinels.servers[0], &["TYPE", "order:17"]).unwrap().contains("hash"));
}

#[tokio::test]
async fn unsupported_settings_are_refused() {
    let open = |url: &str| RedisStore::open(&url.parse()?);
    for url in
        ["redis://127.0.0.1", "redis+unix:///a", "redis+sentinel://127.0.0.1/m", "redis+cluster://127.0.0.1"]
    {
        let store = open(&format!("{url}?layout=redisson-fenced")).unwrap();
        assert_eq!(store.limiting_option(), Some("layout=redisson-fenced"));
        let error = open(&format!("{url}?layout=redison")).unwrap_err();
        assert!(error.code() == Code::URL && error.help().unwrap().contains("layout=redisson"), "{error}");
    }
    let redlock = "redlock+redis://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3";
    let error = format!("{redlock}?layout=redisson").parse::<StoreUrl>().unwrap_err();
    assert!(error.to_string().contains("has no option \"layout\""), "{error}");
    let mut url: StoreUrl = redlock.parse().unwrap();
    url.options.insert("layout".to_owned(), "redisson".to_owned());
    assert_eq!(
        RedisNodes::open_with(&url, &Clock::system(), PROCESS_VARIABLES).unwrap_err().code(),
        Code::URL
    );

    let Some(deployment) = Deployment::single() else { return };
    let shared = Claim { lock_mode: LockMode::SHARED, ..claim("shared") };
    let error = deployment.store("redisson").claim(&shared, ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.code() == Code::UNSUPPORTED && error.to_string().contains("layout=redisson"), "{error}");
}
