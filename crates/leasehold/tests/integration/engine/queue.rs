//! The local wait queue, when an earlier holder or waiter leaves it abnormally.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::{Clock, Error, Lease, LeaseState, Leasehold, Ledger, LostReason, MemoryStore, Op, Result};
use tokio::task::JoinHandle;

use crate::engine::common::{Fault, FaultyStore, ms, until};

/// Waits until the engine has processed all commands sent so far.
async fn flush_engine(client: &Leasehold) {
    fn nothing(_: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        async { Ok(()) }.boxed()
    }
    client.with_ledger(nothing).await.unwrap();
}

#[tokio::test]
async fn next_waiter_inherits_a_cancelled_claim() {
    let clock = Clock::frozen();
    let store = Arc::new(MemoryStore::with_clock(clock.clone()));
    let host = Leasehold::builder().clock(clock.clone()).store(store.clone());
    let other = Leasehold::builder().clock(clock.clone()).store(store);
    let held = host.lock("x").acquire().await.unwrap();
    let lock = other.lock("x");
    let first = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    until("the first waits", async || host.inspect("x").await.unwrap().waiters.len() == 1).await;
    let second = tokio::spawn(async move { lock.acquire().await });
    tokio::task::yield_now().await;
    flush_engine(&other).await;
    first.abort();
    // The remaining waiter refreshes the queue position several times.
    for _ in 0..6 {
        flush_engine(&other).await;
        clock.advance(ms(500));
    }
    assert_eq!(host.inspect("x").await.unwrap().waiters.len(), 1);
    held.release().await.unwrap();
    until("the second waiter has the lock", async || {
        clock.advance(ms(50));
        second.is_finished()
    })
    .await;
    second.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_behind_an_expired_lease_acquires() {
    let client = Leasehold::memory();
    let lock = client.lock("x").ttl(ms(150));
    let lease = lock.acquire().await.unwrap();
    let second = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    tokio::task::yield_now().await;
    flush_engine(&client).await;
    // Pause the engine for longer than the TTL.
    let resume = block_engine(&client).await;
    until("the lease has expired", async || lease.check().is_err()).await;
    drop(lease);
    resume.await;
    until("the second waiter has the lock", async || second.is_finished()).await;
    second.await.unwrap().unwrap().release().await.unwrap();
}

/// Returns a client, a lease that it acquired by waiting, and `waits` local tasks queued behind that lease.
async fn with_local_waiters(waits: usize) -> (Leasehold, Lease, Vec<JoinHandle<Result<Lease>>>) {
    let store = Arc::new(MemoryStore::new());
    let other = Leasehold::builder().store(store.clone());
    let client = Leasehold::builder().store(store.clone());
    let first = other.lock("x").acquire().await.unwrap();
    let lock = client.lock("x").ttl(ms(30_000));
    let mut waiters = Vec::new();
    // A claim reserves tokens for a handoff only if other tasks have queued before it is sent.
    let resume = block_engine(&client).await;
    for _ in 0..=waits {
        let lock = lock.clone();
        waiters.push(tokio::spawn(async move { lock.acquire().await }));
        // Make the tasks queue in spawn order.
        tokio::task::yield_now().await;
    }
    resume.await;
    flush_engine(&client).await;
    first.release().await.unwrap();
    let lease = waiters.remove(0).await.unwrap().unwrap();
    (client, lease, waiters)
}

#[tokio::test]
async fn handoff_works_while_the_engine_is_blocked() {
    let (client, lease, mut waiters) = with_local_waiters(1).await;
    let resume = block_engine(&client).await;
    let first = lease.token();
    lease.release().await.unwrap();
    let second = waiters.remove(0).await.unwrap().unwrap();
    assert!(second.check().unwrap() > first);
    // Joining the local queue does not need the client's thread either.
    let lock = client.lock("x").ttl(ms(30_000));
    let mut third = std::pin::pin!(lock.acquire());
    assert!(third.as_mut().now_or_never().is_none(), "the lock is held");
    drop(second);
    let third = third.now_or_never().expect("the handoff is immediate").unwrap();
    third.check().unwrap();
    resume.await;
    third.release().await.unwrap();
}

#[tokio::test]
async fn unclaimed_handoff_passes_to_the_next_waiter() {
    let (client, lease, mut waiters) = with_local_waiters(1).await;
    let lock = client.lock("x").ttl(ms(30_000));
    let mut idle = std::pin::pin!(lock.acquire());
    assert!(idle.as_mut().now_or_never().is_none(), "the lock is held");
    waiters.push(tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    }));
    tokio::task::yield_now().await;
    lease.release().await.unwrap();
    for next in waiters {
        until("the next waiter has the lock", async || next.is_finished()).await;
        next.await.unwrap().unwrap().release().await.unwrap();
    }
    idle.await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn max_hold_applies_after_a_handoff() {
    let (client, lease, mut waiters) = with_local_waiters(1).await;
    let lock = client.lock("x").ttl(ms(30_000)).max_hold(ms(50));
    let mut limited = std::pin::pin!(lock.acquire());
    assert!(limited.as_mut().now_or_never().is_none(), "the lock is held");
    lease.release().await.unwrap();
    waiters.remove(0).await.unwrap().unwrap().release().await.unwrap();
    let limited = limited.await.unwrap();
    until("the lease is lost", async || limited.state() == LeaseState::Lost).await;
    assert_eq!(limited.check().unwrap_err().reason, LostReason::HeldTooLong);
}

#[tokio::test]
async fn local_waiters_requeue_behind_other_clients() {
    // Freeze the clock, because a long wait would give the other client priority anyway.
    let clock = Clock::frozen();
    let store = Arc::new(MemoryStore::with_clock(clock.clone()));
    let [client, other] = [(); 2].map(|()| Leasehold::builder().clock(clock.clone()).store(store.clone()));
    let waiting = async |count| client.inspect("x").await.unwrap().waiters.len() == count;
    let resume = block_engine(&client).await;
    // The later waiters request a different TTL, so the first cannot hand off to them locally.
    let [first, _second, _third] = [30_000, 20_000, 20_000].map(|ttl| {
        let lock = client.lock("x").ttl(ms(ttl));
        tokio::spawn(async move { lock.acquire().await })
    });
    tokio::task::yield_now().await;
    resume.await;
    let lease = first.await.unwrap().unwrap();
    let lock = other.lock("x");
    let elsewhere = tokio::spawn(async move { lock.acquire().await });
    until("the other client waits", async || waiting(1).await).await;
    let resume = block_engine(&other).await;
    lease.release().await.unwrap();
    until("local waiters queue behind the other client", async || waiting(2).await).await;
    resume.await;
    elsewhere.await.unwrap().unwrap().release().await.unwrap();
}

/// Blocks the client's thread, simulating a paused machine, until the returned future is awaited.
async fn block_engine(client: &Leasehold) -> impl Future<Output = ()> + use<> {
    let (resume_sender, stopped) = channel::<()>();
    let (is_stopped, stops) = channel::<()>();
    let stop = for_all(move |_: &dyn Ledger| {
        is_stopped.send(()).unwrap();
        stopped.recv().unwrap();
        async { Ok(()) }.boxed()
    });
    let client = client.clone();
    let stopping = tokio::spawn(async move { client.with_ledger(stop).await });
    tokio::task::spawn_blocking(move || stops.recv().unwrap()).await.unwrap();
    async move {
        resume_sender.send(()).unwrap();
        stopping.await.unwrap().unwrap();
    }
}

/// Makes the compiler infer a higher-ranked lifetime for the closure.
fn for_all<F>(work: F) -> F
where
    F: for<'a> FnOnce(&'a dyn Ledger) -> BoxFuture<'a, Result<()>> + Send + 'static,
{
    work
}

#[tokio::test]
async fn release_failing_beyond_the_ttl_is_an_error() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().timeout(Duration::from_secs(60)).store(store.clone());
    let lease = client.lock("x").ttl(ms(150)).acquire().await.unwrap();
    store.inject(Op::Release, Fault::Refuse, 1000);
    let error = lease.release().await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
}

#[tokio::test]
async fn session_claim_release_is_retried_beyond_the_ttl() {
    let store = Arc::new(FaultyStore::with_sessions());
    let client = Leasehold::builder().timeout(Duration::from_secs(60)).store(store.clone());
    let lease = client.lock("x").ttl(ms(100)).acquire().await.unwrap();
    // The last retry comes long after the TTL. The caller gets an error, and the retries continue.
    store.inject(Op::Release, Fault::Refuse, 6);
    assert!(matches!(lease.release().await, Err(Error::Store(_))));
    until("the release is retried until it succeeds", async || store.asked(Op::Release) == 7).await;
}
