//! How many requests a try, a handoff and the renewal of many leases take.

use std::sync::Arc;

use futures_util::future::join;
use leasehold::sim::Sim;
use leasehold::{Error, Op};

use crate::support::simulated::settle;
use crate::support::spy::Spy;
use crate::support::{ms, paused};

#[tokio::test]
async fn try_at_a_busy_lock_looks_up_the_holder_only_to_return_it() {
    let sim = Sim::new();
    let holder = sim.host("holder");
    let client = sim.host("client");
    let store = sim.faults(&client);
    let _held = holder.lock("x").acquire().await.unwrap();
    let pair = client.lock("x").and(client.lock("y"));
    assert!(client.lock("x").try_acquire().await.unwrap().is_none());
    assert_eq!(store.requests(Op::Claim), 1);
    assert!(pair.try_acquire().await.unwrap().is_none());
    assert_eq!(store.requests(Op::Claim), 2);
    assert!(client.lock_all(["x", "y"]).try_acquire().await.unwrap().is_none());
    assert_eq!(store.requests(Op::Inspect), 0);
    assert!(matches!(pair.attempt().await, Err(Error::Busy(busy)) if busy.holder.is_some()));
    assert_eq!(store.requests(Op::Inspect), 1);
}

#[tokio::test]
async fn woken_waiter_has_its_full_ttl_without_a_renewal() {
    let sim = Sim::new();
    let holder = sim.host("holder");
    let waiter = sim.host("waiter");
    let held = holder.lock("x").acquire().await.unwrap();
    let release = async {
        settle(&sim).await;
        assert!(sim.faults(&waiter).requests(Op::Wait) > 0, "the waiter waits");
        held.release().await.unwrap();
    };
    let (lease, ()) = join(waiter.lock("x").ttl(ms(30_000)).acquire(), release).await;
    let _lease = lease.unwrap();
    assert_eq!(sim.faults(&waiter).requests(Op::Renew), 0);
    assert_eq!(holder.inspect("x").await.unwrap().holders[0].left, ms(30_000));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn wrapper_forwards_the_kind_of_a_claim_after_a_wake_up() {
    let store = Spy::on(Arc::new(paused::store()));
    let holder = paused::builder().store(store.faults.store().clone());
    let waiter = paused::builder().store(store.clone());
    let held = holder.lock("x").acquire().await.unwrap();
    let release = async {
        paused::settle().await;
        assert!(store.faults.requests(Op::Wait) > 0, "the waiter waits");
        held.release().await.unwrap();
    };
    let (lease, ()) = join(waiter.lock("x").ttl(ms(30_000)).acquire(), release).await;
    let _lease = lease.unwrap();
    assert_eq!(store.faults.requests(Op::Renew), 0, "a woken waiter gets the full TTL");
    assert!(holder.inspect("x").await.unwrap().holders[0].left > ms(15_000));
}

#[tokio::test]
async fn leases_within_a_thirtieth_of_their_ttl_share_a_renewal() {
    let sim = Sim::new();
    let client = sim.client();
    let mut leases = Vec::new();
    for number in 0..30 {
        leases.push(client.lock(format!("x:{number}")).ttl(ms(30_000)).acquire().await.unwrap());
        sim.advance(ms(95)).await;
    }
    sim.advance(ms(12_000)).await;
    // Each request has the eleven leases of one second, or the rest.
    assert_eq!(sim.faults(&client).requests(Op::Renew), 3);
    assert!(leases.iter().all(|lease| lease.remaining() > ms(20_000)));
}
