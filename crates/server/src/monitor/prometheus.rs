//! Renders the metrics. Counters come from the process's recorder, and gauges from the latest sample.

use std::time::Duration;

use leasehold::{Code, ConfigError};
use metrics::{describe_gauge, gauge};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

use super::sample::Sample;
use super::{Latest, Monitor};

const BUCKETS: &[f64] = &[0.001, 0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 3600.0];
/// A histogram keeps each value until the next upkeep.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Exporter(PrometheusHandle);

impl Exporter {
    /// Installs the process's recorder.
    pub(crate) fn install() -> Result<Self, ConfigError> {
        let installed =
            PrometheusBuilder::new().set_buckets(BUCKETS).and_then(PrometheusBuilder::install_recorder);
        installed
            .map(Self)
            .map_err(|error| ConfigError::new(format!("cannot set up metrics: {error}")).code(Code::BUG))
    }

    pub(crate) async fn run_upkeep(&self) {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            self.0.run_upkeep();
        }
    }

    pub(crate) async fn render(&self, monitor: &Monitor) -> String {
        let Latest { sample, failure, updates: _ } = monitor.latest().await;
        // A recorder of their own, so that a job that is gone has no series.
        let gauges = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&gauges, || {
            let is_up = failure.is_none() && monitor.health.failure().is_none();
            set("leasehold_store_up", "whether the latest request to the store succeeded", f64::from(is_up));
            let failing = monitor.health.failing_checks() as f64;
            set("leasehold_doctor_failing", "read-only checks of the store that fail", failing);
            let waiting = monitor.stats.handled.waiting() as f64;
            set("leasehold_waiting_requests", "requests that are waiting in this server", waiting);
            if let Some(offset) = monitor.health.summary().clock_offset_ms {
                set(
                    "leasehold_clock_offset_seconds",
                    "how far the store's clock is ahead of the server's",
                    offset / 1000.0,
                );
            }
            sample.as_deref().into_iter().for_each(set_sampled);
        });
        self.0.render() + &gauges.handle().render()
    }
}

fn set(name: &'static str, help: &'static str, value: f64) {
    describe_gauge!(name, help);
    gauge!(name).set(value);
}

fn set_sampled(sample: &Sample) {
    let seconds = |micros: u64| (micros / 1000) as f64 / 1000.0;
    set("leasehold_sample_timestamp_seconds", "when the store was last sampled", seconds(sample.at));
    set("leasehold_held", "locks that are held, on any host", sample.held as f64);
    set(
        "leasehold_waiting",
        "waiters in the queues of all locks, and behind them in this server",
        sample.waiting as f64,
    );
    set("leasehold_suspect", "locks whose renewal is late", sample.suspect as f64);
    describe_gauge!("leasehold_last_success_timestamp_seconds", "when a job last succeeded, or 0");
    describe_gauge!(
        "leasehold_skips_since_success",
        "runs of a job that were skipped since its last success"
    );
    describe_gauge!("leasehold_overdue", "whether a job's last success is older than its overdue limit");
    for job in &sample.jobs {
        let labels = [("job", job.name.clone())];
        gauge!("leasehold_last_success_timestamp_seconds", &labels)
            .set(job.last_success.map_or(0.0, seconds));
        gauge!("leasehold_skips_since_success", &labels).set(job.skips as f64);
        // A success since the sample is unknown, so only the sample's own time counts.
        gauge!("leasehold_overdue", &labels)
            .set(f64::from(job.overdue_at.is_some_and(|due| due < sample.at)));
    }
}
