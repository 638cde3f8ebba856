//! The local wait queue, when an earlier holder or waiter leaves it abnormally.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::{Clock, Error, Lease, LeaseState, Leasehold, Ledger, LostReason, MemoryStore, Op, Result};
use tokio::task::JoinHandle;

use crate::engine::common::{Mood, Moody, ms, until};

/// Waits until the engine has processed all commands sent so far.
async fn settled(client: &Leasehold) {
    fn nothing(_: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        async { Ok(()) }.boxed()
    }
    client.with_ledger(nothing).await.unwrap();
}

#[tokio::test]
async fn who_waits_behind_one_that_gives_up_goes_on_under_his_claim() {
    let clock = Clock::frozen();
    let store = Arc::new(MemoryStore::with_clock(clock.clone()));
    let (host, other) = (
        Leasehold::builder().clock(clock.clone()).store(store.clone()),
        Leasehold::builder().clock(clock.clone()).store(store),
    );
    let held = host.lock("x").acquire().await.unwrap();
    let lock = other.lock("x");
    let first = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    until("the first waits", async || host.inspect("x").await.unwrap().waiters.len() == 1).await;
    let second = tokio::spawn(async move { lock.acquire().await });
    tokio::task::yield_now().await;
    settled(&other).await;
    first.abort();
    // The remaining waiter refreshes the queue position several times.
    for _ in 0..6 {
        settled(&other).await;
        clock.advance(ms(500));
    }
    assert_eq!(host.inspect("x").await.unwrap().waiters.len(), 1);
    held.release().await.unwrap();
    until("the second has it", async || {
        clock.advance(ms(50));
        second.is_finished()
    })
    .await;
    second.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_behind_a_lease_that_ended_unnoticed_gets_it() {
    let client = Leasehold::memory();
    let lock = client.lock("x").ttl(ms(150));
    let lease = lock.acquire().await.unwrap();
    let second = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    tokio::task::yield_now().await;
    settled(&client).await;
    // Pause the engine for longer than the TTL.
    let goes_on = stopped(&client).await;
    until("the lease has run out", async || lease.check().is_err()).await;
    drop(lease);
    goes_on.await;
    until("the second has it", async || second.is_finished()).await;
    second.await.unwrap().unwrap().release().await.unwrap();
}

/// Returns a client, a lease that it acquired by waiting, and `waits` local tasks queued behind that lease.
async fn with_a_run(waits: usize) -> (Leasehold, Lease, Vec<JoinHandle<Result<Lease>>>) {
    let store = Arc::new(MemoryStore::new());
    let (other, client) =
        (Leasehold::builder().store(store.clone()), Leasehold::builder().store(store.clone()));
    let first = other.lock("x").acquire().await.unwrap();
    let lock = client.lock("x").ttl(ms(30_000));
    let mut line = Vec::new();
    for _ in 0..=waits {
        let lock = lock.clone();
        line.push(tokio::spawn(async move { lock.acquire().await }));
        // Make the tasks queue in spawn order.
        tokio::task::yield_now().await;
    }
    settled(&client).await;
    first.release().await.unwrap();
    let lease = line.remove(0).await.unwrap().unwrap();
    (client, lease, line)
}

#[tokio::test]
async fn a_lease_goes_on_while_the_clients_thread_does_something_else() {
    let (client, lease, mut line) = with_a_run(1).await;
    let goes_on = stopped(&client).await;
    let first = lease.token();
    lease.release().await.unwrap();
    let second = line.remove(0).await.unwrap().unwrap();
    assert!(second.check().unwrap() > first);
    // Joining the local queue does not need the client's thread either.
    let lock = client.lock("x").ttl(ms(30_000));
    let mut third = std::pin::pin!(lock.acquire());
    assert!(third.as_mut().now_or_never().is_none(), "it is held");
    drop(second);
    let third = third.now_or_never().expect("it is there at once").unwrap();
    third.check().unwrap();
    goes_on.await;
    third.release().await.unwrap();
}

#[tokio::test]
async fn who_does_not_take_what_he_was_handed_waits_on_at_the_end() {
    let (client, lease, mut line) = with_a_run(1).await;
    let lock = client.lock("x").ttl(ms(30_000));
    let mut idle = std::pin::pin!(lock.acquire());
    assert!(idle.as_mut().now_or_never().is_none(), "it is held");
    line.push(tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    }));
    tokio::task::yield_now().await;
    lease.release().await.unwrap();
    for next in line {
        until("the next has it", async || next.is_finished()).await;
        next.await.unwrap().unwrap().release().await.unwrap();
    }
    idle.await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn who_was_handed_a_lease_holds_it_no_longer_than_he_allows_himself() {
    let (client, lease, mut line) = with_a_run(1).await;
    let lock = client.lock("x").ttl(ms(30_000)).max_hold(ms(50));
    let mut limited = std::pin::pin!(lock.acquire());
    assert!(limited.as_mut().now_or_never().is_none(), "it is held");
    lease.release().await.unwrap();
    line.remove(0).await.unwrap().unwrap().release().await.unwrap();
    let limited = limited.await.unwrap();
    until("it is lost", async || limited.state() == LeaseState::Lost).await;
    assert_eq!(limited.check().unwrap_err().reason, LostReason::HeldTooLong);
}

#[tokio::test]
async fn after_a_run_they_go_behind_who_waits_elsewhere() {
    // Freeze the clock, because a long wait would give the other client priority anyway.
    let clock = Clock::frozen();
    let store = Arc::new(MemoryStore::with_clock(clock.clone()));
    let [client, other] = [(); 2].map(|()| Leasehold::builder().clock(clock.clone()).store(store.clone()));
    let waiting = async |count| client.inspect("x").await.unwrap().waiters.len() == count;
    let goes_on = stopped(&client).await;
    // The later waiters request a different TTL, so the first cannot hand off to them locally.
    let [first, _second, _third] = [30_000, 20_000, 20_000].map(|ttl| {
        let lock = client.lock("x").ttl(ms(ttl));
        tokio::spawn(async move { lock.acquire().await })
    });
    tokio::task::yield_now().await;
    goes_on.await;
    let lease = first.await.unwrap().unwrap();
    let lock = other.lock("x");
    let elsewhere = tokio::spawn(async move { lock.acquire().await });
    until("he waits", async || waiting(1).await).await;
    let goes_on = stopped(&other).await;
    lease.release().await.unwrap();
    until("local waiters queue behind the other client", async || waiting(2).await).await;
    goes_on.await;
    elsewhere.await.unwrap().unwrap().release().await.unwrap();
}

/// Blocks the client's thread, simulating a paused machine, until the returned future is awaited.
async fn stopped(client: &Leasehold) -> impl Future<Output = ()> + use<> {
    let (go_on, stopped) = channel::<()>();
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
        go_on.send(()).unwrap();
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
async fn a_release_that_fails_for_longer_than_the_ttl_says_so() {
    let store = Arc::new(Moody::new());
    let client = Leasehold::builder().timeout(Duration::from_secs(60)).store(store.clone());
    let lease = client.lock("x").ttl(ms(150)).acquire().await.unwrap();
    store.be(Op::Release, Mood::Refuse, 1000);
    let error = lease.release().await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
}

#[tokio::test]
async fn what_a_session_carries_is_given_back_however_long_the_store_was_away() {
    let store = Arc::new(Moody::of_sessions());
    let client = Leasehold::builder().timeout(Duration::from_secs(60)).store(store.clone());
    let lease = client.lock("x").ttl(ms(100)).acquire().await.unwrap();
    // The last retry comes long after the TTL. The caller gets an error, and the retries continue.
    store.be(Op::Release, Mood::Refuse, 6);
    assert!(matches!(lease.release().await, Err(Error::Store(_))));
    until("the release is retried until it succeeds", async || store.asked(Op::Release) == 7).await;
}
