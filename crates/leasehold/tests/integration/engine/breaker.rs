//! The circuit breaker of fail-open and fallback locks.

use std::time::Duration;

use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, FallbackLease, Held, Lease, Leasehold, Op};

use crate::support::simulated::{queued, timed};

const TIMEOUT: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(20);

/// Returns whether a fail-open acquire got a lease, and whether it waited.
async fn acquire(sim: &Sim, client: &Leasehold) -> (bool, bool) {
    let (held, took) = timed(sim, client.lock("x").fail_open().acquire()).await;
    (matches!(held.unwrap(), Held::Lease(_)), !took.is_zero())
}

/// Returns a client that is cut off, and whose breaker has just opened.
async fn after_a_failure(sim: &Sim) -> Leasehold {
    let client = sim.host_with("a", |builder| builder.timeout(TIMEOUT).circuit_breaker(INTERVAL));
    assert_eq!(acquire(sim, &client).await, (true, false));
    sim.cut_off(&client);
    assert_eq!(acquire(sim, &client).await, (false, true));
    client
}

#[tokio::test]
async fn without_a_breaker_each_acquire_waits() {
    let sim = Sim::new();
    sim.cut_off(&sim.client());
    for _ in 0..2 {
        assert_eq!(acquire(&sim, &sim.client()).await, (false, true));
    }
}

#[tokio::test]
async fn one_acquire_per_interval_tries_the_store() {
    let sim = Sim::new();
    let client = after_a_failure(&sim).await;
    assert_eq!(acquire(&sim, &client).await, (false, false));
    sim.advance(INTERVAL).await;
    let lock = client.lock("y").fail_open();
    let trial = queued(&sim, lock.acquire()).await;
    assert_eq!(acquire(&sim, &client).await, (false, false), "a trial is in progress");
    assert!(matches!(timed(&sim, trial).await.0, Ok(Held::Open(_))));
    assert_eq!(acquire(&sim, &client).await, (false, false));

    sim.heal(&client).await;
    sim.advance(INTERVAL).await;
    for _ in 0..2 {
        assert!(acquire(&sim, &client).await.0);
    }
}

#[tokio::test]
async fn a_scope_reenters_its_lock_while_the_breaker_is_open() {
    let sim = Sim::new();
    let client = sim.host_with("a", |builder| builder.timeout(TIMEOUT).circuit_breaker(INTERVAL));
    let lock = client.scope("me").lock("held").ttl(INTERVAL);
    let first = timed(&sim, lock.acquire()).await.0.unwrap();
    sim.cut_off(&client);
    assert_eq!(acquire(&sim, &client).await, (false, true));

    let lock = lock.fail_open();
    let again = timed(&sim, lock.acquire()).await.0.unwrap();
    assert_eq!(again.lease().map(Lease::token), Some(first.token()));

    sim.advance(INTERVAL - TIMEOUT).await;
    first.check().unwrap_err();
    let (lost, took) = timed(&sim, lock.acquire()).await;
    assert!(matches!(lost, Ok(Held::Open(_))) && took.is_zero(), "{lost:?} after {took:?}");
}

#[tokio::test]
async fn a_cancelled_trial_is_followed_by_another() {
    let sim = Sim::new();
    let client = after_a_failure(&sim).await;
    sim.advance(INTERVAL).await;
    drop(queued(&sim, client.lock("y").fail_open().acquire()).await);
    assert_eq!(acquire(&sim, &client).await, (false, false));
    sim.advance(TIMEOUT + INTERVAL).await;
    assert_eq!(acquire(&sim, &client).await, (false, true));
}

#[tokio::test]
async fn other_locks_fail_closed_and_their_success_closes_the_breaker() {
    let sim = Sim::new();
    let client = after_a_failure(&sim).await;
    let (refused, took) = timed(&sim, client.lock("y").acquire()).await;
    assert!(matches!(refused, Err(Error::Store(_))) && took >= TIMEOUT, "{refused:?} after {took:?}");
    sim.heal(&client).await;
    let _held = timed(&sim, client.lock("z").acquire()).await.0.unwrap();
    assert!(matches!(client.lock("z").fail_open().attempt().await, Err(Error::Busy(_))));
}

#[tokio::test]
async fn a_fallback_store_is_used_at_once() {
    let sim = Sim::new();
    let lock = after_a_failure(&sim).await.lock("x").or_else(sim.host("b").lock("local"));
    let (lease, took) = timed(&sim, lock.acquire()).await;
    assert!(matches!(lease, Ok(FallbackLease::Second(_))) && took.is_zero(), "{lease:?} after {took:?}");
}

#[tokio::test]
async fn an_open_breaker_hides_no_mistake() {
    let sim = Sim::new();
    let client = after_a_failure(&sim).await;
    assert!(client.lock("").fail_open().acquire().await.is_err());
    assert!(client.lock("x").note("two\nlines").fail_open().acquire().await.is_err());
    timed(&sim, client.clone().close()).await.0.unwrap();
    assert!(matches!(client.lock("x").fail_open().acquire().await, Err(Error::Config(_))));
}

#[tokio::test]
async fn new_names_skip_a_store_that_answers_for_none() {
    let sim = Sim::new();
    let client = after_a_failure(&sim).await;
    let (held, took) = timed(&sim, client.lock("new").fail_open().acquire()).await;
    assert!(matches!(held, Ok(Held::Open(_))) && took.is_zero(), "{held:?} after {took:?}");
}

#[tokio::test]
async fn only_the_failed_name_skips_a_store_that_answers_for_others() {
    let sim = Sim::new();
    let client = sim.host_with("a", |builder| builder.timeout(TIMEOUT).circuit_breaker(INTERVAL));
    let _held = sim.host("b").lock("y").acquire().await.unwrap();
    sim.faults(&client).always(Op::Claim, InjectedFault::Silent);
    sim.faults(&client).always(Op::Release, InjectedFault::Silent);
    assert_eq!(acquire(&sim, &client).await, (false, true));
    sim.faults(&client).next(Op::Claim, InjectedFault::Silent, 0);
    assert_eq!(acquire(&sim, &client).await, (false, false));
    let other = timed(&sim, client.lock("y").fail_open().attempt()).await.0;
    assert!(matches!(other, Err(Error::Busy(_))), "{other:?}");
}
