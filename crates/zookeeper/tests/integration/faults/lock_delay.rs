//! A lease that ends without a release leaves its lock in cooldown for the requested time, and no longer.

use std::time::Duration;

use leasehold_core::{Claim, Clock, LockDelay, QueuePolicy, Release, ReleaseMode, Renewal, State, Store};
use leasehold_harness::faults::proxy::{Mode, Proxy};
use leasehold_harness::servers::Server;
use leasehold_harness::servers::zookeeper::url;
use leasehold_zookeeper::ZooKeeperStore;
use zookeeper_client::Client;

use crate::trouble::{PATIENCE, at, claim, end, granted, nodes, open, renewed, soon, there, usual};

const TTL: Duration = Duration::from_secs(3);

fn leaves(delay: Duration, at_least: Duration) -> Claim {
    Claim { ttl: TTL, aftermath: LockDelay { delay, at_least }, ..claim("job") }
}

fn tries() -> Claim {
    Claim { turn: QueuePolicy::Now, ..claim("job") }
}

/// Lists the cooldown markers on the server.
async fn left(server: &Server) -> Vec<String> {
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    nodes(&client, "%lh/after/job").await
}

/// Waits until the lock has no holder and returns its snapshot.
async fn is_deserted(store: &ZooKeeperStore) -> leasehold_core::Snapshot {
    soon("the end of the lease", async {
        loop {
            let seen = store.inspect(&claim("job").name).await.unwrap();
            if seen.holders.is_empty() {
                return seen;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Waits until the claim is granted.
async fn opens(store: &ZooKeeperStore, waits: &Claim) {
    soon("its turn", async {
        loop {
            let standing = store.claim(waits).await.unwrap();
            match standing.state {
                State::Granted(_) => break,
                _ => store.changed(&waits.name, &standing.cursor).await.unwrap(),
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_lease_that_nobody_gave_back_leaves_its_name_shut() {
    let Some(server) = there(usual().start()) else { return };
    // `long` must exceed the session timeout, or the session alone would cover the cooldown.
    let (second, long) = (Duration::from_secs(1), Duration::from_secs(6));
    let clock = Clock::system();
    for (delay, at_least, least) in
        [(Duration::ZERO, long, long), (second, Duration::ZERO, TTL + second), (second, long, long)]
    {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let (far, store) = (open(&at(proxy.address())), open(&url(&server)));
        let dies = leaves(delay, at_least);
        // Connect first, so that this client sees the lease while it is held.
        assert!(store.inspect(&dies.name).await.unwrap().holders.is_empty());
        let asked = clock.now();
        let token = granted(&far, &dies).await;
        let seen = store.inspect(&dies.name).await.unwrap();
        assert!(seen.closed.is_none() && seen.holders.len() == 1, "{seen:?}");
        assert!(matches!(renewed(&far, &dies, token).await.unwrap(), Renewal::Kept { .. }));
        assert!(matches!(store.claim(&tries()).await.unwrap().state, State::Waiting { .. }), "it is held");
        assert_eq!(left(&server).await.len(), 1, "a lease with a cooldown must store a marker");
        proxy.set(Mode::Freeze);
        let seen = is_deserted(&store).await;
        let closed = seen.closed.unwrap_or_else(|| panic!("{delay:?}, {at_least:?}: it is open"));
        assert_eq!(closed.by, *dies.owner);
        assert_eq!(store.list("", None).await.unwrap(), std::slice::from_ref(&dies.name));
        assert!(matches!(store.claim(&tries()).await.unwrap().state, State::Closed(_)), "it is shut");
        opens(&store, &claim("job")).await;
        let took = clock.now().since(asked);
        println!("{delay:?}, {at_least:?}: {took:?}");
        assert!(took >= least, "it opened after {took:?}: {delay:?}, {at_least:?}");
        assert!(took < PATIENCE, "it opened after {took:?}: {delay:?}, {at_least:?}");
        assert!(left(&server).await.is_empty(), "{:?}", left(&server).await);
        drop(store);
        // Release the lock before the next round.
        let other = open(&url(&server));
        let holder = other.inspect(&dies.name).await.unwrap().holders[0].id;
        assert_eq!(other.release(&dies.name, holder, ReleaseMode::Open).await.unwrap(), Release::Released);
    }
}

#[tokio::test]
async fn a_lease_that_was_given_back_leaves_nothing() {
    let Some(server) = there(usual().start()) else { return };
    let (store, other) = (open(&url(&server)), open(&url(&server)));
    let hour = Duration::from_secs(3600);
    let shuts = ReleaseMode::Closed { lasting: Duration::from_millis(300), note: leasehold_core::Note::NONE };
    for (by, leave) in
        [(&store, ReleaseMode::Open), (&other, ReleaseMode::Open), (&store, shuts.clone()), (&other, shuts)]
    {
        let held = leaves(hour, hour);
        granted(&store, &held).await;
        assert_eq!(left(&server).await.len(), 1);
        assert_eq!(by.release(&held.name, held.id, leave).await.unwrap(), Release::Released);
        assert!(left(&server).await.is_empty(), "{:?}", left(&server).await);
        let next = claim("job");
        opens(&other, &next).await;
        assert_eq!(end(&other, &next).await, Release::Released);
    }
    // The same holds for a lease that another client takes over, as the guard process does.
    let held = leaves(hour, hour);
    let token = granted(&store, &held).await;
    for renews in [&other, &store, &other] {
        assert!(matches!(renewed(renews, &held, token).await.unwrap(), Renewal::Kept { .. }));
        assert!(store.inspect(&held.name).await.unwrap().closed.is_none());
    }
    assert_eq!(end(&other, &held).await, Release::Released);
    assert!(left(&server).await.is_empty());
    granted(&store, &tries()).await;
}
