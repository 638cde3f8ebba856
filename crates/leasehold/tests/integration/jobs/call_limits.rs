//! The time limit of an idempotent call.

use std::time::Duration;

use futures_util::future::join;
use leasehold::sim::Sim;
use leasehold::{Error, Idempotent, Lease, Leasehold, LostReason};
use tokio::sync::oneshot;

use super::{DAY, MINUTE};
use crate::support::is_free;

const SECOND: Duration = Duration::from_secs(1);

/// Makes a call that does not wait.
async fn retry(client: &Leasehold, value: u32) -> leasehold::Result<u32> {
    let call = client.idempotent("pay").wait(Duration::ZERO);
    call.run(async |_| Ok::<_, ()>(value)).await.map(Result::unwrap)
}

fn limited(sim: &Sim) -> Idempotent {
    sim.client().idempotent("pay").at_most(MINUTE)
}

#[tokio::test]
async fn without_a_limit_the_key_is_held_until_the_work_returns() {
    let sim = Sim::new();
    let work = async |lease: &Lease| {
        sim.advance(DAY / 24).await;
        assert!(matches!(retry(&sim.host("b"), 2).await, Err(Error::Busy(_))));
        lease.check().map(|_| 1)
    };
    assert_eq!(sim.client().idempotent("pay").run(work).await.unwrap(), Ok(1));
}

#[tokio::test]
async fn key_is_free_at_the_limit_and_late_work_stores_its_result() {
    let sim = Sim::new();
    let other = sim.host("b");
    let work = async |lease: &Lease| {
        sim.advance(59 * SECOND).await;
        assert!(lease.check().is_ok() && !is_free(&other, "pay").await);
        sim.advance(SECOND).await;
        assert_eq!(lease.lost().await.reason, LostReason::HeldTooLong);
        assert!(is_free(&other, "pay").await);
        Ok::<_, ()>(1)
    };
    assert_eq!(limited(&sim).run(work).await.unwrap(), Ok(1));
    assert_eq!(retry(&other, 2).await.unwrap(), 1);
}

#[tokio::test]
async fn late_work_leaves_the_result_of_a_finished_retry() {
    for (host, late) in [("a", Ok(1)), ("b", Ok(1)), ("b", Err("declined"))] {
        let sim = Sim::new();
        let work = async |_: &Lease| {
            sim.advance(MINUTE).await;
            assert_eq!(retry(&sim.host(host), 2).await.unwrap(), 2);
            late
        };
        assert_eq!(limited(&sim).run(work).await.unwrap(), late);
        assert_eq!(retry(&sim.client(), 3).await.unwrap(), 2);
    }
}

#[tokio::test]
async fn late_work_leaves_the_lease_of_a_running_retry_and_the_first_success_stays() {
    let cases = [(Ok(1), Ok(2), 1), (Ok(1), Err(()), 1), (Err(()), Ok(2), 2), (Err(()), Err(()), 3)];
    for host in ["a", "b"] {
        for (late, retried, stored) in cases {
            let sim = Sim::new();
            let (note_start, start) = oneshot::channel();
            let (note_retry, retry_start) = oneshot::channel();
            let (note_end, end) = oneshot::channel();
            let first = async {
                let work = async |_: &Lease| {
                    note_start.send(()).unwrap();
                    retry_start.await.unwrap();
                    late
                };
                assert_eq!(limited(&sim).run(work).await.unwrap(), late);
                note_end.send(()).unwrap();
            };
            let second = async {
                start.await.unwrap();
                let work = async |lease: &Lease| {
                    note_retry.send(()).unwrap();
                    end.await.unwrap();
                    assert!(lease.check().is_ok() && !is_free(&sim.host("c"), "pay").await);
                    retried
                };
                let call = sim.host(host).idempotent("pay").wait(DAY);
                assert_eq!(call.run(work).await.unwrap(), retried);
            };
            sim.until(join(first, second)).await;
            assert_eq!(retry(&sim.host("c"), 3).await.unwrap(), stored);
        }
    }
}

#[test]
fn blocking_work_outlasts_its_limit() {
    let client = leasehold::blocking::Leasehold::memory();
    let call = client.idempotent("pay");
    let work = |_: &leasehold::blocking::Lease| {
        // The retry waits for the limit.
        let retry = call.clone();
        let retried = std::thread::spawn(move || retry.run(|_| Ok::<_, ()>(2)).unwrap());
        assert_eq!(retried.join().unwrap(), Ok(2));
        Ok::<_, ()>(1)
    };
    assert_eq!(call.clone().at_most(Duration::from_millis(500)).run(work).unwrap(), Ok(1));
    assert_eq!(call.run(|_| Ok::<_, ()>(3)).unwrap(), Ok(2));
}
