//! Slot migration while a lock in the slot is held.

use leasehold_core::{ClaimKind, LockDelay, LockMode};

use crate::cluster::*;
use crate::support::host::Host;

#[tokio::test]
async fn locks_work_on_every_node() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "");
    let mut held = Vec::new();
    for text in
        (0..60).map(|at| format!("job:{at}")).chain(["a}b".to_owned(), "{x}y".to_owned(), "{}".to_owned()])
    {
        let claim = claim(&text);
        let token = granted(&store, &claim).await;
        held.push((claim, token));
    }
    let batch: Vec<Renew> = held.iter().map(|(claim, token)| Renew::first(claim, *token)).collect();
    for renewed in store.renew(&batch).await {
        assert!(matches!(renewed, Ok(Renewal::Kept { .. })), "{renewed:?}");
    }
    assert_eq!(store.list("", None).await.unwrap().len(), held.len());
    for (claim, _) in &held {
        assert_eq!(store.inspect(&claim.name).await.unwrap().holders.len(), 1, "{}", claim.name);
        let other = Claim { queue_policy: QueuePolicy::Now, ..crate::cluster::claim(claim.name.as_str()) };
        assert!(matches!(
            store.claim(&other, ClaimKind::Ordinary).await.unwrap().state,
            State::Waiting { .. }
        ));
        assert_eq!(release(&store, claim).await, Release::Released);
    }
    assert_eq!(store.list("", None).await.unwrap(), []);
}

#[tokio::test]
async fn lease_survives_a_slot_migration() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "");
    let claim = claim("moved");
    let token = granted(&store, &claim).await;
    let (slot, from, to) = locate(&cluster, "moved");
    cluster.move_slot(slot, to).unwrap();
    assert!(command(&cluster, from, &["GET", "lock:moved"]).starts_with("-MOVED"));
    assert_renewed(&store, &claim, token).await;
    let next = crate::cluster::claim("moved");
    assert_eq!(release(&store, &claim).await, Release::Released);
    assert!(granted(&store, &next).await > token, "the counter must move with its slot");
}

#[tokio::test]
async fn plain_lease_is_renewed_during_a_migration() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=2s");
    let claim = claim("half");
    let token = granted(&store, &claim).await;
    let (slot, _, to) = locate(&cluster, "half");
    let migration = cluster.begin_migration(slot, to).unwrap();
    assert_renewed(&store, &claim, token).await;
    let mut keys = migration.keys().unwrap();
    keys.sort();
    assert!(keys.len() >= 3 && keys.iter().any(|key| key == "lock:half"), "{keys:?}");
    for key in &keys {
        migration.move_key(key).unwrap();
        assert_renewed(&store, &claim, token).await;
    }
    // Acquire and release need all of the lock's keys on one node.
    let error = store.claim(&crate::cluster::claim("half"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(!error.outcome_unknown() && error.is_retryable(), "{error:?}");
    let text = format!("{error} {}", error.help().unwrap());
    assert!(text.contains(&format!("slot {slot}")) && text.contains("--cluster fix"), "{text}");
    migration.finish().unwrap();
    assert_renewed(&store, &claim, token).await;
    assert_eq!(release(&store, &claim).await, Release::Released);
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn leases_in_the_queue_are_renewed_during_a_migration() {
    let Ok(host) = Host::cluster(masters_only()).map_err(leasehold_testbed::servers::skip) else { return };
    let Host::Cluster(cluster, _) = &host else { unreachable!() };
    let clock = Clock::frozen();
    let advance = |seconds| {
        clock.advance(Duration::from_secs(seconds));
        host.set_time(clock.wall_micros());
    };
    advance(0);
    let store = store(cluster, "?timeout=10s");
    let delay = LockDelay { delay: Duration::from_secs(5), ..LockDelay::NONE };
    let reader = Claim { lock_mode: LockMode::SHARED, ..claim("shared") };
    // Each has a TTL of 30 s. They differ in whether the lock's own key moves last or first.
    for (held, is_reversed) in [(reader, false), (Claim { lock_delay: delay, ..claim("delayed") }, true)] {
        let text = held.name.as_str();
        let token = granted(&store, &held).await;
        let (slot, _, to) = locate(cluster, text);
        let migration = cluster.begin_migration(slot, to).unwrap();
        let mut keys = migration.keys().unwrap();
        keys.sort();
        if is_reversed {
            keys.reverse();
        }
        for key in &keys {
            advance(20);
            assert_renewed(&store, &held, token).await;
            migration.move_key(key).unwrap();
        }
        advance(20);
        assert_renewed(&store, &held, token).await;
        let stranger = Claim { lock_mode: LockMode::SHARED, ..claim(text) };
        assert!(!matches!(renew(&store, &stranger, token).await, Ok(Renewal::Kept { .. })));
        migration.finish().unwrap();

        let writer = || Claim { queue_policy: QueuePolicy::Now, ..claim(text) };
        advance(29);
        assert!(
            matches!(store.claim(&writer(), ClaimKind::Ordinary).await.unwrap().state, State::Waiting { .. }),
            "{text}"
        );
        assert_eq!(store.inspect(&held.name).await.unwrap().holders[0].id, held.id);
        assert_eq!(command(cluster, to, &["EXISTS", &format!("lock:{text}")]), ":1\r\n");
        advance(1 + held.lock_delay.delay.as_secs());
        granted(&store, &writer()).await;
    }
}
