//! Runs benchmark subjects in turn against one server, each in its own processes.

use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::{query, url};

use crate::metrics::Metrics;
use crate::process::SubjectProcess;
use crate::protocol::{RoundRequest, RoundResult};
use crate::subjects::Subject;
use crate::usage::Usage;

/// The subjects of a benchmark, and their processes.
#[derive(Debug)]
pub struct Runner<'a> {
    subjects: Vec<(Subject, Vec<SubjectProcess>)>,
    /// The server, if it is Redis. No statistics are read from other servers.
    redis: Option<&'a Server>,
}

/// The measurement budget.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Rounds per subject, interleaved with the other subjects.
    pub rounds: usize,
    /// Length of a round, in milliseconds.
    pub millis: u64,
    /// Number of interleaved slices per round. A shared machine's speed changes from second to second.
    pub parts: usize,
}

impl<'a> Runner<'a> {
    /// Starts `processes` processes for each subject. Third-party clients that are not installed are reported
    /// and skipped.
    ///
    /// # Errors
    ///
    /// Returns an error if a process fails to start.
    pub fn open(subjects: &[Subject], processes: usize, url: &str) -> Result<Self, BoxError> {
        let mut all = Vec::new();
        for subject in subjects {
            let Some(mut command) = subject.command(url)? else {
                println!("{}: not installed", subject.name);
                continue;
            };
            let start = |_| SubjectProcess::start(subject.name, &mut command);
            all.push((*subject, (0..processes).map(start).collect::<Result<_, _>>()?));
        }
        Ok(Self { subjects: all, redis: None })
    }

    /// Like `open`, for a Redis server whose statistics are also read.
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open).
    pub fn at(redis: &'a Server, subjects: &[Subject], processes: usize) -> Result<Self, BoxError> {
        Ok(Self { redis: Some(redis), ..Self::open(subjects, processes, &url(redis))? })
    }

    /// Returns the process ids of all subjects.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        self.subjects.iter().flat_map(|(_, children)| children).map(SubjectProcess::pid).collect()
    }

    /// Runs one round of one subject. Returns its results and its memory use afterwards.
    ///
    /// # Errors
    ///
    /// Returns an error if the subject fails.
    pub fn run_once(&mut self, subject: Subject, request: &RoundRequest) -> Result<(Metrics, u64), BoxError> {
        let children = self.subjects.iter_mut().find(|(other, _)| *other == subject);
        let (_, children) = children.ok_or("the subject is not part of this benchmark")?;
        let metrics = measure_round(children, self.redis, request)?;
        Ok((metrics, children.iter().map(SubjectProcess::memory).sum::<std::io::Result<u64>>()?))
    }

    /// Runs interleaved rounds and returns each subject's median results.
    ///
    /// # Errors
    ///
    /// Returns an error if a subject fails.
    pub fn measure(
        &mut self,
        request: &RoundRequest,
        budget: Budget,
    ) -> Result<Vec<(Subject, Metrics)>, BoxError> {
        Self::measure_all([self], request, budget).map(|[metrics]| metrics)
    }

    /// Like `measure`, interleaving several fields. A subject in more than one field runs those rounds back
    /// to back.
    ///
    /// # Errors
    ///
    /// Returns an error if a subject fails.
    pub fn measure_all<const N: usize>(
        mut runners: [&mut Self; N],
        request: &RoundRequest,
        budget: Budget,
    ) -> Result<[Vec<(Subject, Metrics)>; N], BoxError> {
        let mut schedule = Vec::new();
        for (number, runner) in runners.iter().enumerate() {
            for (subject, _) in &runner.subjects {
                let after = schedule.iter().rposition(|(_, other, _)| other == subject);
                schedule
                    .insert(after.map_or(schedule.len(), |after| after + 1), (number, *subject, Vec::new()));
            }
        }
        // The first round is a warm-up.
        for round in 0..=budget.rounds * budget.parts {
            let request = RoundRequest {
                millis: if round == 0 { budget.millis / 4 } else { budget.millis / budget.parts as u64 },
                ..request.clone()
            };
            for (number, subject, rounds) in &mut schedule {
                let runner = &mut runners[*number];
                let (measure_round, _) = runner.run_once(*subject, &request)?;
                // Otherwise leftover keys would expire during the next subject's round.
                runner.redis.map(|redis| query(redis, &["FLUSHALL"])).transpose()?;
                rounds.extend((round > 0).then_some(measure_round));
            }
        }
        Ok(std::array::from_fn(|runner| {
            let own = schedule.iter().filter(|(number, ..)| *number == runner);
            own.map(|(_, subject, rounds)| {
                (
                    *subject,
                    Metrics::median(&rounds.chunks(budget.parts).map(Metrics::mean).collect::<Vec<_>>()),
                )
            })
            .collect()
        }))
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
    Ok(Metrics {
        rate: pairs / seconds,
        p50: median(|results| results.p50_us),
        p99: median(|results| results.p99_us),
        client: each(|usage| usage.client),
        server: each(|usage| usage.server),
        wake_ups: each(|usage| usage.wake_ups),
        scripts: each(|usage| usage.scripts),
        pushes: each(|usage| usage.pushes),
        bytes: each(|usage| usage.bytes),
        handoff: median(|results| results.hand_off_us),
        changes: sum(|results| results.changes) / seconds,
        unfairness: most / least.max(0.5),
        allocations: sum(|results| results.allocations) / pairs,
    })
}
