//! Runs benchmark subjects in turn against one server, each in its own processes.

use std::ops::Range;

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::query;
use leasehold_harness::servers::{Server, postgres};

use crate::builds::Build;
use crate::metrics::{Measured, Metrics, percentile};
use crate::process::SubjectProcess;
use crate::protocol::{RoundRequest, RoundResult};
use crate::schedule;
use crate::subjects::Subject;
use crate::usage::Usage;

/// Starts each subject's processes on first use. A measurement restarts them, as [`schedule`] decides.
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
    /// The server on which each start of a subject gets a database of its own.
    postgres: Option<&'a Server>,
    /// The subjects that are also measured in the baseline.
    with_baseline: Vec<Subject>,
    /// The number of subjects' starts so far.
    starts: usize,
    /// The number of operations so far, which is at least that of the names used.
    operations: u64,
}

/// The measurement budget.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Rounds per subject, interleaved with the other subjects.
    pub(crate) rounds: usize,
    /// Shortest length of a round, in milliseconds.
    pub(crate) millis: u64,
    /// Length of the unmeasured round after each start, in milliseconds.
    pub(crate) warm_up: u64,
    /// The longest warm-up of each start of a JVM, in seconds.
    pub(crate) jvm_warm_up: u32,
}

impl Budget {
    /// Returns a budget of `rounds` rounds per subject, of at least `millis` milliseconds each. A JVM first warms
    /// up for at most `jvm_warm_up` seconds.
    #[must_use]
    pub fn new(rounds: usize, millis: u64, jvm_warm_up: u32) -> Self {
        Self { rounds, millis, warm_up: millis / 2, jvm_warm_up }
    }

    pub(crate) fn halved(self) -> Self {
        Self { millis: self.millis / 2, ..self }
    }

    /// Describes the method, for the page, which keeps the results of earlier runs beside new ones.
    pub(crate) fn describe(self) -> String {
        let Self { rounds, millis, warm_up: _, jvm_warm_up } = self;
        let longest = millis * schedule::MAX_STRETCH;
        let starts = schedule::starts(rounds).len();
        format!(
            "medians of paired ratios, from {rounds} rounds of {millis} to {longest} ms in alternating order, \
             {starts} starts of each process, and JVM warm-ups of at most {jvm_warm_up} s"
        )
    }
}

/// What the subjects are asked to do, and their results so far.
struct Workload {
    /// The request of the shortest slice.
    request: RoundRequest,
    /// The number of slices in a round. The subjects take turns after each.
    slices: usize,
    /// Each subject's results, one per slice.
    results: Vec<Vec<Metrics>>,
}

impl Workload {
    fn new(request: &RoundRequest, budget: Budget, slices: usize) -> Self {
        let millis = (budget.millis / slices as u64).max(1);
        Self { request: RoundRequest { millis, ..request.clone() }, slices, results: Vec::new() }
    }

    /// One caller with new names. Its rounds can be short, and are interleaved in slices, because a shared
    /// machine's speed changes from second to second.
    fn one_caller(budget: Budget) -> Self {
        Self::new(&RoundRequest::new_names(1), budget.halved(), 4)
    }

    /// Returns the request of a subject's next slice.
    fn next_request(&self, subject: usize, warm_up: &Metrics) -> RoundRequest {
        // A starved contender waits for a whole round of any length, and unfairness needs equal rounds.
        if self.request.baton.is_some() {
            return self.request.clone();
        }
        let earlier = &self.results[subject];
        let p99 = if earlier.is_empty() { warm_up.p99 } else { Metrics::median(earlier).p99 };
        RoundRequest { millis: schedule::round_millis(self.request.millis, p99), ..self.request.clone() }
    }
}

impl<'a> Runner<'a> {
    pub(crate) fn new(url: String, budget: Budget) -> Self {
        Self {
            url,
            exception: None,
            budget,
            processes: 1,
            running: Vec::new(),
            redis: &[],
            postgres: None,
            with_baseline: Vec::new(),
            starts: 0,
            operations: 0,
        }
    }

    /// Flushes these servers between rounds, and reads their statistics.
    pub(crate) fn on_redis(self, redis: &'a [Server]) -> Self {
        Self { redis, ..self }
    }

    /// Gives each start of a subject an empty database on this server. A baseline may begin with the same keys in
    /// every process, and a repeat is not a first call.
    pub(crate) fn in_own_databases(self, server: &'a Server) -> Self {
        Self { postgres: Some(server), ..self }
    }

    /// Also measures these subjects in the baseline, if there is one.
    pub(crate) fn with_baseline(self, subjects: &[Subject]) -> Self {
        if !Build::has_baseline() {
            return self;
        }
        Self { with_baseline: subjects.to_vec(), ..self }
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
        let request = &RoundRequest {
            tasks: request.tasks * self.processes / processes,
            first_id: self.operations,
            ..request.clone()
        };
        let mut children = match self.running.iter().position(|(other, _)| *other == subject) {
            Some(at) => self.running.swap_remove(at).1,
            None => {
                let mut command = subject.command(&self.prepare_store(subject)?, self.budget.jvm_warm_up)?;
                let start = |_| SubjectProcess::start(subject.name, &mut command);
                (0..processes).map(start).collect::<Result<_, _>>()?
            }
        };
        let metrics = measure_round(&mut children, self.redis, request)?;
        self.running.push((subject, children));
        self.operations += metrics.pairs as u64;
        Ok(metrics)
    }

    /// Returns the URL for a new start of a subject.
    fn prepare_store(&mut self, subject: Subject) -> Result<String, BoxError> {
        self.starts += 1;
        let own = self.exception.as_ref().filter(|(other, _)| *other == subject);
        let url = own.map_or(&self.url, |(_, url)| url);
        let Some(server) = self.postgres else { return Ok(url.clone()) };
        let database = format!("start_{}", self.starts);
        postgres::query(server, &format!("CREATE DATABASE {database} OWNER locks"))?;
        let (address, _) = url.rsplit_once('/').ok_or("the URL names no database")?;
        Ok(format!("{address}/{database}"))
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
        let [measured] = self.interleave(subjects, [Workload::new(request, self.budget, 1)])?;
        Ok(measured)
    }

    /// Like `measure`, for one caller with new names.
    pub(crate) fn measure_latency<const N: usize>(
        &mut self,
        subjects: [Subject; N],
    ) -> Result<[Measured; N], BoxError> {
        let [measured] = self.interleave(&subjects, [Workload::one_caller(self.budget)])?;
        into_array(measured)
    }

    /// Measures one caller and many, with new names. Both use the same processes, which saves their warm-ups.
    pub(crate) fn measure_one_and_many<const N: usize>(
        &mut self,
        subjects: [Subject; N],
        callers: usize,
    ) -> Result<[[Measured; N]; 2], BoxError> {
        let many = Workload::new(&RoundRequest::new_names(callers), self.budget, 1);
        let [one, many] = self.interleave(&subjects, [Workload::one_caller(self.budget), many])?;
        Ok([into_array(one)?, into_array(many)?])
    }

    /// Like `measure`, for two requests to the same processes.
    pub(crate) fn measure_both<const N: usize>(
        &mut self,
        subjects: [Subject; N],
        requests: [&RoundRequest; 2],
    ) -> Result<[[Measured; N]; 2], BoxError> {
        let workloads = requests.map(|request| Workload::new(request, self.budget, 1));
        let [first, second] = self.interleave(&subjects, workloads)?;
        Ok([into_array(first)?, into_array(second)?])
    }

    fn interleave<const W: usize>(
        &mut self,
        subjects: &[Subject],
        mut workloads: [Workload; W],
    ) -> Result<[Vec<Measured>; W], BoxError> {
        // A baseline comes just before its subject, so that their rounds are close in time.
        let mut all = Vec::new();
        for subject in subjects {
            if self.with_baseline.contains(subject) {
                all.push(subject.of(Build::Baseline));
            }
            all.push(*subject);
        }
        for rounds in schedule::starts(self.budget.rounds) {
            self.running.clear();
            for workload in &mut workloads {
                self.run_rounds(&all, workload, &rounds)?;
            }
        }
        Ok(workloads.map(|workload| self.summarize(&all, &workload)))
    }

    /// Warms the subjects up, and adds these rounds to the workload's results.
    fn run_rounds(
        &mut self,
        subjects: &[Subject],
        workload: &mut Workload,
        rounds: &Range<usize>,
    ) -> Result<(), BoxError> {
        workload.results.resize(subjects.len(), Vec::new());
        let warm_up = RoundRequest { millis: self.budget.warm_up.max(1), ..workload.request.clone() };
        let mut warm_ups = Vec::new();
        for subject in subjects {
            warm_ups.push(self.flush_and_run(*subject, &warm_up)?);
        }
        for turn in rounds.start * workload.slices..rounds.end * workload.slices {
            for index in schedule::order(turn, subjects.len()) {
                let request = workload.next_request(index, &warm_ups[index]);
                workload.results[index].push(self.flush_and_run(subjects[index], &request)?);
            }
        }
        Ok(())
    }

    /// Leftover keys would expire during this subject's round, or turn its first calls into repeats.
    fn flush_and_run(&mut self, subject: Subject, request: &RoundRequest) -> Result<Metrics, BoxError> {
        for server in self.redis {
            query(server, &["FLUSHALL"])?;
        }
        self.run_once(subject, request)
    }

    /// Prints the results, and attaches each baseline's to those of the subject after it.
    fn summarize(&self, subjects: &[Subject], workload: &Workload) -> Vec<Measured> {
        let mut all = Vec::new();
        let mut baseline = None;
        for (subject, slices) in subjects.iter().zip(&workload.results) {
            let rounds = slices.chunks(workload.slices).map(Metrics::mean).collect();
            let measured = Measured::new(subject.name, rounds);
            println!("{} × {measured}", workload.request.tasks * self.processes);
            match subject.build {
                Build::Baseline => baseline = Some(Box::new(measured)),
                Build::Current => all.push(Measured { baseline: baseline.take(), ..measured }),
            }
        }
        all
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
    let mut waits: Vec<f64> = results.iter().flat_map(|result| &result.waits_us).copied().collect();
    waits.sort_by(f64::total_cmp);
    Ok(Metrics {
        pairs,
        rate: pairs / seconds,
        p50: median(|results| results.p50_us),
        p99: median(|results| results.p99_us),
        wait_p50: percentile(&waits, 50),
        wait_p99: percentile(&waits, 99),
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

#[cfg(test)]
mod tests {
    use super::*;

    fn next_millis(request: &RoundRequest, earlier_p99: &[f64]) -> u64 {
        let round = |p99| Metrics { p99, ..Metrics::default() };
        let mut workload = Workload::new(request, Budget::new(6, 1000, 0), 1);
        workload.results.push(earlier_p99.iter().copied().map(round).collect());
        workload.next_request(0, &round(800_000.0)).millis
    }

    #[test]
    fn the_warm_up_decides_only_the_length_of_the_first_round() {
        let request = RoundRequest::new_names(64);
        assert_eq!(next_millis(&request, &[]), 8000);
        assert_eq!(next_millis(&request, &[200_000.0, 300_000.0, 900_000.0]), 3000);
    }

    #[test]
    fn contended_rounds_keep_their_length() {
        assert_eq!(next_millis(&RoundRequest::handoff("baton".as_ref()), &[900_000.0]), 1000);
    }
}
