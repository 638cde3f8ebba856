//! A lease that another process renews moves to that process's session.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_core::{Claim, Release, Renewal, Store, Token};

use crate::faults::{claim, end, granted, nodes, open, or_skip, renewed, server_config, soon, waits};
use crate::support::open_frozen;
use leasehold_testbed::servers::zookeeper::{self, url};

#[tokio::test]
async fn renewal_from_another_session_takes_over() {
    let Some(server) = or_skip(server_config().line("minSessionTimeout=20000").start()) else { return };
    let store = open_frozen(&url(&server));
    let other = open(&url(&server));
    let held = claim("job");
    let waiter = claim("job");
    let token = granted(&store, &held).await;
    let cursor = waits(&store, &waiter).await;
    let client = zookeeper::client(&server).await.unwrap();
    for renewer in [&other, &store, &other, &other] {
        let Renewal::Kept { ttl, .. } = renewed(renewer, &held, token).await.unwrap() else {
            panic!("the renewal must succeed")
        };
        assert!(!ttl.is_zero());
        // The lease keeps its position and token, and has only one node.
        assert_eq!(nodes(&client, "job").await.len(), 2);
        let snapshot = store.inspect(&held.name).await.unwrap();
        assert_eq!(
            (snapshot.holders[0].id, snapshot.holders[0].token),
            (held.id, Some(token)),
            "a takeover must keep the token"
        );
        assert_eq!(snapshot.waiters[0].id, waiter.id);
    }
    // A renewal with the wrong token neither extends the lease nor takes it over.
    let higher = Token::new(token.get() + 1).unwrap();
    for renewer in [&store, &open(&url(&server))] {
        assert!(
            matches!(renewed(renewer, &held, higher).await.unwrap(), Renewal::Lost),
            "a renewal with the wrong token must not take over"
        );
    }
    assert!(matches!(renewed(&other, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(&other, &held).await, Release::Released);
    soon("the waiter is woken", store.changed(&waiter.name, &cursor)).await.unwrap();
    assert!(granted(&store, &waiter).await > token);
}

#[tokio::test]
async fn process_that_was_stopped_takes_a_lease_back_with_time_to_use_it() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let held = Claim { ttl: Duration::from_secs(20), ..claim("job") };
    let token = granted(&store, &held).await;
    assert!(matches!(renewed(&other, &held, token).await.unwrap(), Renewal::Kept { .. }));
    // This stops the runtime's only thread, and so the heartbeats, for most of the session's timeout.
    std::thread::sleep(Duration::from_secs(15));
    let renewal = soon("the lease is taken back", async {
        loop {
            match renewed(&store, &held, token).await {
                Ok(renewal) => break renewal,
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
    })
    .await;
    assert!(matches!(renewal, Renewal::Kept { ttl, .. } if ttl >= Duration::from_secs(9)), "{renewal:?}");
    assert_eq!(end(&store, &held).await, Release::Released);
}

/// The number of takeovers under observation. A non-atomic takeover would be caught about half the time.
const TAKEOVERS: usize = 100;

#[tokio::test]
async fn lock_is_never_free_during_a_takeover() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let held = claim("job");
    let token = granted(&store, &held).await;
    let client = zookeeper::client(&server).await.unwrap();
    let over = AtomicBool::new(false);
    let takeovers = async {
        for _ in 0..TAKEOVERS {
            for renewer in [&other, &store] {
                assert!(matches!(renewed(renewer, &held, token).await.unwrap(), Renewal::Kept { .. }));
            }
        }
        over.store(true, Ordering::Relaxed);
    };
    let reads = async {
        let mut reads = 0;
        while !over.load(Ordering::Relaxed) {
            assert_eq!(
                nodes(&client, "job").await.len(),
                1,
                "a takeover must be atomic, after {reads} reads"
            );
            reads += 1;
        }
        assert!(reads > TAKEOVERS, "{reads} reads");
    };
    tokio::join!(takeovers, reads);
    assert_eq!(end(&store, &held).await, Release::Released);
}
