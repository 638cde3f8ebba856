//! Any wait, however short, makes one complete attempt.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::common::{ms, wait_until_free};
use leasehold::sim::{FaultStore, InjectedFault, Sim};
use leasehold::{Error, Leasehold, MemoryStore, OnceOutcome, Op};

const ZERO: Duration = Duration::ZERO;

/// A client whose store takes longer to answer than the waits in these tests.
fn slow_client() -> Leasehold {
    let wire = FaultStore::around(Arc::new(MemoryStore::new()));
    wire.delay(ms(20));
    Leasehold::builder().store(Arc::new(wire))
}

#[tokio::test]
async fn a_short_wait_takes_a_free_lock_of_every_kind() {
    for wait in [ZERO, ms(1)] {
        let client = slow_client();
        let locks = [
            client.lock("plain"),
            client.lock("fair").fair(),
            client.rwlock("read").read(),
            client.rwlock("write").write(),
            client.semaphore("permit", 2),
            client.scope("me").lock("scoped"),
        ];
        for lock in locks {
            lock.run_within(wait, async |_| ()).await.unwrap();
        }
        client.lock_all(["a", "b"]).run_within(wait, async |_| ()).await.unwrap();
        client.lock("old").and(client.lock("new")).run_within(wait, async |_| ()).await.unwrap();
        assert!(client.lock("open").fail_open().acquire_within(wait).await.unwrap().lease().is_some());
        let once = client.once("once").run_within(wait, async |_| Ok::<_, ()>(())).await.unwrap();
        assert!(matches!(once, OnceOutcome::Ran(Ok(()))), "{once:?}");
        let mut reader = client.rwlock("upgraded").upgradeable().acquire_within(wait).await.unwrap();
        reader.upgrade_within(wait).await.unwrap();
    }
}

#[test]
fn a_blocking_zero_wait_takes_a_free_lock() {
    let client = leasehold::blocking::Leasehold::from(slow_client());
    client.lock("x").acquire_within(ZERO).unwrap().release().unwrap();
}

#[tokio::test]
async fn a_zero_wait_takes_a_lock_that_this_client_has_just_dropped() {
    let lock = slow_client().lock("x");
    for _ in 0..5 {
        drop(lock.acquire_within(ZERO).await.unwrap());
    }
}

#[tokio::test]
async fn a_zero_wait_on_a_held_lock_leaves_no_queue_entry() {
    let store = Arc::new(MemoryStore::new());
    let holder = Leasehold::builder().store(store.clone());
    let other = Leasehold::builder().store(store);
    let lease = holder.lock("x").acquire().await.unwrap();
    for client in [&holder, &other] {
        let error = client.lock("x").acquire_within(ZERO).await.unwrap_err();
        assert!(matches!(error, Error::TimedOut { waited: ZERO, .. }), "{error}");
    }
    lease.release().await.unwrap();
    wait_until_free(&other, "x").await;
}

#[tokio::test]
async fn the_holder_is_named_at_one_second_round_trip() {
    let sim = Sim::new();
    let holder = sim.host("holder");
    let other = sim.host("other");
    let lease = sim.until(holder.lock("x").acquire()).await.unwrap();
    sim.faults(&other).delay(ms(1000));
    let lock = other.lock("x");
    for error in [sim.until(lock.acquire_within(ZERO)).await, sim.until(lock.attempt()).await] {
        let Err(Error::TimedOut { busy, .. } | Error::Busy(busy)) = error else { panic!("{error:?}") };
        assert_eq!(busy.holder.unwrap().token, lease.token());
    }
}

#[tokio::test]
async fn an_unanswered_attempt_is_a_store_error_and_not_busy() {
    let sim = Sim::new();
    let client = sim.client();
    let mut reader = sim.until(client.rwlock("y").upgradeable().acquire()).await.unwrap();
    sim.faults(&client).always(Op::Claim, InjectedFault::Silent);
    let started = client.clock().now();
    let error = sim.until(client.lock("x").acquire_within(ZERO)).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
    assert!(client.clock().now().since(started) <= ms(2500), "a connected client waits 2 s");
    let error = sim.until(client.lock_all(["a", "b"]).acquire_within(ZERO)).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
    let error = sim.until(reader.upgrade_within(ZERO)).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
}
