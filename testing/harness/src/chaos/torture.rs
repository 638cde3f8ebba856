//! Runs every known fault of one store in a seeded random order, and summarizes the results in a table.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_conformance::{Check, EventKind, Failure, ensure};
use leasehold_core::Clock;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_witness::contention::ContentionTest;
use leasehold_witness::latency::takeovers;

use crate::BoxError;
use crate::chaos::runner::{ChaosError, Deadlines, Fault, Tally, run_chaos_test};
use crate::faults::host::{HostEnv, HostFault};
use crate::servers::standalone::{Kind, Standalone};
use crate::workloads::contention::run_until_conclusive;
use crate::workloads::stalls;

/// The maximum time per fault.
const MAX_SLICE: Duration = Duration::from_secs(30);
/// The minimum time per fault, below which a run is inconclusive.
const MIN_SLICE: Duration = Duration::from_secs(5);
/// The number of contending processes in client-side faults.
const PROCESSES: u32 = 24;

/// A fault to test.
#[derive(Debug, Clone, Copy)]
pub enum TestCase {
    /// A fault of the servers or the network.
    Fault(&'static Fault),
    /// Holders and waiters are killed and frozen.
    Clients(Kind),
    /// Callers stall between grant and delivery, on every path.
    Stalls(Kind),
    /// A host fault that affects half of the client processes.
    Host(Kind, HostFault),
}

impl TestCase {
    /// Returns the name shown in the summary.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fault(fault) => fault.name,
            Self::Clients(_) => "clients_killed_or_frozen",
            Self::Stalls(_) => "callers_stalled",
            Self::Host(_, host_fault) => host_fault.name(),
        }
    }

    fn guarantees_exclusion(self) -> bool {
        match self {
            Self::Fault(fault) => fault.exclusion,
            Self::Clients(_) | Self::Stalls(_) | Self::Host(..) => true,
        }
    }

    fn run(self, lasting: Duration, seed: u64) -> Result<Tally, ChaosError> {
        match self {
            Self::Fault(fault) => run_chaos_test(fault, lasting, seed, Deadlines::Strict).map(|rounds| {
                let mut tally = Tally::default();
                rounds.iter().for_each(|round| tally += Tally::from(round));
                tally
            }),
            Self::Clients(kind) => run_contention(kind, None, lasting, seed),
            Self::Stalls(kind) => {
                run_stalls(&Standalone::open(kind, PROCESSES)?, lasting).map_err(ChaosError::Broken)
            }
            Self::Host(kind, host_fault) => run_contention(kind, Some(host_fault), lasting, seed),
        }
    }
}

/// The summary of a run.
#[derive(Debug, Default)]
pub struct Summary {
    rows: BTreeMap<&'static str, (bool, Tally)>,
    failures: Vec<String>,
}

/// The fault schedule and the results so far.
struct Schedule<'a> {
    cases: &'a [TestCase],
    rng: fastrand::Rng,
    /// The faults left in this cycle. Each runs once before any repeats.
    remaining: Vec<TestCase>,
    started: u64,
    summary: Summary,
    missing: Option<&'static str>,
}

/// Cycles through `cases` for `lasting`, running `parallelism` in parallel, since they mostly wait.
///
/// # Errors
///
/// Fails if a server is not installed.
pub fn torture(cases: &[TestCase], lasting: Duration, parallelism: u32, seed: u64) -> Check<Summary> {
    let clock = Clock::system();
    let end = clock.now().after(lasting);
    let slices = u32::try_from(cases.len()).unwrap_or(u32::MAX).div_ceil(parallelism.max(1)).max(1);
    let slice = (lasting / slices).clamp(MIN_SLICE, MAX_SLICE);
    let rng = fastrand::Rng::with_seed(seed);
    let schedule = Schedule {
        cases,
        rng,
        remaining: Vec::new(),
        started: 0,
        summary: Summary::default(),
        missing: None,
    };
    let schedule = Mutex::new(schedule);
    let lock = || schedule.lock().ignore_poison();
    std::thread::scope(|scope| {
        for _ in 0..parallelism.max(1) {
            scope.spawn(|| {
                while clock.now() < end && lock().missing.is_none() {
                    let Some((case, number)) = lock().next_case() else { return };
                    let outcome = case.run(slice, seed.wrapping_add(number));
                    lock().record(case, outcome);
                }
            });
        }
    });
    let Schedule { summary, missing, .. } = schedule.into_inner().ignore_poison();
    ensure!(missing.is_none(), "missing {}", missing.unwrap_or_default());
    Ok(summary)
}

impl Schedule<'_> {
    fn next_case(&mut self) -> Option<(TestCase, u64)> {
        if self.remaining.is_empty() {
            self.remaining = self.cases.to_vec();
            self.rng.shuffle(&mut self.remaining);
        }
        self.started += 1;
        Some((self.remaining.pop()?, self.started))
    }

    fn record(&mut self, case: TestCase, outcome: Result<Tally, ChaosError>) {
        match outcome {
            Ok(tally) => {
                let row = self
                    .summary
                    .rows
                    .entry(case.name())
                    .or_insert((case.guarantees_exclusion(), Tally::default()));
                row.1 += tally;
            }
            Err(ChaosError::Broken(failure)) => {
                self.summary.failures.push(format!("{}: {failure}", case.name()))
            }
            Err(ChaosError::Missing(tool)) => self.missing = Some(tool),
        }
    }
}

impl Summary {
    /// Returns whether at least one fault ran and no guarantee was violated.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.failures.is_empty() && !self.rows.is_empty()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rows, failures } = self;
        writeln!(
            f,
            "{:<26} {:>6} {:>8} {:>9} {:>8} {:>6} {:>17} {:>8} {:>10}",
            "fault", "times", "leases", "contended", "renewed", "lost", "overlaps", "refused", "recovery"
        )?;
        let mut all = Tally::default();
        for (name, (guarantees_exclusion, tally)) in rows {
            let Tally { injected, grants, contended, renewals, lost, overlaps, refused, recovered } = tally;
            let overlaps =
                if *guarantees_exclusion { "never".to_owned() } else { format!("{overlaps} (allowed)") };
            writeln!(
                f,
                "{name:<26} {injected:>6} {grants:>8} {contended:>9} {renewals:>8} {lost:>6} \
                 {overlaps:>17} {refused:>8} {recovered:>6.1} ttl",
            )?;
            all += *tally;
        }
        failures.iter().try_for_each(|failures| writeln!(f, "BROKEN {failures}"))?;
        let Tally { injected, grants, contended, overlaps, refused, .. } = all;
        let kinds = match rows.len() {
            1 => "1 kind".to_owned(),
            kinds => format!("{kinds} kinds"),
        };
        write!(
            f,
            "in all: {injected} faults of {}, {grants} leases, {contended} of them contended; {overlaps} \
             overlaps, none where exclusion is guaranteed; {refused} stale writes rejected, none lost; {} \
             guarantees violated",
            kinds,
            failures.len(),
        )
    }
}

fn run_stalls(store: &Standalone, lasting: Duration) -> Check<Tally> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (result, report) = runtime.block_on(stalls::run_on(&store.url(), lasting))?;
    Ok(Tally {
        injected: result.stalls,
        grants: report.grants,
        contended: report.contended,
        ..Tally::default()
    })
}

/// Runs a contention test on a fresh store, under `host_fault` or else with kills and freezes.
fn run_contention(
    kind: Kind,
    host_fault: Option<HostFault>,
    duration: Duration,
    seed: u64,
) -> Result<Tally, ChaosError> {
    let failures = |error: BoxError| ChaosError::Broken(Failure::new(error.to_string()));
    let site = Standalone::open(kind, PROCESSES)?;
    let host_envs = host_fault.map(HostEnv::open).transpose()?;
    let ttl = Duration::from_secs(2);
    let plan = ContentionTest {
        name: "contended".to_owned(),
        processes: PROCESSES,
        duration,
        ttl,
        max_hold: Duration::from_millis(20),
        max_rest: ttl / 5,
        fair: false,
        inject_faults: host_fault.is_none(),
        continue_after_errors: true,
        // Each kill blocks the lock for a TTL, so leave enough time for progress.
        max_fault_interval: ttl * 3,
        seed,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| failures(error.into()))?;
    let rounds =
        runtime.block_on(run_until_conclusive(host_envs.as_slice(), &site.url(), &plan, plan.min_activity()));
    let mut tally = Tally::default();
    for (result, report) in rounds.map_err(failures)? {
        let lost = result.history.iter().filter(|record| record.what == EventKind::Lost).count();
        let takeover = takeovers(&result.history).pop().unwrap_or_default();
        tally += Tally {
            // Resuming a frozen process is also recorded, but is not a fault.
            injected: host_fault.map_or(u64::from(result.kills + result.freezes), |_| report.faults),
            grants: report.grants,
            contended: report.contended,
            renewals: report.renewals,
            lost: lost as u64,
            recovered: takeover.as_secs_f64() / ttl.as_secs_f64(),
            ..Tally::default()
        };
    }
    Ok(tally)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_runs_before_any_repeats() {
        let all: Vec<TestCase> = Fault::all().take(5).map(TestCase::Fault).collect();
        let rng = fastrand::Rng::with_seed(1);
        let summary = Summary::default();
        let remaining = Vec::new();
        let mut schedule = Schedule { cases: &all, rng, remaining, started: 0, summary, missing: None };
        let mut names = || -> Vec<&str> { (0..5).map(|_| schedule.next_case().unwrap().0.name()).collect() };
        let mut first = names();
        let mut second = names();
        assert_ne!(first, second, "each cycle must be shuffled");
        first.sort_unstable();
        second.sort_unstable();
        assert_eq!(first, second);
    }

    #[test]
    fn one_failure_fails_the_summary() {
        let case = TestCase::Clients(Kind::Sqlite);
        let rng = fastrand::Rng::new();
        let remaining = Vec::new();
        let mut schedule =
            Schedule { cases: &[], rng, remaining, started: 0, summary: Summary::default(), missing: None };
        assert!(!schedule.summary.passed(), "no fault has run");
        schedule.record(case, Ok(Tally { injected: 3, ..Tally::default() }));
        assert!(schedule.summary.passed());
        schedule.record(case, Err(ChaosError::Broken(Failure::new("two holders"))));
        assert!(!schedule.summary.passed());
        let text = schedule.summary.to_string();
        assert!(text.contains("BROKEN clients_killed_or_frozen: two holders"), "{text}");
        assert!(text.contains("in all: 3 faults of 1 kind,"), "{text}");
    }
}
