//! Batches of first attempts, and when a fresh claim must be persisted.

use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, Lease, Leasehold, Op};

use crate::support::spy::Spy;
use crate::support::{is_free, ms, paused, secs};

/// The engine runs on the test's thread, so requests made in one poll arrive together.
fn client() -> (Arc<Spy>, Leasehold) {
    let store = Spy::on(Arc::new(paused::store()));
    (store.clone(), paused::builder().store(store))
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn concurrent_requests_share_a_call() {
    let (store, client) = client();
    let locks: Vec<_> = (0..20).map(|number| client.lock(format!("order:{number}"))).collect();
    let leases = try_join_all(locks.iter().map(|lock| lock.acquire())).await.unwrap();
    try_join_all(leases.into_iter().map(Lease::release)).await.unwrap();
    assert_eq!(store.take_calls(), [("claim_fresh", 20), ("release_settled", 20)]);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_stalled_claim_delays_neither_its_batch_nor_later_ones() {
    let (store, client) = client();
    let mut stalled = Vec::new();
    for round in 0..4 {
        store.faults.next(Op::Claim, InjectedFault::Silent, 1);
        let slow = client.lock(format!("slow:{round}"));
        let mut slow = Box::pin(async move { slow.acquire().await });
        assert!((&mut slow).now_or_never().is_none());
        client.lock("fast").acquire().await.unwrap().release().await.unwrap();
        assert!((&mut slow).now_or_never().is_none());
        stalled.push(slow);
    }
    let sizes = store.take_calls().into_iter().filter(|(method, _)| *method == "claim_fresh");
    assert_eq!(sizes.map(|(_, size)| size).collect::<Vec<_>>(), [2; 4]);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn members_of_a_stalled_batch_time_out_and_cancel_separately() {
    let (store, client) = client();
    // A client that has had a response allows 2 s for a first attempt.
    client.inspect("a").await.unwrap();
    store.faults.next(Op::Claim, InjectedFault::Silent, 2);
    let a = client.lock("a");
    let b = client.lock("b");
    let mut patient = Box::pin(b.acquire());
    assert!((&mut patient).now_or_never().is_none());
    let error = a.acquire_within(ms(1)).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
    assert!((&mut patient).now_or_never().is_none());
    drop(patient);
    paused::settle().await;
    assert_eq!(store.faults.requests(Op::Release), 2, "both claims are withdrawn");
    assert_eq!(store.take_calls(), [("claim_fresh", 2)], "an unanswered claim needs a tombstone");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_task_behind_a_cancelled_first_attempt_gets_the_lock() {
    let (store, client) = client();
    store.faults.next(Op::Claim, InjectedFault::Silent, 1);
    let lock = client.lock("x");
    let mut first = Box::pin(lock.acquire());
    assert!((&mut first).now_or_never().is_none());
    paused::settle().await;
    assert_eq!(store.faults.requests(Op::Claim), 1, "the claim is sent");
    let mut second = pin!(lock.acquire());
    assert!(second.as_mut().now_or_never().is_none());
    drop(first);
    second.await.unwrap().release().await.unwrap();
    assert!(is_free(&client, "x").await);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_claim_is_persisted_before_it_is_repeated() {
    let (store, client) = client();
    store.faults.next(Op::Claim, InjectedFault::ReplyLost, 1);
    client.lock("x").acquire().await.unwrap().release().await.unwrap();
    assert_eq!(store.take_methods(), ["claim_fresh", "persist"]);
    assert!(is_free(&client, "x").await);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_failed_release_is_retried_with_a_tombstone() {
    let (store, client) = client();
    store.faults.next(Op::Release, InjectedFault::ReplyLost, 1);
    client.lock("x").acquire().await.unwrap().release().await.unwrap();
    assert_eq!(store.take_methods(), ["claim_fresh", "release_settled"]);
    assert_eq!(store.faults.requests(Op::Release), 2);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_lease_is_persisted_once_before_its_id_is_used_again() {
    let (store, client) = client();
    let persisted = ["claim_fresh", "persist"];

    let lease = client.lock("ticket").acquire().await.unwrap();
    drop((lease.ticket().await.unwrap(), lease.ticket().await.unwrap()));
    lease.release().await.unwrap();
    assert_eq!(store.take_methods(), persisted);

    let mut lease = client.rwlock("downgrade").write().acquire().await.unwrap();
    lease.downgrade().await.unwrap();
    lease.release().await.unwrap();
    assert_eq!(store.take_methods(), persisted);

    drop(client.lock("transfer").acquire().await.unwrap().hand_over().await.unwrap());
    paused::settle().await;
    assert!(is_free(&client, "transfer").await, "nothing is left");
    assert_eq!(store.take_methods(), persisted);

    client.lock("keep").acquire().await.unwrap().keep();
    client.close().await.unwrap();
    assert_eq!(store.take_methods(), persisted);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn anchored_leases_and_cooldowns_use_the_ordinary_methods() {
    let (store, client) = client();
    client.lock("x").anchored().acquire().await.unwrap().release().await.unwrap();
    assert_eq!(store.take_calls(), []);
    let lease = client.lock("x").acquire().await.unwrap();
    lease.release_with_cooldown(secs(60), "done").await.unwrap();
    assert_eq!(store.take_methods(), ["claim_fresh"]);
}

#[tokio::test]
async fn a_late_renewal_does_not_reach_the_next_lease_in_its_slot() {
    let sim = Sim::new();
    let short = secs(6);
    let client = sim.client();
    let wire = sim.faults(&client);
    let first = client.lock("a").ttl(secs(60)).acquire().await.unwrap();
    wire.next(Op::Renew, InjectedFault::Late(ms(1000)), 1);
    sim.advance(ms(20_100)).await;
    assert_eq!(wire.requests(Op::Renew), 1);
    first.release().await.unwrap();
    let second = client.lock("b").ttl(short).acquire().await.unwrap();
    sim.advance(ms(1500)).await;
    assert!(second.check().is_ok() && second.remaining() < short - ms(1500), "{second:?}");
}

#[tokio::test]
async fn a_lease_that_is_kept_after_a_wait_lasts_for_its_ttl() {
    let sim = Sim::new();
    let ttl = secs(60);
    let client = sim.client();
    let other = sim.host("other");
    let held = other.lock("x").acquire().await.unwrap();
    let lock = client.lock("x").ttl(ttl);
    let mut waiting = pin!(lock.acquire());
    assert!(waiting.as_mut().now_or_never().is_none());
    sim.advance(ms(10)).await;
    held.release().await.unwrap();
    let lease = sim.until(waiting).await.unwrap();
    lease.keep();
    sim.advance(ttl / 2).await;
    assert!(!is_free(&other, "x").await);
}
