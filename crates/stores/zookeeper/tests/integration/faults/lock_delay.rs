//! A lease that ends without a release leaves its lock in cooldown for the requested time, and no longer.

use std::time::Duration;

use leasehold_core::{
    Claim, ClaimKind, Clock, LockDelay, QueuePolicy, Release, ReleaseMode, Renewal, State, Store,
};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::zookeeper::{self, url};
use leasehold_zookeeper::ZooKeeperStore;

use crate::faults::{TIMEOUT, claim, end, granted, nodes, open, or_skip, renewed, server_config, soon};
use crate::support::with_default_timeout;

const TTL: Duration = Duration::from_secs(3);

fn claim_with_delay(delay: Duration, at_least: Duration) -> Claim {
    Claim { ttl: TTL, lock_delay: LockDelay { delay, at_least }, ..claim("job") }
}

fn no_wait_claim() -> Claim {
    Claim { queue_policy: QueuePolicy::Now, ..claim("job") }
}

/// Lists the cooldown markers on the server.
async fn deferred_cooldowns(server: &Server) -> Vec<String> {
    let client = zookeeper::client(server).await.unwrap();
    nodes(&client, "%lh/after/job").await
}

/// Waits until the lock has no holder and returns its snapshot.
async fn wait_until_unheld(store: &ZooKeeperStore) -> leasehold_core::Snapshot {
    soon("the end of the lease", async {
        loop {
            let snapshot = store.inspect(&claim("job").name).await.unwrap();
            if snapshot.holders.is_empty() {
                return snapshot;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Waits until the claim is granted.
async fn wait_until_granted(store: &ZooKeeperStore, waiter: &Claim) {
    soon("the waiter is woken", async {
        loop {
            let status = store.claim(waiter, ClaimKind::Ordinary).await.unwrap();
            match status.state {
                State::Granted(_) => break,
                _ => store.changed(&waiter.name, &status.cursor).await.unwrap(),
            }
        }
    })
    .await;
}

#[tokio::test]
async fn unreleased_lease_starts_its_cooldown() {
    let Some(server) = or_skip(server_config().start()) else { return };
    // `long` must exceed the session timeout, or the session alone would cover the cooldown.
    let second = Duration::from_secs(1);
    let long = Duration::from_secs(6);
    let clock = Clock::system();
    for (delay, at_least, min_wait) in
        [(Duration::ZERO, long, long), (second, Duration::ZERO, TTL + second), (second, long, long)]
    {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let proxied = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
        let store = open(&url(&server));
        let dying = claim_with_delay(delay, at_least);
        // Connect first, so that this client sees the lease while it is held.
        assert!(store.inspect(&dying.name).await.unwrap().holders.is_empty());
        let started = clock.now();
        let token = granted(&proxied, &dying).await;
        let snapshot = store.inspect(&dying.name).await.unwrap();
        assert!(snapshot.closed.is_none() && snapshot.holders.len() == 1, "{snapshot:?}");
        assert!(matches!(renewed(&proxied, &dying, token).await.unwrap(), Renewal::Kept { .. }));
        assert!(
            matches!(
                store.claim(&no_wait_claim(), ClaimKind::Ordinary).await.unwrap().state,
                State::Waiting { .. }
            ),
            "the lock must be held"
        );
        assert_eq!(deferred_cooldowns(&server).await.len(), 1, "a lease with a cooldown must store a marker");
        proxy.set(Mode::Freeze);
        let snapshot = wait_until_unheld(&store).await;
        let closed = snapshot.closed.unwrap_or_else(|| panic!("{delay:?}, {at_least:?}: no cooldown"));
        assert_eq!(closed.by, *dying.owner);
        assert_eq!(store.list("", None).await.unwrap(), std::slice::from_ref(&dying.name));
        assert!(
            matches!(
                store.claim(&no_wait_claim(), ClaimKind::Ordinary).await.unwrap().state,
                State::Closed(_)
            ),
            "the lock must be in cooldown"
        );
        wait_until_granted(&store, &claim("job")).await;
        let took = clock.now().since(started);
        println!("{delay:?}, {at_least:?}: {took:?}");
        assert!(took >= min_wait, "granted after {took:?}: {delay:?}, {at_least:?}");
        assert!(took < TIMEOUT, "granted after {took:?}: {delay:?}, {at_least:?}");
        assert!(deferred_cooldowns(&server).await.is_empty(), "{:?}", deferred_cooldowns(&server).await);
        drop(store);
        // Release the lock before the next round.
        let other = open(&url(&server));
        let holder = other.inspect(&dying.name).await.unwrap().holders[0].id;
        assert_eq!(other.release(&dying.name, holder, ReleaseMode::Open).await.unwrap(), Release::Released);
    }
}

#[tokio::test]
async fn released_lease_leaves_no_deferred_cooldown() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let hour = Duration::from_secs(3600);
    let cooldown =
        ReleaseMode::Closed { lasting: Duration::from_millis(300), note: leasehold_core::Note::NONE };
    for (by, release_mode) in [
        (&store, ReleaseMode::Open),
        (&other, ReleaseMode::Open),
        (&store, cooldown.clone()),
        (&other, cooldown),
    ] {
        let held = claim_with_delay(hour, hour);
        granted(&store, &held).await;
        assert_eq!(deferred_cooldowns(&server).await.len(), 1);
        assert_eq!(by.release(&held.name, held.id, release_mode).await.unwrap(), Release::Released);
        assert!(deferred_cooldowns(&server).await.is_empty(), "{:?}", deferred_cooldowns(&server).await);
        let next = claim("job");
        wait_until_granted(&other, &next).await;
        assert_eq!(end(&other, &next).await, Release::Released);
    }
    // The same holds for a lease that another client takes over, as the guard process does.
    let held = claim_with_delay(hour, hour);
    let token = granted(&store, &held).await;
    for renewer in [&other, &store, &other] {
        assert!(matches!(renewed(renewer, &held, token).await.unwrap(), Renewal::Kept { .. }));
        assert!(store.inspect(&held.name).await.unwrap().closed.is_none());
    }
    assert_eq!(end(&other, &held).await, Release::Released);
    assert!(deferred_cooldowns(&server).await.is_empty());
    granted(&store, &no_wait_claim()).await;
}
