//! Closing a client finishes its cleanup or reports which locks may remain.

use std::sync::Arc;
use std::time::Duration;

use leasehold::config::DEFAULT_TIMEOUT;
use leasehold::sim::{FaultStore, InjectedFault};
use leasehold::{Leasehold, Op};

use crate::support::{ms, paused, secs};

fn client(timeout: Duration) -> (Arc<FaultStore>, Leasehold) {
    let wire = paused::fault_store();
    (wire.clone(), paused::builder().timeout(timeout).store(wire))
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_names_the_lock_whose_release_was_not_acknowledged() {
    let (wire, client) = client(secs(3600));
    client.lock("released").acquire().await.unwrap().release().await.unwrap();
    let lease = client.lock("stuck").ttl(secs(600)).acquire().await.unwrap();
    paused::settle().await;
    wire.cut();
    drop(lease);
    let message = client.close_within(Duration::ZERO).await.unwrap_err().to_string();
    assert!(message.contains("stuck may remain locked for up to 9m"), "{message}");
    assert!(!message.contains("released"), "{message}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_names_the_lock_whose_claim_has_an_unknown_outcome() {
    let (wire, client) = client(DEFAULT_TIMEOUT);
    wire.always(Op::Claim, InjectedFault::ReplyLost);
    wire.always(Op::Release, InjectedFault::Refused);
    client.lock("x").attempt().await.unwrap_err();
    let message = client.close_within(Duration::ZERO).await.unwrap_err().to_string();
    assert!(message.contains("x may remain locked"), "{message}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_retries_a_release_for_longer_than_a_short_timeout() {
    let (wire, client) = client(ms(20));
    let lease = client.lock("x").acquire().await.unwrap();
    let name = lease.name().clone();
    wire.next(Op::Release, InjectedFault::Refused, 3);
    drop(lease);
    client.close_within(secs(5)).await.unwrap();
    assert!(wire.store().inspect(&name).await.unwrap().holders.is_empty());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_answers_a_waiter_whose_holder_lookup_is_in_flight() {
    let (wire, client) = client(DEFAULT_TIMEOUT);
    let _held = client.lock("x").acquire().await.unwrap();
    wire.always(Op::Inspect, InjectedFault::Silent);
    let lock = client.lock("x");
    let waiter = tokio::spawn(async move { lock.acquire_within(ms(1)).await });
    paused::settle().await;
    assert!(wire.requests(Op::Inspect) > 0, "the holder is looked up");
    client.close_within(secs(5)).await.unwrap();
    waiter.await.unwrap().unwrap_err();
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn plain_close_succeeds_although_a_release_is_not_acknowledged() {
    let (wire, client) = client(DEFAULT_TIMEOUT);
    let lease = client.lock("x").acquire().await.unwrap();
    wire.always(Op::Release, InjectedFault::Refused);
    drop(lease);
    client.close().await.unwrap();
    assert!(wire.requests(Op::Release) > 0);
}
