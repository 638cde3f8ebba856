//! Grants delivered by notification: how much of the TTL the waiter may rely on.

use std::time::Duration;

use leasehold_core::{Clock, State, Store, SuspectedLoss};

use crate::faults::*;

/// The initial TTL of a lease granted from the queue.
const SHORT_TTL: Duration = Duration::from_millis(1400);

/// Releases the lock `waited` after a waiter queued, and returns the TTL of the waiter's grant. `meanwhile`
/// runs between the notification and the waiter's next claim.
async fn ttl_after(waited: Duration, meanwhile: impl AsyncFnOnce(&Server, &RedisStore)) -> Option<Duration> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let server = Server::with_clock(&[]).unwrap();
    // The server's clock is frozen, so any reduction of the TTL comes from the waiter.
    server.set_time(Clock::system().wall_micros());
    let clock = Clock::frozen();
    let (one, two) =
        (store(&server, ""), RedisStore::open_with(&server.url().parse().unwrap(), clock.clone()).unwrap());
    let (holder, waiter) = (claim("handed"), Claim { turn: QueuePolicy::Fifo, ..claim("handed") });
    granted(&one, &holder).await;
    let status = two.claim(&waiter).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
    clock.advance(waited);
    assert_eq!(end(&one, &holder).await, Release::Released);
    two.changed(&waiter.name, &status.cursor).await.unwrap();
    meanwhile(&server, &two).await;
    let State::Granted(grant) = two.claim(&waiter).await.unwrap().state else {
        panic!("the waiter must hold the lock")
    };
    assert_renewed(&two, &waiter, grant.token).await;
    assert_eq!(end(&two, &waiter).await, Release::Released);
    Some(grant.ttl)
}

#[tokio::test]
async fn ttl_counts_from_the_waiters_request() {
    let waited = Duration::from_millis(50);
    let Some(left) = ttl_after(waited, async |_, _| ()).await else { return };
    assert_eq!(left, SHORT_TTL - waited - waited / 50);
}

#[tokio::test]
async fn long_wait_resubmits_the_claim() {
    let Some(left) = ttl_after(Duration::from_millis(150), async |_, _| ()).await else { return };
    assert_eq!(left, SHORT_TTL);
}

#[tokio::test]
async fn reconnect_resubmits_the_claim() {
    let broken = async |server: &Server, store: &RedisStore| {
        let _: i64 = command(server, &["CLIENT", "KILL", "TYPE", "normal"]);
        assert_eq!(store.suspected_loss().await, SuspectedLoss::Cut);
    };
    let Some(left) = ttl_after(Duration::from_millis(50), broken).await else { return };
    assert_eq!(left, SHORT_TTL);
}

/// Third-party clients can take the key only while it is absent.
#[tokio::test]
async fn default_waiter_is_handed_the_lock_unless_a_new_period_has_begun() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let server = Server::with_clock(&[]).unwrap();
    let store = store(&server, "?timeout=20s");
    let second = Clock::system().wall_micros() / 1_000_000 * 1_000_000;
    let cases = [
        (QueuePolicy::Any, 1_000, 9_999, true),
        (QueuePolicy::Any, 9_999, 10_000, false),
        (QueuePolicy::Any, 1_000, 51_000, false),
        (QueuePolicy::Fifo, 1_000, 51_000, true),
    ];
    for (case, (turn, acquired_at, released_at, is_handed_off)) in (1..).zip(cases) {
        let (holder, waiter) = (claim("job"), Claim { turn, ..claim("job") });
        server.set_time(second + case * 100_000 + acquired_at);
        let first = granted(&store, &holder).await;
        waits(&store, &waiter).await;
        server.set_time(second + case * 100_000 + released_at);
        end(&store, &holder).await;
        assert_eq!(command::<bool>(&server, &["EXISTS", "lock:job"]), is_handed_off, "case {case}");
        assert!(granted(&store, &waiter).await > first);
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
        let (store, other) = (store(&server, "?timeout=20s"), store(&server, "?timeout=20s"));
        let (holder, waiter, newcomer) = (claim(name), claim(name), claim(name));
        server.set_time(second + u64::from(is_gone) * 100_000);
        granted(&store, &holder).await;
        waits(&other, &waiter).await;
        server.set_time(second + u64::from(is_gone) * 100_000 + 50_000);
        end(&store, &holder).await;
        if is_gone {
            other.close().await.unwrap();
            let subscribers = || command::<String>(&server, &["CLIENT", "LIST", "TYPE", "pubsub"]);
            wait_until("the waiter has unsubscribed", || subscribers().is_empty()).await;
            granted(&store, &newcomer).await;
        } else {
            waits(&store, &newcomer).await;
            granted(&other, &waiter).await;
        }
        tokio::try_join!(store.close(), other.close()).unwrap();
    }
}
