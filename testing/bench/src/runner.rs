//! Runs benchmark subjects in turn against one server, each in its own processes.

use std::net::SocketAddr;

use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::{query, url};

use crate::metrics::Metrics;
use crate::process::SubjectProcess;
use crate::protocol::{RoundRequest, RoundResult};
use crate::subjects::Subject;
use crate::usage::Usage;

/// Starts each subject's processes on first use, and keeps them for later workloads.
#[derive(Debug)]
pub(crate) struct Runner<'a> {
    url: String,
    /// Processes per subject.
    processes: usize,
    running: Vec<(Subject, Vec<SubjectProcess>)>,
    /// The server, if it is Redis. No statistics are read from other servers.
    redis: Option<&'a Server>,
}

/// The measurement budget.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Rounds per subject, interleaved with the other subjects.
    pub(crate) rounds: usize,
    /// Length of a round, in milliseconds.
    pub(crate) millis: u64,
    /// Number of interleaved slices per round. A shared machine's speed changes from second to second.
    pub(crate) slices: usize,
    /// Length of the round before the first, in milliseconds.
    pub(crate) warm_up: u64,
}

impl Budget {
    /// Returns a budget of `rounds` rounds per subject, of `millis` milliseconds each.
    #[must_use]
    pub fn new(rounds: usize, millis: u64) -> Self {
        Self { rounds, millis, slices: 1, warm_up: millis / 2 }
    }

    pub(crate) fn halved(self) -> Self {
        Self { millis: self.millis / 2, ..self }
    }
}

impl<'a> Runner<'a> {
    pub(crate) fn new(url: String, processes: usize) -> Self {
        Self { url, processes, running: Vec::new(), redis: None }
    }

    /// Like `new`, for a Redis server whose statistics are also read.
    pub(crate) fn at(redis: &'a Server, processes: usize) -> Self {
        Self { redis: Some(redis), ..Self::new(url(redis), processes) }
    }

    /// Makes the subjects reach Redis through a proxy.
    pub(crate) fn through(self, proxy: SocketAddr) -> Self {
        Self { url: format!("redis://{proxy}"), ..self }
    }

    /// Runs one round of one subject. If it fails, its processes are killed.
    pub(crate) fn run_once(&mut self, subject: Subject, request: &RoundRequest) -> Result<Metrics, BoxError> {
        let mut children = match self.running.iter().position(|(other, _)| *other == subject) {
            Some(at) => self.running.swap_remove(at).1,
            None => {
                let mut command = subject.command(&self.url)?;
                let start = |_| SubjectProcess::start(subject.name, &mut command);
                (0..self.processes).map(start).collect::<Result<_, _>>()?
            }
        };
        let metrics = measure_round(&mut children, self.redis, request)?;
        self.running.push((subject, children));
        Ok(metrics)
    }

    /// Runs interleaved rounds and returns each subject's median results. A subject that fails is reported and
    /// left out.
    pub(crate) fn measure(
        &mut self,
        subjects: &[Subject],
        request: &RoundRequest,
        budget: Budget,
    ) -> Vec<(Subject, Metrics)> {
        let mut all: Vec<_> = subjects.iter().map(|subject| (*subject, Vec::new())).collect();
        let slices = std::iter::repeat_n(budget.millis / budget.slices as u64, budget.rounds * budget.slices);
        for millis in [budget.warm_up].into_iter().chain(slices) {
            let request = RoundRequest { millis: millis.max(1), ..request.clone() };
            all.retain_mut(|(subject, slices)| {
                let result = self.flush().and_then(|()| self.run_once(*subject, &request));
                let result = result.inspect_err(|error| println!("error: {}: {error}", subject.name));
                result.map(|metrics| slices.push(metrics)).is_ok()
            });
        }
        let median = |slices: &[Metrics]| {
            Metrics::median(&slices.chunks(budget.slices).map(Metrics::mean).collect::<Vec<_>>())
        };
        all.into_iter().map(|(subject, slices)| (subject, median(&slices[1..]))).collect()
    }

    /// Deletes leftover keys, which would otherwise expire during the next subject's round.
    fn flush(&self) -> Result<(), BoxError> {
        self.redis.map(|redis| query(redis, &["FLUSHALL"])).transpose()?;
        Ok(())
    }
}

/// Runs one round in all of a subject's processes concurrently.
fn measure_round(
    children: &mut [SubjectProcess],
    redis: Option<&Server>,
    request: &RoundRequest,
) -> Result<Metrics, BoxError> {
    let before = Usage::read(children, redis)?;
    children.iter_mut().try_for_each(|child| child.start_round(request))?;
    let results =
        children.iter_mut().map(SubjectProcess::read_result).collect::<Result<Vec<RoundResult>, _>>()?;
    let after = Usage::read(children, redis)?;
    let sum = |metric: fn(&RoundResult) -> u64| results.iter().map(metric).sum::<u64>() as f64;
    let pairs = sum(|results| results.pairs).max(1.0);
    let seconds = results.iter().map(|result| result.spent_us).max().unwrap_or_default().max(1) as f64 / 1e6;
    let median = |metric: fn(&RoundResult) -> f64| {
        let mut all: Vec<f64> = results.iter().map(metric).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    let most = results.iter().map(|result| result.most).max().unwrap_or_default() as f64;
    let least = results.iter().map(|result| result.least).min().unwrap_or_default() as f64;
    let each = |metric: fn(&Usage) -> f64| (metric(&after) - metric(&before)) / pairs;
    let memory = children.iter().map(SubjectProcess::memory).sum::<std::io::Result<u64>>()?;
    Ok(Metrics {
        pairs,
        rate: pairs / seconds,
        p50: median(|results| results.p50_us),
        p99: median(|results| results.p99_us),
        client: each(|usage| usage.client),
        server: each(|usage| usage.server),
        wake_ups: each(|usage| usage.wake_ups),
        scripts: each(|usage| usage.scripts),
        pushes: each(|usage| usage.pushes),
        driver: each(|usage| usage.driver),
        handoff: median(|results| results.hand_off_us),
        changes: sum(|results| results.changes) / seconds,
        unfairness: most / least.max(0.5),
        memory: memory as f64 / pairs,
        instructions: f64::NAN,
    })
}
