//! How a run ends whose lease expires during its work.

use std::future::pending;

use leasehold::config::{OnFail, OnceAfter};
use leasehold::{Error, Job, JobOutcome, JobRun, Leasehold, Skip, blocking};

use super::{HOUR, World};

/// A job that is marked at its start, and unmarked if it fails.
fn job(client: &Leasehold) -> Job {
    client.job("report").period("daily").after(OnceAfter::Start).on_fail(OnFail::Release)
}

/// Returns the outcome of the one run, whose record is written in the background.
async fn recorded(world: &World) -> String {
    world.client.clone().close().await.unwrap();
    world.outcomes("report").await.join(", ")
}

async fn is_done(world: &World) -> bool {
    let outcome = job(&world.other_client()).run(async |_| Ok::<(), ()>(())).await.unwrap();
    matches!(outcome, JobOutcome::Skipped(Skip::Done { .. }))
}

#[tokio::test]
async fn work_that_fails_by_itself_is_failed_and_may_run_again() {
    let world = World::new();
    let work = async |_: &JobRun| {
        world.clock.advance(HOUR);
        Err::<(), u8>(1)
    };
    assert!(matches!(job(&world.client).run(work).await, Err(Error::Lost(_))));
    assert_eq!(recorded(&world).await, "failed u8");
    assert!(!is_done(&world).await);
}

#[tokio::test]
async fn work_that_succeeds_too_late_is_lost_and_stays_done() {
    let world = World::new();
    let work = async |_: &JobRun| {
        world.clock.advance(HOUR);
        Ok::<(), ()>(())
    };
    assert!(matches!(job(&world.client).run(work).await, Err(Error::Lost(_))));
    assert_eq!(recorded(&world).await, "lost");
    assert!(is_done(&world).await);
}

#[tokio::test]
async fn work_that_the_loss_cancels_is_lost_and_stays_done() {
    let world = World::new();
    let work = async |_: &JobRun| {
        world.clock.advance(HOUR);
        pending::<Result<(), ()>>().await
    };
    assert!(matches!(job(&world.client).run(work).await, Err(Error::Lost(_))));
    assert_eq!(recorded(&world).await, "lost");
    assert!(is_done(&world).await);
}

#[test]
fn blocking_work_that_stops_at_its_check_is_lost() {
    let world = World::new();
    let outcome = blocking::Job::from(job(&world.client)).run(|run| {
        world.clock.advance(HOUR);
        run.check()
    });
    assert!(matches!(outcome, Err(Error::Lost(_))));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    assert_eq!(runtime.block_on(recorded(&world)), "lost");
}
