//! A lease that another process renews moves to that process's session.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::{Release, Renewal, Store, Token};
use zookeeper_client::Client;

use crate::trouble::{claim, end, granted, nodes, open, renewed, soon, there, usual, waits};
use leasehold_harness::servers::zookeeper::url;

#[tokio::test]
async fn who_renews_what_another_session_carries_takes_it_over_in_one_step() {
    let Some(server) = there(usual().start()) else { return };
    let (store, other) = (open(&url(&server)), open(&url(&server)));
    let (held, waiter) = (claim("job"), claim("job"));
    let token = granted(&store, &held).await;
    let cursor = waits(&store, &waiter).await;
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    for renews in [&other, &store, &other, &other] {
        let Renewal::Kept { ttl, .. } = renewed(renews, &held, token).await.unwrap() else { panic!("kept") };
        assert!(!ttl.is_zero());
        // The lease keeps its position and token, and has only one node.
        assert_eq!(nodes(&client, "job").await.len(), 2);
        let seen = store.inspect(&held.name).await.unwrap();
        assert_eq!(
            (seen.holders[0].id, seen.holders[0].token),
            (held.id, Some(token)),
            "a takeover must keep the token"
        );
        assert_eq!(seen.waiters[0].id, waiter.id);
    }
    // A renewal with the wrong token neither extends the lease nor takes it over.
    let higher = Token::new(token.get() + 1).unwrap();
    for renews in [&store, &open(&url(&server))] {
        assert!(
            matches!(renewed(renews, &held, higher).await.unwrap(), Renewal::Lost),
            "a renewal with the wrong token must not take over"
        );
    }
    assert!(matches!(renewed(&other, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(&other, &held).await, Release::Released);
    soon("its turn", store.changed(&waiter.name, &cursor)).await.unwrap();
    assert!(granted(&store, &waiter).await > token);
}

/// The number of takeovers under observation. A non-atomic takeover would be caught about half the time.
const TIMES: usize = 100;

#[tokio::test]
async fn a_name_is_never_free_while_its_lease_goes_over() {
    let Some(server) = there(usual().start()) else { return };
    let (store, other) = (open(&url(&server)), open(&url(&server)));
    let held = claim("job");
    let token = granted(&store, &held).await;
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    let over = AtomicBool::new(false);
    let goes_over = async {
        for _ in 0..TIMES {
            for renews in [&other, &store] {
                assert!(matches!(renewed(renews, &held, token).await.unwrap(), Renewal::Kept { .. }));
            }
        }
        over.store(true, Ordering::Relaxed);
    };
    let looks = async {
        let mut looks = 0;
        while !over.load(Ordering::Relaxed) {
            assert_eq!(
                nodes(&client, "job").await.len(),
                1,
                "a takeover must be atomic, after {looks} looks"
            );
            looks += 1;
        }
        assert!(looks > TIMES, "{looks} looks");
    };
    tokio::join!(goes_over, looks);
    assert_eq!(end(&store, &held).await, Release::Released);
}
