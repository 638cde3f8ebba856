//! Many tasks of one client wait in local queues, and only a few claims in the store.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold::Op;
use leasehold::sim::{InjectedFault, Sim};

use crate::support::ms;
use crate::support::simulated::{queued, timed};

const TASKS: usize = 300;

#[tokio::test]
async fn only_a_few_claims_of_each_kind_wait_in_the_store() {
    let sim = Sim::new();
    let client = sim.client();
    let other = sim.host("other");
    let locks = [
        (client.lock("x"), 1),
        (client.semaphore("x", 5), 5),
        (client.rwlock("x").read(), 16),
        (client.lock("x").fair(), 16),
    ];
    for (lock, limit) in locks {
        let held = other.lock("x").acquire().await.unwrap();
        let tasks = queued(&sim, try_join_all((0..TASKS).map(|_| lock.run(async |_| ())))).await;
        assert_eq!(other.inspect("x").await.unwrap().waiters.len(), limit);
        held.release().await.unwrap();
        sim.until(tasks).await.unwrap();
    }
}

#[tokio::test]
async fn sets_do_not_ask_the_store_for_a_lock_that_the_client_is_waiting_for() {
    let sim = Sim::new();
    let client = sim.client();
    let held = sim.host("other").lock("a").acquire().await.unwrap();
    let locks = client.lock_all(["a", "b"]);
    let tasks = queued(&sim, try_join_all((0..TASKS).map(|_| locks.run(async |_| ())))).await;
    let before = sim.faults(&client).requests(Op::Claim);
    let more = queued(&sim, try_join_all((0..TASKS).map(|_| locks.run(async |_| ())))).await;
    assert_eq!(sim.faults(&client).requests(Op::Claim), before);
    held.release().await.unwrap();
    sim.until(futures_util::future::try_join(tasks, more)).await.unwrap();
}

#[tokio::test]
async fn a_long_queue_for_a_free_lock_does_not_time_out_on_a_slow_link() {
    let sim = Sim::new();
    sim.delay(ms(600));
    for lock in [sim.client().rwlock("x").read(), sim.client().semaphore("y", 1000)] {
        let tasks = try_join_all((0..TASKS).map(|_| lock.acquire_within(Duration::ZERO)));
        let (leases, took) = timed(&sim, tasks).await;
        assert!(leases.unwrap().iter().all(|lease| lease.check().is_ok()));
        assert_eq!(took, ms(600) * 6, "16, 32 and then 64 claims per round trip");
    }
}

#[tokio::test]
async fn a_fair_lock_keeps_the_order_of_sixteen_waiters_of_each_client() {
    let sim = Sim::new();
    let locks = ["a", "b"].map(|host| sim.host(host).lock("x").fair());
    let held = locks[0].acquire().await.unwrap();
    let order = &RefCell::new(Vec::new());
    let mut tasks = Vec::new();
    for number in 0..32 {
        tasks.push(
            queued(&sim, locks[number / 2 % 2].run(async move |_| order.borrow_mut().push(number))).await,
        );
    }
    held.release().await.unwrap();
    sim.until(try_join_all(tasks)).await.unwrap();
    assert_eq!(order.take(), Vec::from_iter(0..32));
}

#[tokio::test]
async fn renewals_overtake_a_backlog_of_claims() {
    let sim = Sim::new();
    let client = sim.client();
    let lease = client.lock("held").ttl(ms(1000)).acquire().await.unwrap();
    sim.faults(&client).always(Op::Claim, InjectedFault::Silent);
    let locks: Vec<_> = (0..3000).map(|number| client.lock(number.to_string())).collect();
    let _tasks = queued(&sim, join_all(locks.iter().map(|lock| lock.try_acquire()))).await;
    sim.advance(ms(3000)).await;
    assert!(sim.faults(&client).requests(Op::Claim) <= 1 + 1024, "the store's backlog must be bounded");
    lease.check().unwrap();
}

#[tokio::test]
async fn stuck_claims_do_not_hold_up_those_that_the_store_would_answer() {
    let sim = Sim::new();
    let client = sim.client();
    sim.faults(&client).next(Op::Claim, InjectedFault::Silent, 1024);
    let locks: Vec<_> = (0..1024).map(|number| client.lock(number.to_string())).collect();
    let _stuck = queued(&sim, join_all(locks.iter().map(|lock| lock.try_acquire()))).await;
    client.inspect("healthy").await.unwrap();
    let (lease, took) = timed(&sim, client.lock("healthy").attempt()).await;
    assert!(lease.is_ok() && took <= ms(500), "{lease:?} after {took:?}");
}

#[tokio::test]
async fn waits_outlast_a_backlog_that_is_longer_than_the_timeout() {
    let sim = Sim::new();
    let client = sim.client();
    sim.faults(&client).always(Op::Claim, InjectedFault::Late(ms(2000)));
    let locks: Vec<_> = (0..2100).map(|number| client.lock(number.to_string())).collect();
    let (leases, took) = timed(&sim, try_join_all(locks.iter().map(|lock| lock.acquire()))).await;
    assert!(took > ms(5000) && leases.unwrap().iter().all(|lease| lease.check().is_ok()));
}
