//! A start stays until its run has a result or an alert. The runs are those of the system's cron, or of an HTTP client.

use std::time::Duration;

use leasehold::config::OnceAfter;
use leasehold::history::Outcome;
use leasehold::jobs::list::{self, JobState};
use leasehold::jobs::{
    Begun, FinishedRun, JobOptions, JobSettings, RunEnd, RunSpec, Runner, Started, WorkResult,
};
use leasehold::{Lease, Ledger as _, Marker, MarkerKind};

use super::no_lease::NoLease;
use super::notifications::Monitor;
use super::timeline::SECOND;
use super::{DAY, MINUTE, World, name};

const ALERT: [&str; 2] = ["failed", "recovered"];
const NOTHING: [&str; 0] = [];

/// How a test's job differs from `--once 1m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Retries,
    Overlap,
    OverlapWithoutHistory,
    OnlyOverdue,
}

struct Run {
    started: Box<Started>,
    runner: Runner,
    lease: Lease,
}

struct Stage {
    world: World,
    kind: Kind,
    monitor: Monitor,
}

impl Stage {
    fn new(kind: Kind) -> Self {
        Self { world: World::new(), kind, monitor: Monitor::new(&[]) }
    }

    /// Starts the run of the next minute.
    async fn start(&self) -> Run {
        let Self { world, kind, .. } = self;
        world.clock.advance(MINUTE);
        let overlaps = matches!(kind, Kind::Overlap | Kind::OverlapWithoutHistory);
        let options = JobOptions {
            once: (*kind != Kind::OnlyOverdue).then(|| "1m".parse().unwrap()),
            once_after: overlaps.then_some(OnceAfter::Start),
            retries: (*kind == Kind::Retries).then_some(1),
            overdue: Some(DAY),
            no_history: Some(*kind == Kind::OverlapWithoutHistory),
            ..JobOptions::default()
        };
        let mut settings = JobSettings::resolve(options, &world.config.lock("a")).unwrap();
        settings.overlaps = overlaps;
        let lock = if overlaps { world.client.semaphore("a", 50) } else { world.client.lock("a") };
        let lease = lock.ttl(DAY).acquire().await.unwrap();
        let spec = RunSpec::new(name("a"), Vec::new(), settings, world.clock.wall_micros());
        let Begun::Started(started, runner) = world.begin_with_token(spec, lease.token()).await else {
            panic!("the run was skipped");
        };
        Run { started, runner, lease }
    }

    /// Ends a run up to its record.
    async fn release(&self, run: Run, work: WorkResult) -> FinishedRun {
        let end = RunEnd::new(work, Duration::ZERO);
        let finished = run.started.finish(&self.world.client, &end, &NoLease(run.runner)).await;
        run.lease.release().await.unwrap();
        finished
    }

    async fn end(&self, run: Run, work: WorkResult) {
        self.world.clock.advance(SECOND);
        self.release(run, work).await.record.write().await.unwrap();
    }

    async fn succeed(&self) {
        self.end(self.start().await, WorkResult::Succeeded).await;
    }

    /// Returns the events of three samples, 6 s apart.
    async fn events(&mut self) -> Vec<String> {
        let mut events = Vec::new();
        for _ in 0..3 {
            self.world.clock.advance(6 * SECOND);
            events.extend(self.monitor.sample(&self.world.client).await);
        }
        events
    }

    async fn vanished(&self) -> usize {
        self.world.records("a").await.iter().filter(|text| text.outcome == Some(Outcome::Vanished)).count()
    }

    async fn markers(&self) -> Vec<Marker> {
        self.world.store.markers(MarkerKind::Job, &name("a")).await.unwrap()
    }
}

/// Its lease ends, and it stores nothing more.
async fn die(run: Run) {
    run.lease.release().await.unwrap();
}

#[tokio::test]
async fn later_successes_do_not_hide_a_death() {
    for kind in [Kind::Plain, Kind::Retries, Kind::OnlyOverdue] {
        let mut stage = Stage::new(kind);
        stage.succeed().await;
        assert_eq!(stage.events().await, NOTHING);
        die(stage.start().await).await;
        for _ in 0..40 {
            stage.succeed().await;
        }
        assert_eq!(stage.events().await, ALERT, "{kind:?}");
        assert_eq!(stage.world.job().await.state(), JobState::Ok, "{kind:?}");
        assert_eq!(stage.events().await, NOTHING, "{kind:?}");
        assert_eq!(stage.vanished().await, 1, "{kind:?}");
    }
}

#[tokio::test]
async fn an_overlapping_run_that_dies_has_failed_while_others_go_on() {
    for (kind, records) in [(Kind::Overlap, 1), (Kind::OverlapWithoutHistory, 0)] {
        for victim in 0..3 {
            let mut stage = Stage::new(kind);
            let mut runs = vec![stage.start().await, stage.start().await, stage.start().await];
            assert_eq!(stage.events().await, NOTHING);
            die(runs.remove(victim)).await;
            stage.succeed().await;
            assert_eq!(stage.events().await, ["failed"], "{kind:?} {victim}");
            for run in runs.into_iter().rev() {
                stage.end(run, WorkResult::Succeeded).await;
            }
            assert_eq!(stage.events().await, ["recovered"], "{kind:?} {victim}");
            assert_eq!(stage.vanished().await, records, "{kind:?} {victim}");
        }
    }
}

#[tokio::test]
async fn many_overlapping_runs_that_end_in_any_order_raise_nothing() {
    let mut stage = Stage::new(Kind::OverlapWithoutHistory);
    let mut runs = Vec::new();
    for _ in 0..30 {
        runs.push(stage.start().await);
    }
    while !runs.is_empty() {
        stage.end(runs.remove(7 % runs.len()), WorkResult::Succeeded).await;
    }
    assert_eq!(stage.events().await, NOTHING);
    stage.succeed().await;
    stage.succeed().await;
    // The definition, the last start, the last success, and the one that this has replaced.
    assert_eq!(stage.markers().await.len(), 4);
}

#[tokio::test]
async fn a_result_that_arrives_after_the_next_run_closes_its_start() {
    for kind in [Kind::Plain, Kind::Retries, Kind::OverlapWithoutHistory] {
        let mut stage = Stage::new(kind);
        let slow = stage.release(stage.start().await, WorkResult::Succeeded).await;
        stage.succeed().await;
        slow.record.write().await.unwrap();
        stage.succeed().await;
        assert_eq!(stage.events().await, NOTHING, "{kind:?}");
    }
}

#[tokio::test]
async fn a_leader_that_steps_down_has_not_vanished() {
    let mut stage = Stage::new(Kind::OverlapWithoutHistory);
    stage.end(stage.start().await, WorkResult::Resigned).await;
    stage.succeed().await;
    assert_eq!(stage.events().await, NOTHING);
}

#[tokio::test]
async fn a_death_that_is_found_late_does_not_replace_a_newer_failure() {
    let mut stage = Stage::new(Kind::Plain);
    die(stage.start().await).await;
    stage.end(stage.start().await, WorkResult::Failed).await;
    assert_eq!(stage.events().await, ["failed"]);
    assert_eq!(stage.world.job().await.last_failure.clone().unwrap().reason.as_deref(), Some("failed"));
    stage.succeed().await;
    assert_eq!(stage.events().await, ["recovered"]);
    assert_eq!(stage.vanished().await, 1);
}

#[tokio::test]
async fn without_a_monitor_every_death_is_in_the_history_and_few_starts_stay() {
    for kind in [Kind::Plain, Kind::Overlap] {
        let stage = Stage::new(kind);
        let mut sizes = Vec::new();
        for _ in 0..60 {
            die(stage.start().await).await;
            let markers = stage.markers().await;
            let starts = markers.iter().filter(|marker| marker.text.contains(r#""fact":"started""#));
            assert!(starts.count() <= 18, "{kind:?}");
            sizes.push(markers.len());
        }
        assert_eq!(sizes[20..40].iter().max(), sizes[40..].iter().max(), "{kind:?}");
        stage.succeed().await;
        stage.world.clock.advance(10 * SECOND);
        let name = name("a");
        let unrecorded =
            stage.world.while_time_passes(list::unrecorded_runs(&stage.world.client, &name, &[])).await;
        assert_eq!(stage.vanished().await + unrecorded.unwrap().len(), 60, "{kind:?}");
    }
}

#[tokio::test]
async fn a_start_whose_result_only_the_history_has_is_closed_for_good() {
    let mut stage = Stage::new(Kind::Overlap);
    let first = stage.start().await;
    stage.succeed().await;
    stage.end(first, WorkResult::Succeeded).await;
    // Version 0.1.6 does not repeat the tokens of the results that it replaces.
    for marker in stage.markers().await.into_iter().rev() {
        let mut text: serde_json::Value = serde_json::from_str(&marker.text).unwrap();
        if text["fact"] == "succeeded" {
            stage.world.store.unmark(marker.kind, &marker.name, &marker.key).await.unwrap();
            text.as_object_mut().unwrap().remove("ended");
            if text.get("replaces").is_some() {
                stage.world.store.mark(&Marker { text: text.to_string(), ..marker }).await.unwrap();
            }
        }
    }
    assert_eq!(stage.events().await, NOTHING);
    for _ in 0..40 {
        stage.succeed().await;
    }
    assert_eq!(stage.events().await, NOTHING);
}
