//! A release frees the lock and notifies the first waiter, which then claims it.

use leasehold_core::{ClaimKind, Clock, State, Store};

use crate::faults::*;

/// Both scripts grant the full TTL: the fast path, and the state machine, which serves a range of tokens.
#[tokio::test]
async fn woken_waiter_has_its_full_ttl_in_the_store() {
    let server = server!();
    let store = store(&server, "?timeout=20s");
    for (queue_policy, tokens) in [(QueuePolicy::Any, 1), (QueuePolicy::Fifo, 1), (QueuePolicy::Fifo, 8)] {
        let holder = claim("job");
        let waiter = Claim { queue_policy, tokens, ..claim("job") };
        granted(&store, &holder).await;
        let cursor = waits(&store, &waiter).await;
        end(&store, &holder).await;
        assert!(!command::<bool>(&server, &["EXISTS", "lock:job"]), "a release grants nothing");
        store.changed(&waiter.name, &cursor).await.unwrap();
        let state = store.claim(&waiter, ClaimKind::Woken).await.unwrap().state;
        assert!(matches!(state, State::Granted(grant) if grant.ttl == waiter.ttl), "{state:?}");
        let left: u128 = command(&server, &["PTTL", "lock:job"]);
        assert!(left > waiter.ttl.as_millis() / 2, "{left} ms");
        end(&store, &waiter).await;
    }
}

#[tokio::test]
async fn newcomer_overtakes_the_waiter_of_a_freed_lock_only_if_that_is_gone() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let server = Server::with_clock(&[]).unwrap();
    let second = Clock::system().wall_micros() / 1_000_000 * 1_000_000;
    for (name, is_gone) in [("present", false), ("gone", true)] {
        let other = store(&server, "?timeout=20s");
        let store = store(&server, "?timeout=20s");
        let holder = claim(name);
        let waiter = claim(name);
        let newcomer = claim(name);
        server.set_time(second + u64::from(is_gone) * 100_000);
        granted(&store, &holder).await;
        waits(&other, &waiter).await;
        server.set_time(second + u64::from(is_gone) * 100_000 + 50_000);
        end(&store, &holder).await;
        if is_gone {
            other.close().await.unwrap();
            let subscribers = || command::<String>(&server, &["CLIENT", "LIST", "TYPE", "pubsub"]);
            wait::until_async("the waiter has unsubscribed", async || subscribers().is_empty()).await;
            granted(&store, &newcomer).await;
        } else {
            waits(&store, &newcomer).await;
            granted(&other, &waiter).await;
        }
        tokio::try_join!(store.close(), other.close()).unwrap();
    }
}
