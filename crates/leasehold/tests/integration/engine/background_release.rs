//! A release that does not wait for the store.

use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, LostReason, Op};

use crate::support::ms;

#[tokio::test]
async fn returns_without_the_store_and_arrives_later() {
    let sim = Sim::new();
    let client = sim.client();
    let other = sim.host("b");
    let lease = client.lock("a").release_in_background().acquire().await.unwrap();
    let set = client.lock_all(["b", "c"]).release_in_background().acquire().await.unwrap();
    let awaited = client.lock("d").acquire().await.unwrap();
    sim.cut_off(&client);
    assert!(matches!(lease.release().now_or_never(), Some(Ok(()))));
    assert!(matches!(set.release().now_or_never(), Some(Ok(()))));
    assert!(awaited.release().now_or_never().is_none());
    sim.advance(Duration::from_secs(7)).await;
    assert!(other.lock("a").try_acquire().await.unwrap().is_none());
    sim.heal(&client).await;
    sim.advance(Duration::from_secs(3)).await;
    assert!(other.lock_all(["a", "b", "c", "d"]).try_acquire().await.unwrap().is_some());
}

#[tokio::test]
async fn run_takes_one_round_trip_and_its_client_can_try_again_at_once() {
    let sim = Sim::new();
    let lock = sim.client().lock("a").release_in_background();
    let start = sim.clock().now();
    sim.delay(ms(10));
    sim.until(lock.run(async |_| ())).await.unwrap();
    assert_eq!(sim.clock().now().since(start), ms(10));
    for _ in 0..5 {
        sim.until(lock.attempt()).await.unwrap().release().await.unwrap();
    }
}

#[tokio::test]
async fn still_reports_a_known_loss_and_starts_its_cooldown() {
    let sim = Sim::new();
    let lock = sim.client().lock("a").release_in_background();
    let lease = lock.acquire().await.unwrap();
    sim.expire(&lease).await;
    assert!(matches!(lease.release().await, Err(Error::Lost(lost)) if lost.reason == LostReason::Expired));
    sim.until(lock.at_least(Duration::from_secs(60)).run(async |_| ())).await.unwrap();
    sim.advance(Duration::from_secs(1)).await;
    let snapshot = sim.client().inspect("a").await.unwrap();
    assert!(snapshot.holders.is_empty() && snapshot.closed.is_some(), "{snapshot:?}");
}

#[tokio::test]
async fn try_of_any_kind_waits_for_its_own_clients_release() {
    let sim = Sim::new();
    let client = sim.client();
    // The retry of each release is later than the next claim would be.
    let refuse_release = || sim.faults(&client).next(Op::Release, InjectedFault::Refused, 1);
    for lock in [client.lock("a"), client.semaphore("b", 1), client.rwlock("c").write()] {
        let lock = lock.release_in_background();
        let mut lease = lock.acquire().await.unwrap();
        for is_try in [true, false] {
            refuse_release();
            lease.release().await.unwrap();
            let next = async { if is_try { lock.attempt().await } else { lock.acquire_within(ms(1)).await } };
            lease = sim.until(next).await.unwrap();
        }
        lease.keep();
    }
    let locks = client.lock_all(["d", "e"]).release_in_background();
    let set = locks.acquire().await.unwrap();
    refuse_release();
    set.release().await.unwrap();
    drop(sim.until(locks.attempt()).await.unwrap());
}
