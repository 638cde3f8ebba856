//! A waiter gets a lock that a third-party client releases. `cargo xtask measure interop-release` measures how soon.

use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::{Redis, query, socket_url};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The foreign key never expires, so the waiter can only get the lock by noticing the `DEL`.
async fn release_is_noticed(events: &str) {
    let redis = Redis::default().line(format!("notify-keyspace-events \"{events}\""));
    let Some(server) = or_skip(redis.start()) else { return };
    let client = Leasehold::connect(&socket_url(&server)).await.unwrap();
    query(&server, &["SET", "lock:job", "their-secret"]).unwrap();
    let lock = client.lock("job");
    let waiter = tokio::spawn(async move { lock.acquire_within(TIMEOUT).await });
    let clock = Clock::system();
    let deadline = clock.now().after(TIMEOUT);
    let subscribed = || query(&server, &["PUBSUB", "CHANNELS"]).unwrap().contains("__keyspace@0__:lock:job");
    while client.inspect("job").await.unwrap().waiters.is_empty() || !(events.is_empty() || subscribed()) {
        assert!(clock.now() < deadline, "the waiter did not queue, or did not subscribe to the key's events");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(!waiter.is_finished(), "the foreign lock was ignored");
    query(&server, &["DEL", "lock:job"]).unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
    client.close().await.unwrap();
}

#[tokio::test]
async fn is_noticed_by_polling() {
    release_is_noticed("").await;
}

#[tokio::test]
async fn is_noticed_by_a_waiter_that_subscribes_to_keyspace_events() {
    release_is_noticed("Kgx").await;
}
