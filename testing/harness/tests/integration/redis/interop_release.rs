//! A waiter gets a lock that a third-party client releases. `cargo xtask measure interop-release` measures how soon.
#![cfg_attr(xtask, tier(default))]

use std::time::Duration;

use leasehold::Leasehold;
use leasehold_harness::servers::redis::{Redis, query, socket_url};
use leasehold_harness::servers::{or_skip, patient};
use leasehold_testbed::wait;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The foreign key never expires, so the waiter can only get the lock by noticing the `DEL`.
async fn release_is_noticed(events: &str) {
    let redis = Redis::default().line(format!("notify-keyspace-events \"{events}\""));
    let Some(server) = or_skip(redis.start()) else { return };
    let client = Leasehold::builder().timeout(TIMEOUT).connect(&patient(&socket_url(&server))).await.unwrap();
    query(&server, &["SET", "lock:job", "their-secret"]).unwrap();
    let lock = client.lock("job");
    let waiter = tokio::spawn(async move { lock.acquire_within(TIMEOUT).await });
    let subscribed = || query(&server, &["PUBSUB", "CHANNELS"]).unwrap().contains("__keyspace@0__:lock:job");
    wait::until_async("the waiter is queued", async || {
        !client.inspect("job").await.unwrap().waiters.is_empty()
    })
    .await;
    wait::until_async("the waiter subscribes to the key's events", async || {
        events.is_empty() || subscribed()
    })
    .await;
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
