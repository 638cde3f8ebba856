//! Runs many programs on one store, checks each history and counts the coverage.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use leasehold_conformance::{Check, Failure};
use leasehold_core::poison::IgnorePoison as _;

use super::driver::{self, RunResult};
use super::environment::{Backend, Environment};
use super::history::{History, histories};
use super::model::{Kind, Step};
use super::record::{EventKind, Records};
use super::wgl::{Verdict, search};

/// The state limit of a search. Exceeding it is a failure.
const MAX_STATES: usize = 1_000_000;
/// A machine that has not reached the counts after this many batches never will.
const MAX_BATCHES: u64 = 5;

/// Coverage counts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Coverage {
    /// The primitives that the store supports.
    pub supported: BTreeSet<Kind>,
    /// Whether the store supports upgrades and downgrades.
    pub changeable: bool,
    /// Runs.
    pub runs: u64,
    /// Histories: one for each name of each run.
    pub histories: u64,
    /// Operations in all of them.
    pub operations: u64,
    /// Granted leases.
    pub grants: u64,
    /// Grants while another lease on the lock was held or awaited.
    pub contended: u64,
    /// Non-blocking acquires that found the lock busy.
    pub busy: u64,
    /// Acquires that were dropped, timed out, or failed.
    pub gave_up: u64,
    /// Successful lease checks.
    pub checks: u64,
    /// Reports of a lost lease.
    pub lost: u64,
    /// Leases that were abandoned to expire.
    pub abandoned: u64,
    /// Upgrades and downgrades.
    pub changes: u64,
    /// Hosts that died.
    pub deaths: u64,
    /// Hosts that were cut off for a while.
    pub cuts: u64,
    /// Requests and replies that were lost, late or refused.
    pub message_faults: u64,
    /// The simulated time that passed.
    pub passed: Duration,
    /// Leases of each kind.
    pub grants_by_kind: BTreeMap<Kind, u64>,
    /// Run-once jobs that finished, and calls that found one already done.
    pub done: (u64, u64),
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { runs, histories, operations, grants, contended, busy, gave_up, checks, .. } = self;
        let Self {
            lost, abandoned, changes, deaths, cuts, message_faults, passed, grants_by_kind, done, ..
        } = self;
        write!(
            f,
            "{runs} runs, {histories} histories linearizable: {operations} operations, {grants} grants \
             ({contended} contended), {busy} busy, {gave_up} given up, {checks} checks, {changes} \
             conversions, {lost} lost, {abandoned} abandoned; {deaths} hosts died, {cuts} cut off, \
             {message_faults} message faults, {passed:.0?} simulated; leases of each kind \
             {grants_by_kind:?}; {} done once, {} already",
            done.0, done.1,
        )
    }
}

impl Coverage {
    fn add(&mut self, result: &RunResult, histories: &[History]) {
        let RunResult { records, supported, changes, cuts, message_faults, passed } = result;
        let Records { kinds: _, events, deaths } = records;
        let count =
            |wanted: fn(&EventKind) -> bool| events.iter().filter(|event| wanted(&event.what)).count() as u64;
        self.supported.extend(supported);
        self.changeable |= changes;
        self.runs += 1;
        self.histories += histories.len() as u64;
        self.operations += histories.iter().map(|history| history.operations.len() as u64).sum::<u64>();
        self.grants += count(|what| matches!(what, EventKind::Granted(..)));
        self.contended += histories.iter().map(contended).sum::<u64>();
        self.busy += count(|what| *what == EventKind::Busy);
        self.gave_up += count(|what| *what == EventKind::GaveUp);
        self.checks += count(|what| matches!(what, EventKind::Holds(..)));
        self.lost += count(|what| matches!(what, EventKind::Lost | EventKind::ReleasedTooLate));
        self.abandoned += count(|what| *what == EventKind::Abandoned);
        self.changes += count(|what| matches!(what, EventKind::Changed(..)));
        self.deaths += deaths.len() as u64;
        self.cuts += cuts;
        self.message_faults += message_faults;
        self.passed += *passed;
        for History { kind, operations, .. } in histories {
            let grants = operations.iter().filter(|operation| matches!(operation.step, Step::Granted { .. }));
            *self.grants_by_kind.entry(*kind).or_default() += grants.count() as u64;
        }
        self.done.0 += count(|what| *what == EventKind::Finished);
        self.done.1 += count(|what| *what == EventKind::AlreadyDone);
    }
}

/// Counts the grants that overlap another grant or the end of another lease.
fn contended(history: &History) -> u64 {
    let granted = |step: Step| matches!(step, Step::Granted { .. });
    let grants = history.operations.iter().filter(|operation| granted(operation.step));
    let meets = |one: &&super::wgl::Operation| {
        history.operations.iter().any(|other| {
            let counts = granted(other.step) || matches!(other.step, Step::Ended { .. });
            counts && other != *one && other.from <= one.to && one.from <= other.to
        })
    };
    grants.filter(meets).count() as u64
}

/// Checks all histories of a run.
///
/// # Errors
///
/// Returns the first history that is not linearizable.
pub fn check(records: &Records, histories: &[History]) -> Check {
    for (name, History { kind, operations, broken }) in histories.iter().enumerate() {
        let why = match search(*kind, operations, MAX_STATES) {
            _ if !broken.is_empty() => format!("no order explains it: {}", broken.join("\n")),
            Verdict::Allowed(_) => continue,
            Verdict::GaveUp(states) => format!("no order was found among {states} states"),
            Verdict::Forbidden { longest, stuck } => {
                let list = |places: &[usize]| -> String {
                    places.iter().map(|at| format!("  {:?}\n", operations[*at])).collect()
                };
                format!(
                    "no order explains it; the longest valid prefix is\n{}which none of these can follow\n{}",
                    list(&longest),
                    list(&stuck)
                )
            }
        };
        return Err(Failure::new(format!(
            "name {name}, {kind:?}: {why}\n{}",
            driver::format_history(records)
        )));
    }
    Ok(())
}

/// Executes and checks the run for `seed`.
///
/// # Errors
///
/// As [`check`], or if the run itself fails.
pub async fn run_seed(backend: &impl Backend, seed: u64) -> Check<(RunResult, Vec<History>)> {
    let env: Environment = backend.open(seed).await?;
    let result = driver::run(&env, seed).await;
    env.close().await?;
    let result = result?;
    let found = histories(&result.records, env.ttl, env.expiry_bounds);
    check(&result.records, &found)?;
    Ok((result, found))
}

/// Checks at least this many histories, and further batches until the summed counts reach what [`Coverage::verify`] asks
/// of one batch: a busy machine completes fewer operations per run. With `LEASEHOLD_SEED`, replays that run instead.
///
/// # Errors
///
/// The first run that failed, with its seed; counts that are never reached.
pub fn check_store(backend: &impl Backend, histories: u64, faults: bool) -> Check<Coverage> {
    let what = |variable| std::env::var(variable).ok().and_then(|text: String| text.parse::<u64>().ok());
    if let Some(seed) = what("LEASEHOLD_SEED") {
        return check_seeds(backend, seed, what("LEASEHOLD_ROUNDS").unwrap_or(1));
    }
    let runs = what("LEASEHOLD_ROUNDS").unwrap_or(histories.div_ceil(driver::NAMES as u64));
    let mut coverage = Coverage::default();
    for batch in 0..MAX_BATCHES {
        coverage = add_runs(coverage, backend, 1 + batch * runs, runs)?;
        if coverage.suffices_for(runs, faults).is_ok() {
            break;
        }
    }
    coverage.suffices_for(runs, faults).map(|()| coverage)
}

/// Executes `runs` runs, with seeds starting at `first`.
///
/// # Errors
///
/// The first run that failed, with its seed.
pub fn check_seeds(backend: &impl Backend, first: u64, runs: u64) -> Check<Coverage> {
    add_runs(Coverage::default(), backend, first, runs)
}

fn add_runs(coverage: Coverage, backend: &impl Backend, first: u64, runs: u64) -> Check<Coverage> {
    let next = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let all = Mutex::new((coverage, None));
    let worker = || -> Check {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        while !stop.load(Ordering::SeqCst) {
            let number = next.fetch_add(1, Ordering::SeqCst);
            if number >= runs {
                break;
            }
            let seed = first.wrapping_add(number);
            let done = runtime.block_on(run_seed(backend, seed));
            let mut all = all.lock().ignore_poison();
            match done {
                Ok((result, histories)) => all.0.add(&result, &histories),
                Err(failure) => {
                    let failure = failure.during(format!("{}, LEASEHOLD_SEED={seed}", backend.name()));
                    all.1.get_or_insert(failure);
                    stop.store(true, Ordering::SeqCst);
                }
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..backend.at_once()).map(|_| scope.spawn(worker)).collect();
        for worker in workers {
            worker.join().map_err(|_| Failure::new("a worker panicked"))??;
        }
        Ok::<(), Failure>(())
    })?;
    let (coverage, failure) = all.into_inner().ignore_poison();
    match failure {
        Some(failure) => Err(failure),
        None => Ok(coverage),
    }
}

impl Coverage {
    /// Checks that the coverage is high enough for a pass to be meaningful.
    ///
    /// # Errors
    ///
    /// Fails if too little happened.
    pub fn verify(&self, faults: bool) -> Check {
        self.suffices_for(self.runs, faults)
    }

    fn suffices_for(&self, runs: u64, faults: bool) -> Check {
        let Self { grants, contended, busy, gave_up, checks, lost, abandoned, changes, changeable, .. } =
            *self;
        let each = |kind: &Kind| self.grants_by_kind.get(kind).is_some_and(|many| *many >= runs / 4);
        let has = |kind| self.supported.contains(&kind);
        let changed = changes >= runs / 8 || !has(Kind::ReadWrite) || !changeable;
        let done = self.done.0 >= runs / 10 && self.done.1 >= runs / 20;
        let enough = self.supported.iter().all(each) && changed && (done || !has(Kind::Once));
        let enough =
            enough && grants >= runs * 4 && contended >= runs * 2 && checks >= runs && gave_up >= runs / 2;
        let enough = enough && busy >= runs / 2 && abandoned >= runs / 4;
        // A small number of real-time runs may not lose any lease.
        let lost = runs < 200 || lost >= runs / 20;
        let faults = !faults || (lost && self.deaths >= runs / 4 && self.message_faults >= runs * 4);
        leasehold_conformance::ensure!(enough && faults, "inconclusive, too few events: {self}");
        Ok(())
    }
}
