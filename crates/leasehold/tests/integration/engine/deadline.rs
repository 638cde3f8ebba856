//! The movable deadline of a lease.

use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold::sim::Sim;
use leasehold::{Error, Leasehold, LostReason};

use crate::support::ms;

const DAY: Duration = Duration::from_secs(86_400);

async fn is_free(client: &Leasehold) -> bool {
    let snapshot = client.inspect("x").await.unwrap();
    snapshot.holders.is_empty() && snapshot.closed.is_none()
}

#[tokio::test]
async fn lease_is_renewed_until_its_deadline_and_then_released() {
    for (deadline, ttl) in [(ms(1), ms(30_000)), (ms(100_000), ms(30_000)), (DAY * 21, DAY)] {
        let sim = Sim::new();
        let client = sim.host("a");
        let other = sim.host("b");
        let lease = client.lock("x").ttl(ttl).acquire().await.unwrap();
        lease.set_deadline(Some(deadline)).unwrap();
        sim.advance(deadline - Duration::from_micros(1)).await;
        assert!(lease.check().is_ok() && !is_free(&other).await, "{deadline:?}");
        assert_eq!(lease.remaining(), Duration::from_micros(1));
        sim.advance(Duration::from_micros(1)).await;
        assert!(is_free(&other).await, "{deadline:?}");
        assert_eq!(lease.lost().await.reason, LostReason::HeldTooLong);
        let next = other.lock("x").attempt().await.unwrap();
        assert!(
            matches!(lease.release().await, Err(Error::Lost(lost)) if lost.reason == LostReason::HeldTooLong)
        );
        next.release().await.unwrap();
    }
}

#[tokio::test]
async fn deadline_moves_both_ways_until_it_has_passed() {
    let sim = Sim::new();
    let client = sim.client();
    let lease = client.lock("x").acquire().await.unwrap();
    assert_eq!(lease.deadline(), None);
    for later in [Some(Duration::MAX), None, Some(ms(60_001))] {
        lease.set_deadline(Some(ms(10))).unwrap();
        sim.advance(ms(9)).await;
        lease.set_deadline(later).unwrap();
        sim.advance(ms(60_000)).await;
        lease.check().unwrap();
    }
    assert_eq!(lease.deadline(), Some(ms(1)));
    assert!(matches!(lease.ensure(ms(2)).await, Err(Error::Config(_))));
    lease.set_deadline(Some(DAY)).unwrap();
    lease.set_deadline(Some(ms(5))).unwrap();
    // The holder notices first.
    client.clock().advance(ms(5));
    let moved = lease.set_deadline(Some(DAY));
    assert!(matches!(moved, Err(Error::Lost(lost)) if lost.reason == LostReason::HeldTooLong));
    sim.advance(ms(1)).await;
    assert!(is_free(&client).await);
}

#[tokio::test]
async fn deadline_keeps_at_least_and_covers_a_whole_scope() {
    let sim = Sim::new();
    let client = sim.client();
    let lock = client.scope("me").lock("x").at_least(ms(5000));
    let outer = lock.acquire().await.unwrap();
    let inner = lock.acquire().await.unwrap();
    inner.set_deadline(Some(ms(1000))).unwrap();
    sim.advance(ms(1000)).await;
    assert_eq!(outer.check().unwrap_err().reason, LostReason::HeldTooLong);
    let snapshot = client.inspect("x").await.unwrap();
    assert!(snapshot.holders.is_empty() && snapshot.closed.is_some(), "{snapshot:?}");
    sim.advance(ms(4000)).await;
    assert!(lock.attempt().await.unwrap().token() > outer.token());
}

#[tokio::test]
async fn local_waiters_get_the_lock_and_no_deadline() {
    let sim = Sim::new();
    let lock = sim.client().lock("x");
    let mut lease = lock.acquire().await.unwrap();
    let mut waiters: Vec<_> =
        (0..4).map(|_| lock.clone()).map(|lock| tokio::spawn(async move { lock.acquire().await })).collect();
    for released in [false, true, false, true] {
        sim.advance(ms(1)).await;
        lease.set_deadline(Some(ms(10))).unwrap();
        assert!(lease.lost().now_or_never().is_none());
        let _old = if released { lease.release().await.map(|()| None).unwrap() } else { Some(lease) };
        sim.advance(ms(10)).await;
        let (next, _, rest) = futures_util::future::select_all(waiters).await;
        lease = next.unwrap().unwrap();
        waiters = rest;
        assert_eq!(lease.deadline(), None);
    }
    sim.advance(ms(100_000)).await;
    lease.release().await.unwrap();
}

#[tokio::test]
async fn lease_ends_at_its_deadline_while_the_store_is_unreachable() {
    let sim = Sim::new();
    let client = sim.host("a");
    let other = sim.host("b");
    let lease = client.lock("x").acquire().await.unwrap();
    lease.set_deadline(Some(ms(1000))).unwrap();
    sim.cut_off(&client);
    sim.advance(ms(1000)).await;
    assert_eq!(lease.lost().await.reason, LostReason::HeldTooLong);
    assert!(!is_free(&other).await);
    sim.heal(&client).await;
    sim.advance(ms(3000)).await;
    assert!(is_free(&other).await, "the release is retried");
}
