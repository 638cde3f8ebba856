//! How a run ends, and what it records.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold::bindings::job::Options;
use leasehold::config::{OnFail, OnceAfter};
use leasehold::jobs::replace;
use leasehold::{Error, JobOutcome, LostReason, Skip};

use super::{DAY, HOUR, MINUTE, World, fail, label, succeed};
use crate::support::real_time::wait_until;

const PARSE_ERROR: &str = "failed core::num::error::ParseIntError";

#[tokio::test]
async fn each_run_and_skip_is_recorded() {
    let world = World::new();
    let job = world.client.job("a").period("daily");
    assert_eq!(fail(&job).await, "failed");
    let with_reason = job.run(async |run| {
        run.set_failure_reason("disk full\ndetails");
        assert_eq!(succeed(&world.other_client().job("a")).await, "held");
        world.clock.advance(Duration::from_secs(2));
        Err::<(), ()>(())
    });
    assert_eq!(label(&with_reason.await.unwrap()), "failed");
    assert_eq!((succeed(&job).await, succeed(&job).await), ("ran", "done"));
    assert_eq!(
        world.outcomes("a").await,
        [PARSE_ERROR, "skipped busy", "failed disk full", "ok", "skipped done"]
    );
    let records = world.records("a").await;
    assert_eq!((records[2].ms, records[2].slot.as_deref()), (Some(2000), Some("2026-01-01")));
    assert_eq!(records[1].held_by.as_ref().unwrap().token, records[2].token);
    assert!(job.forget().await.unwrap());
    assert_eq!(succeed(&job).await, "ran");
}

#[tokio::test]
async fn a_panic_and_a_cancellation_are_failed_runs() {
    let world = World::new();
    let job = world.client.job("a").period("daily");
    let panics = job.run(async |_| -> Result<(), ()> { panic!("on purpose") });
    assert!(AssertUnwindSafe(panics).catch_unwind().await.is_err());
    assert_eq!(world.outcomes("a").await, ["failed panic"]);

    let (started, has_started) = tokio::sync::oneshot::channel();
    let hangs = job.run(async |_| {
        started.send(()).unwrap();
        std::future::pending::<Result<(), ()>>().await
    });
    futures_util::future::select(Box::pin(hangs), has_started).await;
    wait_until("the run is recorded", || pollster::block_on(world.outcomes("a")).len() == 2);
    assert_eq!(world.outcomes("a").await[1], "failed cancelled");
    assert_eq!(succeed(&job).await, "ran");
}

#[tokio::test]
async fn at_most_cancels_the_job_and_frees_the_lock() {
    let world = World::new();
    let job = world.client.job("a").period("daily").at_most(Duration::from_secs(5));
    let hangs = job.run(async |_| {
        world.clock.advance(Duration::from_secs(6));
        std::future::pending::<Result<(), ()>>().await
    });
    assert!(matches!(hangs.await, Err(Error::Lost(lost)) if lost.reason == LostReason::HeldTooLong));
    assert_eq!(world.outcomes("a").await, ["at_most"]);
    assert_eq!(succeed(&job).await, "ran");
}

#[tokio::test]
async fn a_replaced_job_reports_that_it_has_stopped() {
    let world = World::new();
    let job = world.client.job("a");
    let other = world.other_client();
    let replaced = job.run(async |run| {
        other.break_lease_with_cooldown("a", run.token(), HOUR, replace::NOTE).await.unwrap();
        world.clock.advance(Duration::from_secs(15));
        std::future::pending::<Result<(), ()>>().await
    });
    assert!(matches!(replaced.await, Err(Error::Lost(_))));
    assert_eq!(world.outcomes("a").await.last().unwrap(), "lost");
    assert_eq!(succeed(&other.job("a")).await, "ran");
}

#[tokio::test]
async fn on_fail_decides_whether_a_failure_keeps_its_cooldown_and_start_marker() {
    let world = World::new();
    let cools = |name| world.client.job(name).at_least(MINUTE);
    let marks = |name| world.client.job(name).period("daily").after(OnceAfter::Start);
    for (job, next) in [
        (cools("a"), "cooldown"),
        (cools("b").on_fail(OnFail::Release), "ran"),
        (marks("c"), "done"),
        (marks("d").on_fail(OnFail::Release), "ran"),
    ] {
        assert_eq!((fail(&job).await, succeed(&job).await), ("failed", next));
    }
    assert_eq!(succeed(&cools("b")).await, "cooldown");
    world.clock.advance(MINUTE);
    assert_eq!(succeed(&cools("b")).await, "ran");
}

#[tokio::test]
async fn a_pause_stops_a_job_and_one_of_shedlock_only_on_request() {
    let world = World::new();
    world.pause("p:*").await;
    let outcome = world.client.job("p:job").at_least(HOUR).run(async |_| Ok::<(), ()>(())).await.unwrap();
    let JobOutcome::Skipped(Skip::Paused { by, note, left, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!((by.as_str(), note.as_deref(), left), ("ann@ops", Some("migration"), 10 * DAY));
    assert!(world.client.inspect("p:job").await.unwrap().closed.is_none(), "a skip has no cooldown");

    let respectful = Options { respect_pauses: Some(true), ..Options::default() };
    assert_eq!(succeed(&world.shedlock_job("p:shedlock", respectful)).await, "paused");
    assert_eq!(succeed(&world.shedlock_job("p:shedlock", Options::default())).await, "ran");
    assert_eq!(world.outcomes("p:shedlock").await, ["skipped paused", "ok"]);
    assert!(world.job().await.ignores_pauses);
}

#[tokio::test]
async fn a_tolerance_counts_an_early_run_for_the_next_period() {
    let world = World::new();
    let strict = world.client.job("a").period("daily");
    let tolerant = world.client.job("b").period("daily").tolerance(MINUTE);
    assert_eq!((succeed(&strict).await, succeed(&tolerant).await), ("ran", "ran"));
    world.clock.advance(DAY - Duration::from_secs(3));
    assert_eq!((succeed(&strict).await, succeed(&tolerant).await), ("done", "ran"));
    world.clock.advance(Duration::from_secs(5));
    assert_eq!(succeed(&tolerant).await, "done", "a host with a correct clock does not repeat it");
}

#[tokio::test]
async fn invalid_options_are_refused_before_the_work() {
    let job = World::new().client.job("a");
    for (job, text) in [
        (job.clone().period("report"), "not a period"),
        (job.clone().period("dayly"), "invalid period \"dayly\""),
        (job.clone().period("daily").tz("Mars/Olympus"), "time zone"),
        (job.clone().period("hourly").tolerance(HOUR), "half the period"),
        (job.key(" "), "empty"),
    ] {
        let error = job.run(async |_| -> Result<(), ()> { unreachable!() }).await.unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
    }
}
