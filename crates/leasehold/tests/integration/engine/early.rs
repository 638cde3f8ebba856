//! Async callers that write their own requests, whose replies the engine awaits.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use leasehold::{Error, Lease, Leasehold, Op};
use leasehold_core::{LockName, Store};

use super::common::{Fault, FaultyStore, is_free, ms, until, wait_until_free};

async fn client() -> (Arc<FaultyStore>, Leasehold) {
    let store = Arc::new(FaultyStore::with_direct());
    let client = Leasehold::builder().store(store.clone());
    // Starts the engine.
    client.inspect("x").await.unwrap();
    (store, client)
}

#[tokio::test]
async fn a_lone_caller_writes_its_own_requests() {
    let (store, client) = client().await;
    let mut tokens = Vec::new();
    for _ in 0..50 {
        let lease = client.lock("x").acquire().await.unwrap();
        tokens.push(lease.token());
        lease.release().await.unwrap();
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    let methods = store.take_fresh_methods();
    let count = |method| methods.iter().filter(|other| **other == method).count();
    assert_eq!((count("direct claim"), count("claim_fresh")), (50, 0));
    assert!(count("direct release") > 0, "{methods:?}");
    assert_eq!(count("direct release") + count("release_settled"), 50);
}

#[tokio::test]
async fn the_lease_is_renewed() {
    let (_, client) = client().await;
    let lease = client.lock("x").ttl(Duration::from_secs(6)).acquire().await.unwrap();
    let mut left = lease.remaining();
    until("the lease is renewed", async || std::mem::replace(&mut left, lease.remaining()) < left).await;
}

#[tokio::test]
async fn a_busy_lock_is_waited_for() {
    let (store, client) = client().await;
    let other = Leasehold::builder().store(Arc::new(FaultyStore::wrap(store.inner.clone())));
    let held = other.lock("x").acquire().await.unwrap();
    assert!(client.lock("x").try_acquire().await.unwrap().is_none());
    assert_eq!(store.take_fresh_methods(), ["direct claim", "claim_fresh"]);
    let (lock, token) = (client.lock("x"), held.token());
    let release = async {
        until("the caller waits", async || other.inspect("x").await.unwrap().waiters.len() == 1).await;
        held.release().await.unwrap();
    };
    assert!(tokio::join!(lock.acquire(), release).0.unwrap().token() > token);
}

#[tokio::test]
async fn the_engine_takes_over_after_a_lost_reply_or_a_panic() {
    for fault in [Fault::LoseReply, Fault::Panic] {
        let (store, client) = client().await;
        store.inject(Op::Claim, fault, 1);
        let lease = client.lock("x").acquire().await.unwrap();
        assert_eq!(store.take_fresh_methods(), ["direct claim", "persist"]);
        lease.release().await.unwrap();

        let lease = client.lock("x").acquire().await.unwrap();
        store.inject(Op::Release, fault, 1);
        lease.release().await.unwrap();
        assert!(is_free(&client, "x").await);
    }
}

#[tokio::test]
async fn a_cancelled_acquire_leaves_nothing() {
    for fault in [Fault::None, Fault::Hang] {
        let (store, client) = client().await;
        store.inject(Op::Claim, fault, 1);
        drop(client.lock("x").acquire().now_or_never());
        assert_eq!(store.take_fresh_methods()[0], "direct claim");
        wait_until_free(&client, "x").await;
    }
}

#[tokio::test]
async fn a_wait_times_out_while_the_reply_is_missing() {
    let (store, client) = client().await;
    store.inject(Op::Claim, Fault::Hang, 1);
    let error = client.lock("x").acquire_within(ms(1)).await.unwrap_err();
    assert!(matches!(error, Error::Store(_) | Error::TimedOut { .. }), "{error}");
    wait_until_free(&client, "x").await;
}

#[tokio::test]
async fn closing_releases_a_claim_in_flight_and_sends_no_more() {
    let (store, client) = client().await;
    store.inject(Op::Claim, Fault::Hang, 1);
    let lock = client.lock("x");
    let mut acquire = Box::pin(lock.acquire());
    assert!((&mut acquire).now_or_never().is_none());
    client.clone().close().await.unwrap();
    acquire.await.unwrap_err();
    lock.acquire().await.unwrap_err();
    assert!(store.inner.inspect(&LockName::parse("x").unwrap()).await.unwrap().holders.is_empty());
    assert_eq!(store.take_fresh_methods(), ["direct claim"]);
}

#[tokio::test]
async fn concurrent_callers_go_back_to_batches() {
    let store = Arc::new(FaultyStore::with_direct());
    let test = async {
        let client = Leasehold::builder().on_local_set().store(store.clone());
        // A short TTL rules out direct requests.
        let short: Vec<_> = ["a", "b"].map(|name| client.lock(name).ttl(ms(900))).into();
        let leases = try_join_all(short.iter().map(|lock| lock.acquire())).await.unwrap();
        drop(try_join_all(leases.into_iter().map(Lease::release)).await);
        store.take_fresh_methods();
        let _leases = (client.lock("c").acquire().await.unwrap(), client.lock("d").acquire().await.unwrap());
        assert_eq!(store.take_fresh_methods(), ["claim_fresh", "direct claim"]);
    };
    tokio::task::LocalSet::new().run_until(test).await;
}
