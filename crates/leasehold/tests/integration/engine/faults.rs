//! Engine behaviour when the store fails, hangs or loses responses.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::common::{Fault, FaultyStore, Log, TTL, ms, queued, timed, until, wait_until_free};
use leasehold::sim::{FaultStore, InjectedFault, Sim};
use leasehold::{Clock, Error, Event, LeaseState, Leasehold, LostReason, MemoryStore, Op};
use leasehold_core::{ReleaseMode, SHORT_GRANT, SuspectedLoss};

fn client() -> (Arc<FaultStore>, Arc<Log>, Leasehold) {
    let store = Arc::new(FaultStore::around(Arc::new(MemoryStore::new())));
    let log = Arc::new(Log::default());
    let builder = Leasehold::builder().timeout(TTL).observer(log.clone());
    (store.clone(), log, builder.store(store))
}

#[tokio::test]
async fn lost_reply_is_retried_with_the_same_id() {
    let (store, _, client) = client();
    store.next(Op::Claim, InjectedFault::ReplyLost, 3);
    let lease = client.lock("x").acquire_within(TTL * 20).await.expect("the retry must find its own claim");
    let snapshot = client.inspect("x").await.unwrap();
    assert_eq!(snapshot.holders.len(), 1);
    assert_eq!(snapshot.holders[0].token, Some(lease.token()), "the retry returns the first grant");
    assert!(snapshot.waiters.is_empty());
    store.next(Op::Release, InjectedFault::ReplyLost, 2);
    lease.release().await.expect("the first try succeeded, though its reply was lost");
}

#[tokio::test]
async fn persistent_failure_is_an_error_and_leaves_nothing() {
    let (store, _, client) = client();
    for mishap in [InjectedFault::Refused, InjectedFault::ReplyLost, InjectedFault::Silent] {
        store.always(Op::Claim, mishap);
        let clock = Clock::system();
        let started = clock.now();
        let error = client.lock("x").acquire().await.unwrap_err();
        assert!(matches!(error, Error::Store(_)), "{mishap:?}: {error}");
        assert_eq!(error.outcome_unknown(), mishap != InjectedFault::Refused, "{mishap:?}");
        assert!(clock.now().since(started) >= TTL, "ended too early");
        until("the unacknowledged grant is released", async || {
            client.inspect("x").await.unwrap().holders.is_empty()
        })
        .await;
    }
}

#[tokio::test]
async fn timeout_during_an_outage_is_a_store_error() {
    let (store, _, client) = client();
    store.always(Op::Claim, InjectedFault::Refused);
    let error = client.lock("x").acquire_within(TTL / 3).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
}

#[tokio::test]
async fn timeout_holds_when_the_store_hangs() {
    let (store, _, client) = client();
    let _held = client.lock("x").acquire().await.unwrap();
    store.always(Op::Inspect, InjectedFault::Silent);
    let clock = Clock::system();
    let started = clock.now();
    let error = client.lock("x").acquire_within(ms(100)).await.unwrap_err();
    assert!(matches!(error, Error::TimedOut { .. }), "{error}");
    assert!(clock.now().since(started) < ms(100) + Duration::from_secs(2), "the timeout must hold");
}

#[tokio::test]
async fn reads_are_retried() {
    let (store, _, client) = client();
    let lease = client.lock("x").acquire().await.unwrap();
    store.next(Op::Inspect, InjectedFault::Refused, 3);
    assert_eq!(client.inspect("x").await.unwrap().holders.len(), 1);
    store.next(Op::List, InjectedFault::Refused, 3);
    assert_eq!(client.list("").await.unwrap().len(), 1);
    lease.release().await.unwrap();
    let clock = Clock::system();
    for mishap in [InjectedFault::Refused, InjectedFault::Silent] {
        store.always(Op::Inspect, mishap);
        let started = clock.now();
        let error = client.inspect("x").await.unwrap_err();
        assert!(matches!(error, Error::Store(_)), "{mishap:?}: {error}");
        let took = clock.now().since(started);
        assert!((TTL..TTL * 2).contains(&took), "{mishap:?}: within the timeout, and not before: {took:?}");
    }
}

#[tokio::test]
async fn transient_renewal_failures_keep_the_lease() {
    let (store, log, client) = client();
    let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
    for mishap in [InjectedFault::Refused, InjectedFault::ReplyLost, InjectedFault::Silent] {
        let before = log.count(|event| matches!(event, Event::RenewalFailed { .. }));
        store.next(Op::Renew, mishap, 1);
        until("a renewal fails", async || {
            log.count(|event| matches!(event, Event::RenewalFailed { .. })) > before
        })
        .await;
        let good = log.count(|event| matches!(event, Event::Renewed { .. }));
        until("the next renewal succeeds", async || {
            log.count(|event| matches!(event, Event::Renewed { .. })) > good
        })
        .await;
        assert_eq!(lease.state(), LeaseState::Held, "{mishap:?}");
    }
    assert_eq!(log.count(|event| matches!(event, Event::Lost { .. })), 0);
    lease.release().await.unwrap();
}

/// A grant from the queue lasts only a second or two until it is confirmed, whatever its TTL.
#[tokio::test]
async fn short_grant_survives_an_unanswered_renewal() {
    let sim = Sim::new();
    let client = sim.client();
    let first = sim.host("other").lock("x").acquire().await.unwrap();
    let lock = client.lock("x").ttl(Duration::from_secs(60));
    let waiting = queued(&sim, lock.acquire()).await;
    // The claim after a wake-up would get the full TTL. Its retry gets a short grant.
    sim.faults(&client).next(Op::Claim, InjectedFault::Refused, 1);
    sim.faults(&client).next(Op::Renew, InjectedFault::Silent, 1);
    first.release().await.unwrap();
    let (lease, took) = timed(&sim, waiting).await;
    assert!(took < SHORT_GRANT, "one renewal was not answered, and there was time for another");
    assert_eq!(lease.unwrap().remaining(), lease_end(Duration::from_secs(60)));
}

#[tokio::test]
async fn persistent_renewal_failures_endanger_then_lose() {
    let (store, log, client) = client();
    let clock = Clock::system();
    let asked = clock.now();
    let lease = client.lock("x").ttl(TTL * 4).grace(TTL * 2).acquire().await.unwrap();
    store.always(Op::Renew, InjectedFault::Refused);
    lease.endangered().await;
    assert_eq!(lease.state(), LeaseState::Endangered);
    lease.check().expect("the lease is still held");
    let lost = lease.lost().await;
    assert_eq!(lost.reason, LostReason::Expired);
    assert!(clock.now().since(asked) <= TTL * 10, "reported in time");
    until("observers see the loss", async || log.count(|event| matches!(event, Event::Lost { .. })) > 0)
        .await;
    assert_eq!(log.count(|event| matches!(event, Event::Endangered { .. })), 1, "reported once");
    // The store recovers and would accept a renewal, but the lease is already lost.
    store.heal();
    assert!(lease.check().is_err());
    assert!(lease.ensure(ms(1)).await.is_err());
    assert_eq!(log.count(|event| matches!(event, Event::Lost { .. })), 1, "reported once");
}

#[tokio::test]
async fn replaced_store_endangers_leases_until_renewed() {
    let (store, log, client) = client();
    // Its renewal is not due for ten minutes.
    let ttl = Duration::from_secs(1800);
    let kept = client.lock("kept").ttl(ttl).acquire().await.unwrap();
    let gone = client.lock("gone").ttl(ttl).acquire().await.unwrap();
    store.next(Op::Renew, InjectedFault::Late(ms(100)), 1);
    store.suspect_loss(SuspectedLoss::Replaced);
    tokio::time::timeout(TTL * 20, kept.endangered())
        .await
        .expect("a replaced store must endanger the lease");
    kept.check().expect("the lease is still held");
    until("both leases are renewed", async || {
        kept.state() == LeaseState::Held && gone.state() == LeaseState::Held
    })
    .await;
    assert_eq!(log.count(|event| matches!(event, Event::Endangered { .. })), 2, "each is reported once");

    // A broken connection triggers a renewal but no warning.
    let holder = client.inspect("gone").await.unwrap().holders.remove(0);
    store.store().release(gone.name(), holder.id, ReleaseMode::Open).await.unwrap();
    store.suspect_loss(SuspectedLoss::Cut);
    assert_eq!(gone.lost().await.reason, LostReason::StoreForgot);
    assert_eq!(kept.state(), LeaseState::Held);
    assert_eq!(log.count(|event| matches!(event, Event::Endangered { .. })), 2);
    kept.release().await.unwrap();
}

#[tokio::test]
async fn earlier_renewal_does_not_clear_a_suspected_loss() {
    let (store, _, client) = client();
    let ttl = Duration::from_secs(1800);
    let gone = client.lock("gone").ttl(ttl).acquire().await.unwrap();
    store.next(Op::Renew, InjectedFault::Late(ms(200)), 1);
    let asked = store.asked(Op::Renew);
    let ensuring = async {
        // The full TTL can never remain, so `ensure` renews first and then fails.
        drop(gone.ensure(ttl).await);
    };
    let replacing = async {
        until("a renewal is in flight", async || store.asked(Op::Renew) > asked).await;
        let holder = client.inspect("gone").await.unwrap().holders.remove(0);
        store.store().release(gone.name(), holder.id, ReleaseMode::Open).await.unwrap();
        store.suspect_loss(SuspectedLoss::Replaced);
    };
    tokio::join!(ensuring, replacing);
    let lost =
        tokio::time::timeout(TTL * 20, gone.lost()).await.expect("the lease is renewed again immediately");
    assert_eq!(lost.reason, LostReason::StoreForgot);
}

#[tokio::test]
async fn suspected_losses_do_not_bypass_backoff() {
    let (store, log, client) = client();
    let lease = client.lock("x").ttl(Duration::from_secs(1800)).acquire().await.unwrap();
    store.always(Op::Renew, InjectedFault::Refused);
    store.suspect_loss(SuspectedLoss::Replaced);
    until("a renewal fails", async || log.count(|event| matches!(event, Event::RenewalFailed { .. })) > 0)
        .await;
    assert_eq!(lease.state(), LeaseState::Endangered, "the new store has not confirmed the lease");
    let asked = store.asked(Op::Renew);
    for _ in 0..20 {
        store.suspect_loss(SuspectedLoss::Replaced);
        tokio::time::sleep(ms(2)).await;
    }
    assert!(store.asked(Op::Renew) <= asked + 1, "{} more", store.asked(Op::Renew) - asked);
    drop(lease);
}

#[tokio::test]
async fn late_renewal_does_not_revive_a_lease() {
    let sim = Sim::new();
    let ttl = Duration::from_secs(60);
    let late = ms(200);
    let client = sim.client();
    let lease = sim.until(client.lock("x").ttl(ttl).acquire()).await.unwrap();
    sim.faults(&client).always(Op::Renew, InjectedFault::Refused);
    sim.advance(lease.remaining() - late / 2).await;
    // The store renews the lease in time, but its response arrives after the expiry.
    sim.faults(&client).next(Op::Renew, InjectedFault::Late(late), 1);
    assert!(sim.until(lease.ensure(ttl / 2)).await.is_err());
    sim.advance(ttl / 2).await;
    assert!(lease.check().is_err(), "a late renewal revived a lost lease");
    let holders = sim.until(client.inspect("x")).await.unwrap().holders;
    assert_eq!(holders.len(), 1, "the store must have renewed the lease");
}

#[tokio::test]
async fn validity_counts_from_before_the_request_was_sent() {
    let sim = Sim::new();
    let ttl = Duration::from_secs(20);
    let late = ms(700);
    let client = sim.client();
    let lock = sim.client().lock("x").ttl(ttl);
    sim.faults(&client).next(Op::Claim, InjectedFault::Late(late), 1);
    let lease = sim.until(lock.acquire()).await.unwrap();
    assert_eq!(
        lease.remaining(),
        lease_end(ttl) - late,
        "validity must count from before the claim was sent"
    );
    sim.faults(&client).next(Op::Renew, InjectedFault::Late(late), 1);
    sim.until(lease.ensure(ttl - ms(1000))).await.unwrap();
    assert_eq!(lease.remaining(), lease_end(ttl) - late, "after the renewal");
    lease.release().await.unwrap();
}

#[tokio::test]
async fn late_grant_does_not_block_its_own_try() {
    let sim = Sim::new();
    let ttl = Duration::from_secs(2);
    let client = sim.client();
    // The grant arrives after it has expired for the client, but before it expires in the store.
    let late = ttl - ms(5);
    assert!(late > lease_end(ttl));
    sim.faults(&client).next(Op::Claim, InjectedFault::Late(late), 1);
    let lease = sim.until(client.lock("x").ttl(ttl).try_acquire()).await.unwrap();
    assert!(lease.is_some(), "the lock was free");
}

/// Returns the TTL minus the safety margin of 1% and 2 ms.
fn lease_end(ttl: Duration) -> Duration {
    ttl - ttl / 100 - ms(2)
}

#[tokio::test]
async fn repeated_grant_is_renewed_before_delivery() {
    let sim = Sim::new();
    let ttl = Duration::from_secs(2);
    let client = sim.client();
    sim.faults(&client).next(Op::Claim, InjectedFault::ReplyLost, 4);
    let lease = sim.until(client.lock("x").ttl(ttl).acquire()).await.unwrap();
    assert_eq!(lease.remaining(), lease_end(ttl));
    assert_eq!(client.inspect("x").await.unwrap().holders[0].left, ttl);
}

#[tokio::test]
async fn forgotten_lease_is_lost_at_the_next_renewal() {
    let (store, _, client) = client();
    let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
    let id = store.store().inspect(lease.name()).await.unwrap().holders[0].id;
    store.store().release(lease.name(), id, ReleaseMode::Open).await.unwrap();
    assert_eq!(lease.lost().await.reason, LostReason::StoreForgot);
    assert!(matches!(lease.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn releasing_a_broken_lease_reports_the_loss() {
    let (store, _, client) = client();
    let lease = client.lock("x").ttl(Duration::from_secs(60)).acquire().await.unwrap();
    let id = store.store().inspect(lease.name()).await.unwrap().holders[0].id;
    store.store().release(lease.name(), id, ReleaseMode::Open).await.unwrap();
    assert!(matches!(lease.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn failed_release_continues_in_the_background() {
    let (store, log, client) = client();
    let lease = client.lock("x").ttl(Duration::from_secs(60)).acquire().await.unwrap();
    store.always(Op::Release, InjectedFault::Refused);
    assert!(matches!(lease.release().await, Err(Error::Store(_))));
    assert_eq!(log.count(|event| matches!(event, Event::ReleaseFailed { .. })), 1, "reported once");
    store.heal();
    until("the lease is released", async || client.inspect("x").await.unwrap().holders.is_empty()).await;
}

/// Simulates a store that has lost its replicas and revokes each grant. A retry with the same ID then gets
/// `Spent`, which is a successful response.
#[tokio::test]
async fn repeatedly_revoked_grants_time_out() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().timeout(TTL).store(store.clone());
    store.inject(Op::Claim, Fault::RevokeGrant, u32::MAX);
    let clock = Clock::system();
    let started = clock.now();
    let tried = tokio::time::timeout(TTL * 30, client.lock("x").acquire()).await;
    let error = tried.expect("the acquire must time out").unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
    assert!(clock.now().since(started) >= TTL, "ended too early");
    wait_until_free(&client, "x").await;
}

#[tokio::test]
async fn unclaimed_grant_expires() {
    let (store, _, client) = client();
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    // A fast engine may complete the acquire on the first poll. Retry in that case.
    for try_again in 0..50 {
        let name = format!("x:{try_again}");
        let lock = client.lock(&name).ttl(TTL);
        let mut future = std::pin::pin!(lock.acquire());
        if future.as_mut().poll(&mut context).is_ready() {
            continue;
        }
        // It is granted, but the future is never polled again: it must not stay held.
        let held = async || !store.store().inspect(&name.parse_name()).await.unwrap().holders.is_empty();
        until("the lock is granted", held).await;
        until("the grant expires", async || !held().await).await;
        return;
    }
    panic!("the first poll always completed");
}

trait ParseName {
    fn parse_name(&self) -> leasehold::LockName;
}

impl ParseName for str {
    fn parse_name(&self) -> leasehold::LockName {
        leasehold::LockName::parse(self).unwrap()
    }
}
