//! Runs benchmark subjects in turn against one server, each in its own processes.

use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::query;

use crate::metrics::{Measured, Metrics};
use crate::process::SubjectProcess;
use crate::protocol::{RoundRequest, RoundResult};
use crate::subjects::Subject;
use crate::usage::Usage;

/// Starts each subject's processes on first use, and keeps them for later workloads.
#[derive(Debug)]
pub(crate) struct Runner<'a> {
    url: String,
    /// A subject that has a URL of its own.
    exception: Option<(Subject, String)>,
    budget: Budget,
    /// Processes per subject.
    processes: usize,
    running: Vec<(Subject, Vec<SubjectProcess>)>,
    /// The primaries, if the store is Redis. No statistics are read from other servers.
    redis: &'a [Server],
}

/// The measurement budget.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Rounds per subject, interleaved with the other subjects.
    pub(crate) rounds: usize,
    /// Length of a round, in milliseconds.
    pub(crate) millis: u64,
    /// Length of the round before the first, in milliseconds.
    pub(crate) warm_up: u64,
    /// The longest warm-up of a subject's JVM, in seconds.
    pub(crate) jvm_warm_up: u32,
}

impl Budget {
    /// Returns a budget of `rounds` rounds per subject, of `millis` milliseconds each. A JVM first warms up for at
    /// most `jvm_warm_up` seconds.
    #[must_use]
    pub fn new(rounds: usize, millis: u64, jvm_warm_up: u32) -> Self {
        Self { rounds, millis, warm_up: millis / 2, jvm_warm_up }
    }

    pub(crate) fn halved(self) -> Self {
        Self { millis: self.millis / 2, ..self }
    }
}

impl<'a> Runner<'a> {
    pub(crate) fn new(url: String, budget: Budget) -> Self {
        Self { url, exception: None, budget, processes: 1, running: Vec::new(), redis: &[] }
    }

    /// Flushes these servers between rounds, and reads their statistics.
    pub(crate) fn on_redis(self, redis: &'a [Server]) -> Self {
        Self { redis, ..self }
    }

    /// Gives one subject another URL.
    pub(crate) fn with_url(self, subject: Subject, url: String) -> Self {
        Self { exception: Some((subject, url)), ..self }
    }

    pub(crate) fn processes(self, processes: usize) -> Self {
        Self { processes, ..self }
    }

    /// Runs one round of one subject. If it fails, its processes are killed.
    pub(crate) fn run_once(&mut self, subject: Subject, request: &RoundRequest) -> Result<Metrics, BoxError> {
        let processes = if subject.shares_a_process() { 1 } else { self.processes };
        let request = &RoundRequest { tasks: request.tasks * self.processes / processes, ..request.clone() };
        let mut children = match self.running.iter().position(|(other, _)| *other == subject) {
            Some(at) => self.running.swap_remove(at).1,
            None => {
                let own = self.exception.as_ref().filter(|(other, _)| *other == subject);
                let mut command =
                    subject.command(own.map_or(&self.url, |(_, url)| url), self.budget.jvm_warm_up)?;
                let start = |_| SubjectProcess::start(subject.name, &mut command);
                (0..processes).map(start).collect::<Result<_, _>>()?
            }
        };
        let metrics = measure_round(&mut children, self.redis, request)?;
        self.running.push((subject, children));
        Ok(metrics)
    }

    /// Runs interleaved rounds, and prints and returns each subject's median results.
    pub(crate) fn measure<const N: usize>(
        &mut self,
        subjects: [Subject; N],
        request: &RoundRequest,
    ) -> Result<[Measured; N], BoxError> {
        into_array(self.measure_all(&subjects, request)?)
    }

    /// Like `measure`, for any number of subjects.
    pub(crate) fn measure_all(
        &mut self,
        subjects: &[Subject],
        request: &RoundRequest,
    ) -> Result<Vec<Measured>, BoxError> {
        self.interleave(subjects, request, self.budget, 1)
    }

    /// Like `measure`, for one caller with new names. Its rounds can be short, and are interleaved in slices,
    /// because a shared machine's speed changes from second to second.
    pub(crate) fn measure_latency<const N: usize>(
        &mut self,
        subjects: [Subject; N],
    ) -> Result<[Measured; N], BoxError> {
        into_array(self.interleave(&subjects, &RoundRequest::new_names(1), self.budget.halved(), 4)?)
    }

    fn interleave(
        &mut self,
        subjects: &[Subject],
        request: &RoundRequest,
        budget: Budget,
        slices: usize,
    ) -> Result<Vec<Measured>, BoxError> {
        let mut all: Vec<_> = subjects.iter().map(|subject| (*subject, Vec::new())).collect();
        let lengths = std::iter::repeat_n(budget.millis / slices as u64, budget.rounds * slices);
        for millis in [budget.warm_up].into_iter().chain(lengths) {
            let request = RoundRequest { millis: millis.max(1), ..request.clone() };
            for (subject, results) in &mut all {
                // Leftover keys would expire during this subject's round.
                self.redis.iter().try_for_each(|server| query(server, &["FLUSHALL"]).map(drop))?;
                results.push(self.run_once(*subject, &request)?);
            }
        }
        let measured = all.into_iter().map(|(subject, results)| {
            let rounds: Vec<_> = results[1..].chunks(slices).map(Metrics::mean).collect();
            let measured = Measured::new(subject.name, rounds);
            println!("{} × {measured}", request.tasks * self.processes);
            measured
        });
        Ok(measured.collect())
    }
}

fn into_array<const N: usize>(measured: Vec<Measured>) -> Result<[Measured; N], BoxError> {
    measured.try_into().map_err(|_| "a subject has no results".into())
}

/// Runs one round in all of a subject's processes concurrently.
fn measure_round(
    children: &mut [SubjectProcess],
    redis: &[Server],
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
        waits: each(|usage| usage.waits),
        changes: sum(|results| results.changes) / seconds,
        unfairness: most / least.max(0.5),
        memory: memory as f64 / pairs,
    })
}
