//! When an acquire gives up: deadlines, outages, and jobs behind dead waiters.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, JobOutcome, Op, Skip};

use crate::support::ms;
use crate::support::simulated::{queued, timed};

const WAIT: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test]
async fn only_a_timed_wait_without_a_timeout_or_a_fallback_outlasts_an_outage() {
    for fault in [InjectedFault::Refused, InjectedFault::Silent] {
        let sim = Sim::new();
        let client = sim.client();
        let strict = sim.host_with("strict", |builder| builder.timeout(TIMEOUT));
        let held = sim.host("other").lock("x").acquire().await.unwrap();
        let lock = client.lock("x");
        let all = client.lock_all(["a", "x"]);
        let read = client.rwlock("x").read();
        let open = client.lock("x").fail_open();
        let strict_lock = strict.lock("x");
        let waits = join_all([
            lock.run_within(WAIT, async |_| true).boxed_local(),
            lock.run(async |_| true).boxed_local(),
            open.run_within(WAIT, async |held| held.lease().is_some()).boxed_local(),
            strict_lock.run_within(WAIT, async |_| true).boxed_local(),
            lock.run_within(WAIT, async |_| true).boxed_local(),
            all.run_within(WAIT, async |_| true).boxed_local(),
            read.run_within(WAIT, async |_| true).boxed_local(),
        ]);
        let waits = queued(&sim, waits).await;
        let wires = [sim.faults(&client), sim.faults(&strict)];
        wires.iter().for_each(|wire| wire.always(Op::Claim, fault));
        let recovery = async {
            sim.sleep(ms(12_000)).await;
            wires.iter().for_each(|wire| wire.heal());
            held.release().await.unwrap();
        };
        let (results, ()) = sim.until(join(waits, recovery)).await;
        let results: Vec<_> = results.into_iter().map(Result::ok).collect();
        assert_eq!(
            results,
            [Some(true), None, Some(false), None, Some(true), Some(true), Some(true)],
            "{fault:?}"
        );
    }
}

#[tokio::test]
async fn a_timed_wait_makes_a_last_attempt() {
    let sim = Sim::new();
    let client = sim.client();
    let held = sim.host("other").lock("x").acquire().await.unwrap();
    // No notification arrives, as when another library deletes its key.
    sim.faults(&client).always(Op::Wait, InjectedFault::Silent);
    let release = sim.sleep(ms(150)).then(|()| held.release());
    let (lease, released) = sim.until(join(client.lock("x").acquire_within(ms(500)), release)).await;
    released.and(lease).unwrap().check().unwrap();
}

#[tokio::test]
async fn each_call_to_a_store_that_is_down_takes_one_timeout() {
    for fault in [InjectedFault::Refused, InjectedFault::Silent] {
        let sim = Sim::new();
        let client = sim.client();
        let lease = client.lock("held").acquire().await.unwrap();
        let mut reader = client.rwlock("read").upgradeable().acquire().await.unwrap();
        sim.faults(&client).always(Op::Claim, fault);
        sim.faults(&client).always(Op::Release, fault);
        let lock = client.lock("x");
        let open = client.lock("y").fail_open();
        let all = client.lock_all(["a", "b"]);
        let calls = [
            lease.release().map(|result| result.is_err()).boxed_local(),
            lock.try_acquire().map(|result| result.is_err()).boxed_local(),
            lock.acquire_within(WAIT).map(|result| result.is_err()).boxed_local(),
            open.acquire().map(|held| held.unwrap().lease().is_none()).boxed_local(),
            all.attempt().map(|result| result.is_err()).boxed_local(),
            reader.try_upgrade().map(|result| result.is_err()).boxed_local(),
        ];
        for (index, call) in calls.into_iter().enumerate() {
            assert_eq!(timed(&sim, call).await, (true, TIMEOUT), "call {index}, {fault:?}");
        }
    }
}

#[tokio::test]
async fn a_dead_waiter_refuses_a_try_but_does_not_skip_a_job() {
    let sim = Sim::new();
    let client = sim.client();
    let dead = sim.host("dead");
    let held = client.lock("x").acquire().await.unwrap();
    let lock = dead.lock("x").fair();
    let job = async || timed(&sim, client.job("x").key("done").run(async |_| Ok::<_, ()>(()))).await;
    assert!(matches!(job().await, (Ok(JobOutcome::Skipped(Skip::Held(_))), Duration::ZERO)));
    let _waiting = queued(&sim, lock.acquire()).await;
    sim.cut_off(&dead);
    held.release().await.unwrap();
    assert!(matches!(client.lock("x").attempt().await, Err(Error::Busy(_))));
    assert!(matches!(job().await, (Ok(JobOutcome::Ran(Ok(()))), _)));
}

#[tokio::test]
async fn invalid_options_fail_only_their_own_waiter() {
    let sim = Sim::new();
    let lock = sim.client().lock("x");
    let held = lock.acquire().await.unwrap();
    let invalid = lock.clone().ttl(Duration::ZERO);
    let waits = queued(&sim, join(invalid.acquire(), lock.acquire())).await;
    held.release().await.unwrap();
    let results = sim.until(waits).await;
    assert!(matches!(results, (Err(Error::Unsupported(_)), Ok(_))), "{results:?}");
}

#[tokio::test]
async fn a_caller_that_arrives_after_an_outage_does_not_fail_open() {
    let sim = Sim::new();
    let client = sim.client();
    let held = sim.host("other").lock("x").acquire().await.unwrap();
    let lock = client.lock("x");
    let ahead = queued(&sim, lock.run_within(WAIT, async |_| ())).await;
    sim.faults(&client).always(Op::Claim, InjectedFault::Refused);
    let newcomer = async {
        sim.sleep(TIMEOUT * 2).await;
        sim.faults(&client).heal();
        held.release().await?;
        lock.clone().fail_open().run(async |held| held.lease().is_some()).await
    };
    assert!(matches!(sim.until(join(ahead, newcomer)).await, (Ok(()), Ok(true))));
}

#[tokio::test]
async fn the_upgrade_of_a_lease_from_a_try_keeps_new_readers_out() {
    let sim = Sim::new();
    let lock = sim.client().rwlock("x");
    let _reader = lock.read().attempt().await.unwrap();
    let mut lease = lock.upgradeable().attempt().await.unwrap();
    let _upgrade = queued(&sim, lease.upgrade()).await;
    assert!(lock.read().try_acquire().await.unwrap().is_none());
}
