//! Grants delivered by notification: how much of the TTL the waiter may rely on.

use std::time::Duration;

use leasehold_core::{Clock, State, Store, SuspectedLoss};

use crate::faults::*;

/// The initial TTL of a lease granted from the queue.
const SHORT: Duration = Duration::from_millis(1400);

/// Releases the lock `waited` after a waiter queued, and returns the TTL of the waiter's grant. `meanwhile`
/// runs between the notification and the waiter's next claim.
async fn left_after(waited: Duration, meanwhile: impl AsyncFnOnce(&Server, &RedisStore)) -> Option<Duration> {
    if let Some(why) = missing() {
        eprintln!("skipped: {why}");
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
    let standing = two.claim(&waiter).await.unwrap();
    assert!(matches!(standing.state, State::Waiting { .. }), "{standing:?}");
    clock.advance(waited);
    assert_eq!(end(&one, &holder).await, Release::Released);
    two.changed(&waiter.name, &standing.cursor).await.unwrap();
    meanwhile(&server, &two).await;
    let State::Granted(grant) = two.claim(&waiter).await.unwrap().state else { panic!("it has it") };
    is_kept(&two, &waiter, grant.token).await;
    assert_eq!(end(&two, &waiter).await, Release::Released);
    Some(grant.ttl)
}

#[tokio::test]
async fn who_is_told_of_a_grant_counts_from_when_he_asked_for_his_place() {
    let waited = Duration::from_millis(50);
    let Some(left) = left_after(waited, async |_, _| ()).await else { return };
    assert_eq!(left, SHORT - waited - waited / 50);
}

#[tokio::test]
async fn who_has_waited_for_long_asks_what_is_left() {
    let Some(left) = left_after(Duration::from_millis(150), async |_, _| ()).await else { return };
    assert_eq!(left, SHORT);
}

#[tokio::test]
async fn what_was_told_before_a_connection_broke_is_asked_for() {
    let broken = async |server: &Server, store: &RedisStore| {
        let _: i64 = say(server, &["CLIENT", "KILL", "TYPE", "normal"]);
        assert_eq!(store.doubt().await, SuspectedLoss::Cut);
    };
    let Some(left) = left_after(Duration::from_millis(50), broken).await else { return };
    assert_eq!(left, SHORT);
}
