//! Any wait, however short, makes one complete attempt.

use std::time::Duration;

use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, JobOutcome, Op};

use crate::support::real_time::wait_until;
use crate::support::simulated::settle;
use crate::support::{is_free, ms};

const ZERO: Duration = Duration::ZERO;

/// Its store takes longer to answer than the waits in these tests.
fn slow_sim() -> Sim {
    let sim = Sim::new();
    sim.delay(ms(20));
    sim
}

#[tokio::test]
async fn a_short_wait_takes_a_free_lock_of_every_kind() {
    for wait in [ZERO, ms(1)] {
        let sim = slow_sim();
        let client = sim.client();
        let locks = [
            client.lock("plain"),
            client.lock("fair").fair(),
            client.rwlock("read").read(),
            client.rwlock("write").write(),
            client.semaphore("permit", 2),
            client.scope("me").lock("scoped"),
        ];
        for lock in locks {
            sim.until(lock.run_within(wait, async |_| ())).await.unwrap();
        }
        sim.until(client.lock_all(["a", "b"]).run_within(wait, async |_| ())).await.unwrap();
        sim.until(client.lock("old").and(client.lock("new")).run_within(wait, async |_| ())).await.unwrap();
        assert!(
            sim.until(client.lock("open").fail_open().acquire_within(wait)).await.unwrap().lease().is_some()
        );
        let job = client.job("job").key("done").wait(wait);
        let outcome = sim.until(job.run(async |_| Ok::<_, ()>(()))).await.unwrap();
        assert!(matches!(outcome, JobOutcome::Ran(Ok(()))), "{outcome:?}");
        let call = client.idempotent("call").wait(wait);
        sim.until(call.run(async |_| Ok::<_, ()>(()))).await.unwrap().unwrap();
        let mut reader =
            sim.until(client.rwlock("upgraded").upgradeable().acquire_within(wait)).await.unwrap();
        sim.until(reader.upgrade_within(wait)).await.unwrap();
    }
}

#[test]
fn a_blocking_zero_wait_takes_a_free_lock() {
    let sim = slow_sim();
    let lock = leasehold::blocking::Leasehold::from(sim.client()).lock("x");
    let acquire = std::thread::spawn(move || lock.acquire_within(ZERO));
    wait_until("the claim is sent", || sim.faults(&sim.client()).requests(Op::Claim) > 0);
    pollster::block_on(sim.advance(ms(20)));
    acquire.join().unwrap().unwrap().check().unwrap();
}

#[tokio::test]
async fn a_zero_wait_takes_a_lock_that_this_client_has_just_dropped() {
    let sim = slow_sim();
    let lock = sim.client().lock("x");
    for _ in 0..5 {
        drop(sim.until(lock.acquire_within(ZERO)).await.unwrap());
    }
}

#[tokio::test]
async fn a_zero_wait_on_a_held_lock_leaves_no_queue_entry() {
    let sim = Sim::new();
    let holder = sim.client();
    let other = sim.host("b");
    let lease = holder.lock("x").acquire().await.unwrap();
    for client in [&holder, &other] {
        let error = sim.until(client.lock("x").acquire_within(ZERO)).await.unwrap_err();
        assert!(matches!(error, Error::TimedOut { waited: ZERO, .. }), "{error}");
    }
    lease.release().await.unwrap();
    settle(&sim).await;
    assert!(is_free(&other, "x").await, "nothing is left");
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
