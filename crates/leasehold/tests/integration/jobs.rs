//! Jobs and the list of jobs, on a clock that the tests advance. It starts on Thursday, 2026-01-01, at midnight UTC.

mod alerts;
mod blocked;
mod bursts;
mod call_limits;
mod coverage;
pub(crate) mod db;
mod deaths;
mod default_ttl;
mod endings;
mod firings;
mod gaps;
mod hangs;
mod idempotent;
mod lifecycle;
mod lines;
mod list;
mod lost;
mod markers;
mod mixed_fleet;
mod monitoring;
mod no_lease;
mod notifications;
mod one_zone;
mod operators;
mod other_runs;
mod output;
mod owners;
mod partial;
mod periods;
mod retention;
mod runs;
mod schedule;
mod schedulers;
mod search;
mod standby;
mod starts;
mod timeline;
mod trigger;
mod zones;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::job::{Description, Options};
use leasehold::config::{Config, Overrides, Pattern};
use leasehold::history::RecordText;
use leasehold::jobs::list::{self as job_list, JobStatus};
use leasehold::jobs::monitor::JobMonitor;
use leasehold::{
    Clock, Job, JobOutcome, Leasehold, Ledger as _, LockName, Marker, MarkerKind, MemoryStore, RecordId,
    RecordKind, Skip,
};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);

struct World {
    clock: Clock,
    store: Arc<MemoryStore>,
    client: Leasehold,
    config: Config,
}

impl World {
    fn new() -> Self {
        Self::configured("")
    }

    /// Only readers of the list use the configuration.
    fn configured(text: &str) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let config =
            Config::load(Overrides { config: Some(file.path().into()), ..Overrides::default() }).unwrap();
        let clock = Clock::frozen();
        let store = Arc::new(MemoryStore::with_clock(clock.clone()));
        let client = Leasehold::builder().clock(clock.clone()).store(store.clone());
        Self { clock, store, client, config }
    }

    fn other_client(&self) -> Leasehold {
        Leasehold::builder().clock(self.clock.clone()).store(self.store.clone())
    }

    /// Returns a job of the ShedLock provider, which ignores pauses by default.
    fn shedlock_job(&self, name: &str, options: Options) -> Job {
        Description::new(name.to_owned(), Options { is_shedlock: true, ..options }).unwrap().job(&self.client)
    }

    async fn pause(&self, pattern: &str) {
        let by = String::new();
        let text = r#"{"by":"ann@ops","note":"migration"}"#.to_owned();
        let kind = MarkerKind::Pause;
        let name = name(Marker::PAUSES);
        let key = pattern.to_owned();
        self.store
            .mark(&Marker { kind, name, key, by, text, lasting: 10 * DAY, age: Duration::ZERO })
            .await
            .unwrap();
    }

    async fn records(&self, of: &str) -> Vec<RecordText> {
        let records = self.store.records(Some(&name(of)), RecordId(0), 1000).await.unwrap();
        records.iter().map(|(_, record)| RecordText::of(record)).collect()
    }

    /// Returns each record's outcome, with its reason or error.
    async fn outcomes(&self, of: &str) -> Vec<String> {
        let words = |text: RecordText| {
            let outcome = text.outcome.map(|outcome| outcome.to_string());
            [outcome, text.reason.map(|reason| reason.to_string()), text.error]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
        };
        self.records(of).await.into_iter().map(|text| words(text).join(" ")).collect()
    }

    /// Writes a run as fd507719 does, without a change to the list of jobs.
    async fn old_run(&self, of: &str, outcome: &str, overdue: Option<Duration>) {
        let outcome = serde_json::from_value(outcome.into()).unwrap();
        let overdue_ms = overdue.map(leasehold::history::millis);
        let text = RecordText { outcome, overdue_ms, ms: Some(5), ..RecordText::default() };
        self.store.record(&text.record(RecordKind::Run, name(of), "old/1/a".to_owned())).await.unwrap();
    }

    async fn jobs(&self) -> Vec<JobStatus> {
        self.matching(["*"]).await
    }

    /// Reads the list without searching the history.
    async fn listed(&self) -> Vec<JobStatus> {
        self.read(BTreeSet::new()).await
    }

    /// Reads the list and these names.
    async fn read(&self, mut names: BTreeSet<LockName>) -> Vec<JobStatus> {
        let store = self.config.store(None).ok().map(|choice| choice.url);
        names.extend(job_list::names(&self.client, &self.config, store.as_ref()).await.unwrap());
        self.matching(names.iter().map(LockName::as_str)).await
    }

    async fn matching(&self, patterns: impl IntoIterator<Item = &str>) -> Vec<JobStatus> {
        let patterns: Vec<_> = patterns.into_iter().map(|text| Pattern::parse(text).unwrap()).collect();
        let store = self.config.store(None).ok().map(|choice| choice.url);
        let sample = JobMonitor::read_once(&self.client, &self.config, store.as_ref(), &patterns).await;
        sample.unwrap().jobs.to_vec()
    }

    /// Returns a reader with this configuration that repeats its reads, as a server does.
    fn monitor(&self, client: &Leasehold) -> JobMonitor {
        JobMonitor::new(client.clone(), Arc::new(self.config.clone()), None)
    }

    async fn job(&self) -> JobStatus {
        let [job] = self.jobs().await.try_into().unwrap();
        job
    }
}

/// Reads a list that has one job.
async fn only_job(monitor: &mut JobMonitor) -> JobStatus {
    let [job] = monitor.read().await.unwrap().jobs.to_vec().try_into().unwrap();
    job
}

fn name(text: &str) -> LockName {
    LockName::parse(text).unwrap()
}

fn label<T, E>(outcome: &JobOutcome<T, E>) -> &'static str {
    match outcome {
        JobOutcome::Ran(Ok(_)) => "ran",
        JobOutcome::Ran(Err(_)) => "failed",
        JobOutcome::Skipped(Skip::Held(_)) => "held",
        JobOutcome::Skipped(Skip::Cooldown(_)) => "cooldown",
        JobOutcome::Skipped(Skip::Paused { .. }) => "paused",
        JobOutcome::Skipped(Skip::Done { .. }) => "done",
        JobOutcome::Skipped(Skip::GaveUp { .. }) => "gave up",
        _ => unreachable!(),
    }
}

async fn succeed(job: &Job) -> &'static str {
    label(&job.run(async |_| Ok::<(), ()>(())).await.unwrap())
}

async fn fail(job: &Job) -> &'static str {
    label(&job.run(async |_| "secret".parse::<u8>()).await.unwrap())
}
