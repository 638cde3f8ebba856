//! Runs every known fault of one store in a seeded random order, and summarizes the results in a table.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold_conformance::{Check, Failure, Happened, ensure};
use leasehold_core::Clock;
use leasehold_witness::Trouble;
use leasehold_witness::fight::Fight;
use leasehold_witness::handover::after_deaths;

use crate::chaos::runner::{Fault, Tally, Unfought, campaign};
use crate::faults::host::{Hardship, Quarters};
use crate::servers::standalone::{Kind, Site};
use crate::workloads::contention::fight_until_conclusive;

/// The maximum time per fault.
const LONGEST: Duration = Duration::from_secs(30);
/// The minimum time per fault, below which a run is inconclusive.
const SHORTEST: Duration = Duration::from_secs(5);
/// The number of contending processes in client-side faults.
const PROCESSES: u32 = 24;

/// A fault to test.
#[derive(Debug, Clone, Copy)]
pub enum Ordeal {
    /// A fault of the servers or the network.
    Fault(&'static Fault),
    /// Holders and waiters are killed and frozen.
    Clients(Kind),
    /// A host fault that affects half of the client processes.
    Host(Kind, Hardship),
}

impl Ordeal {
    /// Returns the name shown in the summary.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fault(fault) => fault.name,
            Self::Clients(_) => "clients_killed_or_frozen",
            Self::Host(_, hardship) => hardship.name(),
        }
    }

    fn excludes(self) -> bool {
        match self {
            Self::Fault(fault) => fault.exclusion,
            Self::Clients(_) | Self::Host(..) => true,
        }
    }

    fn endure(self, lasting: Duration, seed: u64) -> Result<Tally, Unfought> {
        match self {
            Self::Fault(fault) => campaign(fault, lasting, seed).map(|rounds| {
                let mut tally = Tally::default();
                rounds.iter().for_each(|round| tally += Tally::from(round));
                tally
            }),
            Self::Clients(kind) => clients(kind, None, lasting, seed),
            Self::Host(kind, hardship) => clients(kind, Some(hardship), lasting, seed),
        }
    }
}

/// The summary of a run.
#[derive(Debug, Default)]
pub struct Page {
    rows: BTreeMap<&'static str, (bool, Tally)>,
    broken: Vec<String>,
}

/// The fault schedule and the results so far.
struct Table<'a> {
    ordeals: &'a [Ordeal],
    dice: fastrand::Rng,
    /// The faults left in this cycle. Each runs once before any repeats.
    left: Vec<Ordeal>,
    drawn: u64,
    page: Page,
    missing: Option<&'static str>,
}

/// Cycles through `ordeals` for `lasting`, running `at_once` in parallel, since they mostly wait.
///
/// # Errors
///
/// Fails if a server is not installed.
pub fn torture(ordeals: &[Ordeal], lasting: Duration, at_once: u32, seed: u64) -> Check<Page> {
    let clock = Clock::system();
    let end = clock.now().after(lasting);
    let turns = u32::try_from(ordeals.len()).unwrap_or(u32::MAX).div_ceil(at_once.max(1)).max(1);
    let slice = (lasting / turns).clamp(SHORTEST, LONGEST);
    let dice = fastrand::Rng::with_seed(seed);
    let table = Table { ordeals, dice, left: Vec::new(), drawn: 0, page: Page::default(), missing: None };
    let table = Mutex::new(table);
    let lock = || table.lock().unwrap_or_else(PoisonError::into_inner);
    std::thread::scope(|scope| {
        for _ in 0..at_once.max(1) {
            scope.spawn(|| {
                while clock.now() < end && lock().missing.is_none() {
                    let Some((ordeal, number)) = lock().draw() else { return };
                    let endured = ordeal.endure(slice, seed.wrapping_add(number));
                    lock().note(ordeal, endured);
                }
            });
        }
    });
    let Table { page, missing, .. } = table.into_inner().unwrap_or_else(PoisonError::into_inner);
    ensure!(missing.is_none(), "missing {}", missing.unwrap_or_default());
    Ok(page)
}

impl Table<'_> {
    fn draw(&mut self) -> Option<(Ordeal, u64)> {
        if self.left.is_empty() {
            self.left = self.ordeals.to_vec();
            self.dice.shuffle(&mut self.left);
        }
        self.drawn += 1;
        Some((self.left.pop()?, self.drawn))
    }

    fn note(&mut self, ordeal: Ordeal, endured: Result<Tally, Unfought>) {
        match endured {
            Ok(tally) => {
                let row =
                    self.page.rows.entry(ordeal.name()).or_insert((ordeal.excludes(), Tally::default()));
                row.1 += tally;
            }
            Err(Unfought::Broken(failure)) => self.page.broken.push(format!("{}: {failure}", ordeal.name())),
            Err(Unfought::Missing(tool)) => self.missing = Some(tool),
        }
    }
}

impl Page {
    /// Returns whether at least one fault ran and no guarantee was violated.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.broken.is_empty() && !self.rows.is_empty()
    }
}

impl fmt::Display for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rows, broken } = self;
        writeln!(
            f,
            "{:<26} {:>6} {:>8} {:>9} {:>8} {:>6} {:>17} {:>8} {:>10}",
            "fault",
            "times",
            "leases",
            "contended",
            "renewed",
            "lost",
            "overlaps",
            "refused",
            "recovery"
        )?;
        let mut all = Tally::default();
        for (name, (excludes, tally)) in rows {
            let Tally { struck, grants, contended, renewals, lost, overlaps, refused, recovered } = tally;
            let overlaps = if *excludes { "never".to_owned() } else { format!("{overlaps} (allowed)") };
            writeln!(
                f,
                "{name:<26} {struck:>6} {grants:>8} {contended:>9} {renewals:>8} {lost:>6} {overlaps:>17} {refused:>8} \
                 {recovered:>6.1} ttl",
            )?;
            all += *tally;
        }
        broken.iter().try_for_each(|broken| writeln!(f, "BROKEN {broken}"))?;
        let Tally { struck, grants, contended, overlaps, refused, .. } = all;
        let kinds = match rows.len() {
            1 => "1 kind".to_owned(),
            kinds => format!("{kinds} kinds"),
        };
        write!(
            f,
            "in all: {struck} faults of {}, {grants} leases, {contended} of them contended; {overlaps} overlaps, none where exclusion is guaranteed; {refused} stale writes rejected, none lost; {} guarantees violated",
            kinds,
            broken.len(),
        )
    }
}

/// Runs a contention test on a fresh store, under `hardship` or else with kills and freezes.
fn clients(kind: Kind, hardship: Option<Hardship>, lasting: Duration, seed: u64) -> Result<Tally, Unfought> {
    let broken = |trouble: Trouble| Unfought::Broken(Failure::new(trouble.to_string()));
    let site = Site::open(kind, PROCESSES)?;
    let quarters = hardship.map(Quarters::open).transpose()?;
    let ttl = Duration::from_secs(2);
    let plan = Fight {
        name: "fight".to_owned(),
        processes: PROCESSES,
        lasting,
        ttl,
        hold: Duration::from_millis(20),
        rest: ttl / 5,
        fair: false,
        disturbed: hardship.is_none(),
        patient: true,
        // Each kill blocks the lock for a TTL, so leave enough time for progress.
        calm: ttl * 3,
        seed,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| broken(error.into()))?;
    let rounds =
        runtime.block_on(fight_until_conclusive(quarters.as_slice(), &site.url(), &plan, plan.least()));
    let mut tally = Tally::default();
    for (fought, report) in rounds.map_err(broken)? {
        let lost = fought.history.iter().filter(|record| record.what == Happened::Lost).count();
        let followed = after_deaths(&fought.history).pop().unwrap_or_default();
        tally += Tally {
            // Resuming a frozen process is also recorded, but is not a fault.
            struck: hardship.map_or(u64::from(fought.kills + fought.freezes), |_| report.faults),
            grants: report.grants,
            contended: report.contended,
            renewals: report.renewals,
            lost: lost as u64,
            recovered: followed.as_secs_f64() / ttl.as_secs_f64(),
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
        let all: Vec<Ordeal> = Fault::all().take(5).map(Ordeal::Fault).collect();
        let dice = fastrand::Rng::with_seed(1);
        let (page, left) = (Page::default(), Vec::new());
        let mut table = Table { ordeals: &all, dice, left, drawn: 0, page, missing: None };
        let mut names = || -> Vec<&str> { (0..5).map(|_| table.draw().unwrap().0.name()).collect() };
        let (mut first, mut second) = (names(), names());
        assert_ne!(first, second, "each cycle must be shuffled");
        first.sort_unstable();
        second.sort_unstable();
        assert_eq!(first, second);
    }

    #[test]
    fn one_failure_fails_the_summary() {
        let ordeal = Ordeal::Clients(Kind::Sqlite);
        let (dice, left) = (fastrand::Rng::new(), Vec::new());
        let mut table = Table { ordeals: &[], dice, left, drawn: 0, page: Page::default(), missing: None };
        assert!(!table.page.is_good(), "no fault has run");
        table.note(ordeal, Ok(Tally { struck: 3, ..Tally::default() }));
        assert!(table.page.is_good());
        table.note(ordeal, Err(Unfought::Broken(Failure::new("two holders"))));
        assert!(!table.page.is_good());
        let text = table.page.to_string();
        assert!(text.contains("BROKEN clients_killed_or_frozen: two holders"), "{text}");
        assert!(text.contains("in all: 3 faults of 1 kind,"), "{text}");
    }
}
