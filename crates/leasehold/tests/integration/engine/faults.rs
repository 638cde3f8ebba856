//! Engine behaviour when the store fails, hangs or loses responses.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use futures_util::future::join;
use leasehold::config::{DEFAULT_TIMEOUT, DEFAULT_TTL};
use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, Event, LeaseState, LostReason, MemoryStore, Op, Store, StoreError, StoreErrorKind};
use leasehold_core::store_support::claim_each;
use leasehold_core::{
    Claim, ClaimKind, ClaimStatus, OnResult, ReleaseMode, SHORT_GRANT, State, SuspectedLoss,
};

use crate::support::log::logged_client;
use crate::support::simulated::{queued, settle, timed, within};
use crate::support::{FAILURES, display_inner, is_free, ms, paused, secs};

#[tokio::test]
async fn lost_reply_is_retried_with_the_same_id() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    store.next(Op::Claim, InjectedFault::ReplyLost, 3);
    let lease = sim
        .until(client.lock("x").acquire_within(DEFAULT_TTL / 2))
        .await
        .expect("the retry must find its own claim");
    let snapshot = client.inspect("x").await.unwrap();
    assert_eq!(snapshot.holders.len(), 1);
    assert_eq!(snapshot.holders[0].token, Some(lease.token()), "the retry returns the first grant");
    assert!(snapshot.waiters.is_empty());
    store.next(Op::Release, InjectedFault::ReplyLost, 2);
    sim.until(lease.release()).await.expect("the first try succeeded, though its reply was lost");
}

#[tokio::test]
async fn persistent_failure_is_an_error_and_leaves_nothing() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    for fault in FAILURES {
        store.always(Op::Claim, fault);
        let (result, took) = timed(&sim, client.lock("x").acquire()).await;
        let error = result.unwrap_err();
        assert!(matches!(error, Error::Store(_)), "{fault:?}: {error}");
        assert_eq!(error.outcome_unknown(), fault != InjectedFault::Refused, "{fault:?}");
        assert!(took >= DEFAULT_TIMEOUT, "ended too early");
        settle(&sim).await;
        assert!(
            client.inspect("x").await.unwrap().holders.is_empty(),
            "the unacknowledged grant is released"
        );
    }
}

#[tokio::test]
async fn timeout_during_an_outage_is_a_store_error() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    store.always(Op::Claim, InjectedFault::Refused);
    let error = sim.until(client.lock("x").acquire_within(DEFAULT_TIMEOUT / 3)).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
}

#[tokio::test]
async fn timeout_holds_when_the_store_hangs() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let _held = client.lock("x").acquire().await.unwrap();
    store.always(Op::Inspect, InjectedFault::Silent);
    let (result, took) = timed(&sim, client.lock("x").acquire_within(ms(100))).await;
    let error = result.unwrap_err();
    assert!(matches!(error, Error::TimedOut { .. }), "{error}");
    assert!(took <= ms(100) + secs(2), "the timeout must hold: {took:?}");
}

#[tokio::test]
async fn reads_are_retried() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let lease = client.lock("x").acquire().await.unwrap();
    store.next(Op::Inspect, InjectedFault::Refused, 3);
    assert_eq!(sim.until(client.inspect("x")).await.unwrap().holders.len(), 1);
    store.next(Op::List, InjectedFault::Refused, 3);
    assert_eq!(sim.until(client.list("")).await.unwrap().len(), 1);
    lease.release().await.unwrap();
    for fault in [InjectedFault::Refused, InjectedFault::Silent] {
        store.always(Op::Inspect, fault);
        let (result, took) = timed(&sim, client.inspect("x")).await;
        let error = result.unwrap_err();
        assert!(matches!(error, Error::Store(_)), "{fault:?}: {error}");
        assert!(
            (DEFAULT_TIMEOUT..DEFAULT_TIMEOUT * 2).contains(&took),
            "{fault:?}: within the timeout, and not before: {took:?}"
        );
    }
}

#[tokio::test]
async fn transient_renewal_failures_keep_the_lease() {
    let sim = Sim::new();
    let (client, log) = logged_client(&sim);
    let store = sim.faults(&client);
    let lease = client.lock("x").acquire().await.unwrap();
    for fault in FAILURES {
        let before = log.count(|event| matches!(event, Event::RenewalFailed { .. }));
        store.next(Op::Renew, fault, 1);
        sim.advance(DEFAULT_TTL).await;
        assert_eq!(log.count(|event| matches!(event, Event::RenewalFailed { .. })), before + 1, "{fault:?}");
        assert_eq!(lease.state(), LeaseState::Held, "{fault:?}");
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
    let lock = client.lock("x").ttl(secs(60));
    let waiting = queued(&sim, lock.acquire()).await;
    // The claim after a wake-up would get the full TTL. Its retry gets a short grant.
    sim.faults(&client).next(Op::Claim, InjectedFault::Refused, 1);
    sim.faults(&client).next(Op::Renew, InjectedFault::Silent, 1);
    first.release().await.unwrap();
    let (lease, took) = timed(&sim, waiting).await;
    assert!(took < SHORT_GRANT, "one renewal was not answered, and there was time for another");
    assert_eq!(lease.unwrap().remaining(), lease_end(secs(60)));
}

#[tokio::test]
async fn persistent_renewal_failures_endanger_then_lose() {
    let sim = Sim::new();
    let (client, log) = logged_client(&sim);
    let store = sim.faults(&client);
    let asked = sim.clock().now();
    let lease = client.lock("x").acquire().await.unwrap();
    store.always(Op::Renew, InjectedFault::Refused);
    sim.until(lease.endangered()).await;
    assert_eq!(lease.state(), LeaseState::Endangered);
    lease.check().expect("the lease is still held");
    let lost = sim.until(lease.lost()).await;
    assert_eq!(lost.reason, LostReason::Expired);
    assert_eq!(sim.clock().now().since(asked), lease_end(DEFAULT_TTL), "reported in time");
    settle(&sim).await;
    assert!(log.count(|event| matches!(event, Event::Lost { .. })) > 0, "observers see the loss");
    assert_eq!(log.count(|event| matches!(event, Event::Endangered { .. })), 1, "reported once");
    // The store recovers and would accept a renewal, but the lease is already lost.
    store.heal();
    assert!(lease.check().is_err());
    assert!(lease.ensure(ms(1)).await.is_err());
    assert_eq!(log.count(|event| matches!(event, Event::Lost { .. })), 1, "reported once");
}

#[tokio::test]
async fn replaced_store_endangers_leases_until_renewed() {
    let sim = Sim::new();
    let (client, log) = logged_client(&sim);
    let store = sim.faults(&client);
    // Its renewal is not due for ten minutes.
    let ttl = secs(1800);
    let kept = client.lock("kept").ttl(ttl).acquire().await.unwrap();
    let gone = client.lock("gone").ttl(ttl).acquire().await.unwrap();
    store.next(Op::Renew, InjectedFault::Late(ms(100)), 1);
    store.suspect_loss(SuspectedLoss::Replaced);
    within(&sim, ms(50), kept.endangered()).await.expect("a replaced store must endanger the lease");
    kept.check().expect("the lease is still held");
    sim.advance(secs(1)).await;
    assert!(kept.state() == LeaseState::Held && gone.state() == LeaseState::Held, "both leases are renewed");
    assert_eq!(log.count(|event| matches!(event, Event::Endangered { .. })), 2, "each is reported once");

    // A broken connection triggers a renewal but no warning.
    let holder = client.inspect("gone").await.unwrap().holders.remove(0);
    store.store().release(gone.name(), holder.id, ReleaseMode::Open).await.unwrap();
    store.suspect_loss(SuspectedLoss::Cut);
    assert_eq!(within(&sim, secs(10), gone.lost()).await.unwrap().reason, LostReason::StoreForgot);
    assert_eq!(kept.state(), LeaseState::Held);
    assert_eq!(log.count(|event| matches!(event, Event::Endangered { .. })), 2);
    kept.release().await.unwrap();
}

#[tokio::test]
async fn earlier_renewal_does_not_clear_a_suspected_loss() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let ttl = secs(1800);
    let gone = client.lock("gone").ttl(ttl).acquire().await.unwrap();
    store.next(Op::Renew, InjectedFault::Late(ms(200)), 1);
    let asked = store.requests(Op::Renew);
    let ensuring = async {
        // The full TTL can never remain, so `ensure` renews first and then fails.
        drop(gone.ensure(ttl).await);
    };
    let replacing = async {
        sim.sleep(ms(100)).await;
        assert!(store.requests(Op::Renew) > asked, "a renewal is in flight");
        let holder = client.inspect("gone").await.unwrap().holders.remove(0);
        store.store().release(gone.name(), holder.id, ReleaseMode::Open).await.unwrap();
        store.suspect_loss(SuspectedLoss::Replaced);
    };
    sim.until(join(ensuring, replacing)).await;
    let lost = within(&sim, secs(1), gone.lost()).await.expect("the lease is renewed again immediately");
    assert_eq!(lost.reason, LostReason::StoreForgot);
}

#[tokio::test]
async fn suspected_losses_do_not_bypass_backoff() {
    let sim = Sim::new();
    let (client, log) = logged_client(&sim);
    let store = sim.faults(&client);
    let lease = client.lock("x").ttl(secs(1800)).acquire().await.unwrap();
    store.always(Op::Renew, InjectedFault::Refused);
    store.suspect_loss(SuspectedLoss::Replaced);
    settle(&sim).await;
    assert!(log.count(|event| matches!(event, Event::RenewalFailed { .. })) > 0, "a renewal fails");
    assert_eq!(lease.state(), LeaseState::Endangered, "the new store has not confirmed the lease");
    let asked = store.requests(Op::Renew);
    for _ in 0..20 {
        store.suspect_loss(SuspectedLoss::Replaced);
        sim.advance(ms(2)).await;
    }
    assert!(store.requests(Op::Renew) <= asked + 1, "{} more", store.requests(Op::Renew) - asked);
    drop(lease);
}

#[tokio::test]
async fn late_renewal_does_not_revive_a_lease() {
    let sim = Sim::new();
    let ttl = secs(60);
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
    let ttl = secs(20);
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
    let ttl = secs(2);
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
    let ttl = secs(2);
    let client = sim.client();
    sim.faults(&client).next(Op::Claim, InjectedFault::ReplyLost, 4);
    let lease = sim.until(client.lock("x").ttl(ttl).acquire()).await.unwrap();
    assert_eq!(lease.remaining(), lease_end(ttl));
    assert_eq!(client.inspect("x").await.unwrap().holders[0].left, ttl);
}

#[tokio::test]
async fn forgotten_lease_is_lost_at_the_next_renewal() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let lease = client.lock("x").acquire().await.unwrap();
    let id = store.store().inspect(lease.name()).await.unwrap().holders[0].id;
    store.store().release(lease.name(), id, ReleaseMode::Open).await.unwrap();
    assert_eq!(sim.until(lease.lost()).await.reason, LostReason::StoreForgot);
    assert!(matches!(lease.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn releasing_a_broken_lease_reports_the_loss() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let lease = client.lock("x").ttl(secs(60)).acquire().await.unwrap();
    let id = store.store().inspect(lease.name()).await.unwrap().holders[0].id;
    store.store().release(lease.name(), id, ReleaseMode::Open).await.unwrap();
    assert!(matches!(lease.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn failed_release_continues_in_the_background() {
    let sim = Sim::new();
    let (client, log) = logged_client(&sim);
    let store = sim.faults(&client);
    let lease = client.lock("x").ttl(secs(60)).acquire().await.unwrap();
    store.always(Op::Release, InjectedFault::Refused);
    assert!(matches!(sim.until(lease.release()).await, Err(Error::Store(_))));
    assert_eq!(log.count(|event| matches!(event, Event::ReleaseFailed { .. })), 1, "reported once");
    store.heal();
    sim.advance(secs(5)).await;
    assert!(client.inspect("x").await.unwrap().holders.is_empty(), "the lease is released");
}

/// A store that has lost its replicas and revokes each grant. A retry with the same ID then gets `Spent`, which is a
/// successful response.
#[derive(Debug)]
struct Revoking(MemoryStore);

display_inner!(Revoking);

#[async_trait]
impl leasehold_core::wrapper::Wrapper for Revoking {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> leasehold::Result<ClaimStatus> {
        let status = self.0.claim(claim, kind).await?;
        if status.state == State::Spent {
            return Ok(status);
        }
        self.0.release(&claim.name, claim.id, ReleaseMode::Open).await?;
        Err(StoreError::new(StoreErrorKind::Unavailable, Op::Claim, self).into())
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        claim_each(self, claims, on_result).await;
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn repeatedly_revoked_grants_time_out() {
    let client = paused::builder().store(Arc::new(Revoking(paused::store())));
    let started = client.clock().now();
    let tried = tokio::time::timeout(DEFAULT_TIMEOUT * 30, client.lock("x").acquire()).await;
    let error = tried.expect("the acquire must time out").unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
    assert!(client.clock().now().since(started) >= DEFAULT_TIMEOUT, "ended too early");
    paused::settle().await;
    assert!(is_free(&client, "x").await, "nothing is left");
}

#[tokio::test]
async fn unclaimed_grant_expires() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    // Keeps the first poll from completing the acquire.
    store.next(Op::Claim, InjectedFault::Late(ms(1)), 1);
    let lock = client.lock("x");
    let mut acquire = std::pin::pin!(lock.acquire());
    assert!(acquire.as_mut().now_or_never().is_none());
    sim.advance(ms(1)).await;
    assert!(!is_free(&client, "x").await, "the lock is granted");
    // The future is never polled again.
    sim.advance(DEFAULT_TTL).await;
    assert!(is_free(&client, "x").await, "the grant expires");
}
