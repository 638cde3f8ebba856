//! Checks the history of a chaos test against the guarantees for its fault.

mod tally;

use std::collections::HashMap;
use std::time::Duration;

use leasehold_conformance::{Check, ClaimKey, Happened, Record, Report, Violation, check_history, ensure};
use leasehold_core::BootTime;
use leasehold_witness::Books;

use super::catalog::{Blow, Fault, Harm, Plight};
use super::environment::{Stroke, Struck};
pub use tally::Tally;

/// The deadline for notifying a holder after data loss or failover: the next renewal starts within a third of
/// the TTL and may take a quarter.
fn told_after(ttl: Duration) -> Duration {
    ttl * 2 / 3
}

/// The tolerance for scheduling delays.
const LATE: Duration = Duration::from_millis(100);

/// The results of one round.
#[derive(Debug)]
pub struct Fought {
    fault: &'static Fault,
    seed: u64,
    strokes: Vec<Stroke>,
    report: Report,
    /// Claims whose holder was notified too late after expiry or data loss.
    believed: Vec<(ClaimKey, Duration)>,
    /// Overlaps that no fault explains or that lasted too long, with their times.
    unexplained: Vec<String>,
    /// Leases that were lost.
    lost: u64,
    endangered: u64,
    /// Grants, renewals and releases while the fault struck.
    meanwhile: Meanwhile,
    books: Books,
    recovered: Vec<Option<Duration>>,
    left: Vec<String>,
    /// The worst observed wake-up delay.
    pub starved: Duration,
}

/// Events that occurred during a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Meanwhile {
    grants: u64,
    renewals: u64,
    releases: u64,
    lost: u64,
}

/// A lease, reconstructed from the history.
#[derive(Debug, Clone, Copy)]
struct Held {
    from: BootTime,
    until: BootTime,
    /// When it was released or reported lost.
    ended: Option<BootTime>,
    lost: bool,
}

impl Fought {
    pub(super) fn new(
        fault: &'static Fault,
        seed: u64,
        struck: Struck,
        history: Vec<Record>,
        books: Books,
        recovered: Vec<Option<Duration>>,
        left: Vec<String>,
    ) -> Self {
        let Struck { strokes, wakes, endangered, starved } = struck;
        let report = check_history(&history);
        let held = leases(&history);
        let mut believed = believed_after_end(&held);
        if fault.forgets {
            believed.extend(believed_what_is_gone(&held, &strokes, told_after(fault.ttl)));
        }
        // A server bug on resuming does not excuse overlaps from before the resume.
        let excused = if fault.revokes() { &wakes } else { &strokes };
        let unexplained = unexplained(&report.violations, &held, excused, told_after(fault.ttl));
        let lost = held.values().filter(|held| held.lost).count() as u64;
        let meanwhile = meanwhile(&history, &strokes);
        Self {
            fault,
            seed,
            strokes,
            report,
            believed,
            unexplained,
            lost,
            endangered,
            meanwhile,
            books,
            recovered,
            left,
            starved,
        }
    }

    /// Returns whether there was no safety violation. Unlike missed deadlines, those cannot result from a
    /// slow machine.
    pub(super) fn is_safe(&self) -> bool {
        self.violations().is_empty() && self.books.lost == 0
    }

    /// Returns the violations that this fault does not permit.
    fn violations(&self) -> Vec<&Violation> {
        let counts = |violation: &&Violation| match violation {
            Violation::Overlap { .. } => self.fault.exclusion,
            _ => true,
        };
        self.report.violations.iter().filter(counts).collect()
    }

    fn overlaps(&self) -> usize {
        let overlap = |violation: &&Violation| matches!(violation, Violation::Overlap { .. });
        self.report.violations.iter().filter(overlap).count()
    }

    /// Checks the round.
    ///
    /// # Errors
    ///
    /// Returns the first violated guarantee.
    pub fn judge(&self) -> Check {
        let violations = self.violations();
        ensure!(violations.is_empty(), "{} of {self}", told(&violations));
        ensure!(self.books.lost == 0, "accepted writes were lost or reordered: {self}");
        ensure!(self.believed.is_empty(), "not notified in time: {:?} of {self}", self.believed);
        if self.fault.revokes() || self.fault.replaces() {
            let Self { unexplained, .. } = self;
            ensure!(unexplained.is_empty(), "no failover explains the overlaps of {unexplained:?}: {self}");
        }
        let late = self.recovered.iter().position(Option::is_none);
        ensure!(
            late.is_none(),
            "client {late:?} acquired no lock within {} TTLs of the last fault: {self}",
            self.fault.recovery()
        );
        ensure!(self.left.is_empty(), "{:?} leaked after all clients exited: {self}", self.left);
        if self.fault.blow == Blow::Fill {
            let Meanwhile { renewals, releases, grants: _, lost } = self.meanwhile;
            ensure!(lost == 0, "a lease was lost while the server was full: {self}");
            ensure!(
                renewals > 0 && releases > 0,
                "no renewals or releases while the server was full: {self}"
            );
        }
        if self.fault.exclusion && !matches!(self.fault.blow, Blow::StepBack) {
            ensure!(
                self.books.lost_open == 0,
                "{} unfenced writes were lost: {self}",
                self.books.lost_open
            );
        }
        Ok(())
    }

    /// Checks that enough happened in these rounds, taken together, for a pass to be meaningful.
    pub(super) fn conclusive(rounds: &[Self]) -> Check {
        let Some(last) = rounds.last() else {
            return Err(leasehold_conformance::Failure::new("no round was run"));
        };
        let sum = |count: fn(&Self) -> u64| rounds.iter().map(count).sum::<u64>();
        let strokes = sum(|round| round.strokes.len() as u64);
        let (grants, contended) = (sum(|round| round.report.grants), sum(|round| round.report.contended));
        ensure!(strokes > 0 && grants >= 5 * strokes && contended >= strokes, "inconclusive, too few events: {last}");
        let is_felt = matches!(
            last.fault.blow,
            Blow::Split(_)
                | Blow::Elected(_, Harm::Freeze | Harm::AllStopped | Harm::Revoke)
                | Blow::Database(_, Plight::Stopped | Plight::Freeze)
        );
        let was_felt = !is_felt || rounds.iter().any(|round| round.endangered + round.lost > 0);
        ensure!(was_felt, "inconclusive, no client noticed the fault: {last}");
        Ok(())
    }
}

fn told(violations: &[&Violation]) -> String {
    violations.iter().take(5).map(|violation| format!("{violation:?}")).collect::<Vec<_>>().join(", ")
}

fn leases(history: &[Record]) -> HashMap<ClaimKey, Held> {
    let mut ordered: Vec<&Record> = history.iter().collect();
    ordered.sort_by_key(|record| record.at);
    let mut held: HashMap<ClaimKey, Held> = HashMap::new();
    for record in ordered {
        let key = (record.process, record.claim);
        match (&record.what, held.get_mut(&key)) {
            (Happened::Granted { valid_until, .. }, _) => {
                held.insert(key, Held { from: record.at, until: *valid_until, ended: None, lost: false });
            }
            (Happened::Renewed { valid_until }, Some(lease)) => lease.until = *valid_until,
            (Happened::ReleaseCalled, Some(lease)) => lease.ended = Some(record.at),
            (Happened::Lost, Some(lease)) => (lease.ended, lease.lost) = (Some(record.at), true),
            _ => {}
        }
    }
    held
}

/// Finds leases that were neither released by their expiry nor reported lost right after it.
fn believed_after_end(held: &HashMap<ClaimKey, Held>) -> Vec<(ClaimKey, Duration)> {
    let late = held.iter().filter_map(|(key, lease)| {
        let over = lease.ended.map(|ended| ended.since(lease.until))?;
        (over > LATE).then_some((*key, over))
    });
    late.collect()
}

/// Finds holders that were notified too late after the store lost their lease.
fn believed_what_is_gone(
    held: &HashMap<ClaimKey, Held>,
    strokes: &[Stroke],
    told: Duration,
) -> Vec<(ClaimKey, Duration)> {
    let mut found = Vec::new();
    for (key, lease) in held {
        let end = lease.ended.unwrap_or(lease.until).min(lease.until);
        for Stroke { from, to } in strokes {
            // A grant during the fault may have come before or after the data loss.
            if lease.from < *from && end > to.after(told + LATE) {
                found.push((*key, end.since(*to)));
            }
        }
    }
    found
}

/// Describes the overlaps that fall outside a failover and its notification deadline.
fn unexplained(
    violations: &[Violation],
    held: &HashMap<ClaimKey, Held>,
    strokes: &[Stroke],
    told: Duration,
) -> Vec<String> {
    let over = |lease: &Held| lease.ended.unwrap_or(lease.until).min(lease.until);
    let explains = |stroke: &Stroke, key: &ClaimKey, others: &[ClaimKey]| {
        let told = stroke.to.after(told + LATE);
        let within = |lease: &Held| (stroke.from..=told).contains(&lease.from);
        let over = |lease: &Held| over(lease) <= told;
        held.get(key).is_some_and(within) && others.iter().all(|other| held.get(other).is_some_and(over))
    };
    let tell = |key: &ClaimKey, others: &[ClaimKey]| {
        let from = held.get(key)?.from;
        let last = strokes.iter().rfind(|stroke| stroke.from <= from)?;
        let others = others.iter().filter_map(|other| held.get(other)).map(over).max()?;
        let [came, left] = [from, others].map(|at| at.since(last.to).as_secs_f64());
        Some(format!(
            "{key:?} was granted {came:.3} s after the last fault, and the other leases ended after {left:.3} s"
        ))
    };
    let bad = violations.iter().filter_map(|violation| match violation {
        Violation::Overlap { key, others } if !strokes.iter().any(|stroke| explains(stroke, key, others)) => {
            Some(tell(key, others).unwrap_or_else(|| format!("{key:?} was granted before any fault")))
        }
        _ => None,
    });
    bad.collect()
}

fn meanwhile(history: &[Record], strokes: &[Stroke]) -> Meanwhile {
    let mut seen = Meanwhile::default();
    for record in history {
        if !strokes.iter().any(|stroke| (stroke.from..=stroke.to).contains(&record.at)) {
            continue;
        }
        match record.what {
            Happened::Granted { .. } => seen.grants += 1,
            Happened::Renewed { .. } => seen.renewals += 1,
            Happened::Released => seen.releases += 1,
            Happened::Lost => seen.lost += 1,
            _ => {}
        }
    }
    seen
}

#[cfg(test)]
mod tests {
    use leasehold_core::{LockMode, LockName, QueuePolicy, Token};

    use super::*;
    use crate::chaos::runner::TTL;

    const MS: u64 = 1_000_000;

    /// A test history with times in milliseconds. The fault is injected at 1,000.
    struct Told(Vec<Record>);

    impl Told {
        fn tell(&mut self, at: u64, process: u32, claim: u64, what: Happened) {
            self.0.push(Record { at: BootTime::from_nanos(at * MS), process, claim, what });
        }

        fn asks(&mut self, at: u64, process: u32, claim: u64) {
            let name = LockName::parse("x").unwrap();
            let asked =
                Happened::Asked { name, attempt: 1, turn: QueuePolicy::Any, share: LockMode::EXCLUSIVE };
            self.tell(at, process, claim, asked);
        }

        fn gets(&mut self, at: u64, process: u32, claim: u64, token: u64, until: u64) {
            let (token, valid_until) = (Token::new(token).unwrap(), BootTime::from_nanos(until * MS));
            self.tell(at, process, claim, Happened::Granted { token, valid_until });
        }
    }

    fn good() -> Told {
        good_from(0)
    }

    fn good_from(start: u64) -> Told {
        let mut told = Told(Vec::new());
        for turn in 0..10_u64 {
            let (at, process) = (start + turn * 300, u32::try_from(turn % 2).unwrap());
            told.asks(at.saturating_sub(100), process, turn + 1);
            told.gets(at + 1, process, turn + 1, turn + 2, at + 900);
            told.tell(at + 290, process, turn + 1, Happened::ReleaseCalled);
            told.tell(at + 291, process, turn + 1, Happened::Released);
        }
        told
    }

    fn judged(fault: &str, told: &Told, books: Books, recovered: Option<Duration>) -> Check {
        let at = |at: u64| BootTime::from_nanos(at * MS);
        let strokes = vec![Stroke { from: at(1000), to: at(1010) }];
        let wakes = vec![Stroke { from: at(1010), to: at(1010) }];
        let struck = Struck { strokes, wakes, ..Struck::default() };
        let fault = Fault::named(fault).unwrap();
        Fought::new(fault, 1, struck, told.0.clone(), books, vec![recovered], Vec::new()).judge()
    }

    fn judge(fault: &str, told: &Told) -> Check {
        judged(fault, told, Books::default(), Some(TTL))
    }

    #[test]
    fn valid_history_passes_under_every_fault() {
        for fault in Fault::all().filter(|fault| fault.blow != Blow::Fill) {
            judge(fault.name, &good()).unwrap();
        }
        assert!(judge("full", &good()).is_err(), "no renewal was seen while it was full");
    }

    #[test]
    fn overlap_fails_where_exclusion_is_guaranteed() {
        let mut told = good();
        told.asks(3100, 7, 1);
        told.gets(3110, 7, 1, 50, 4000);
        told.asks(3120, 8, 1);
        told.gets(3130, 8, 1, 51, 4000);
        assert!(judge("stopped", &told).unwrap_err().to_string().contains("Overlap"));
        judge("flushed", &told).unwrap();
    }

    #[test]
    fn failover_excuses_overlap_until_the_notification_deadline() {
        let overlap = |old_until: u64| {
            let mut told = Told(Vec::new());
            told.asks(900, 7, 1);
            told.gets(905, 7, 1, 1, old_until);
            told.asks(1000, 8, 1);
            told.gets(1005, 8, 1, 2, 1500);
            judge("failover_behind", &told)
        };
        overlap(1700).unwrap();
        assert!(overlap(1900).unwrap_err().to_string().contains("no failover explains"));
        let mut told = good();
        told.asks(3100, 7, 1);
        told.gets(3110, 7, 1, 50, 3200);
        told.asks(3120, 8, 1);
        told.gets(3130, 8, 1, 51, 4000);
        assert!(judge("failover_behind", &told).unwrap_err().to_string().contains("no failover explains"));
    }

    #[test]
    fn only_a_resumed_leader_excuses_overlap() {
        let overlap = |old: u64, at: u64| {
            let mut told = Told(Vec::new());
            told.asks(old - 10, 7, 1);
            told.gets(old, 7, 1, 1, at + 500);
            told.asks(at - 10, 8, 1);
            told.gets(at, 8, 1, 2, at + 1500);
            judge("etcd_leader_stopped", &told)
        };
        // The leader is paused from 1000 to 1010.
        overlap(900, 1015).unwrap();
        for at in [1005, 3000] {
            let failure = overlap(900, at).unwrap_err().to_string();
            assert!(failure.contains("no failover explains"), "{at}: {failure}");
        }
    }

    #[test]
    fn decreasing_token_always_fails() {
        let mut told = good();
        told.asks(3100, 7, 1);
        told.gets(3110, 7, 1, 3, 4000);
        for fault in ["stopped", "flushed", "clock_forward"] {
            assert!(judge(fault, &told).unwrap_err().to_string().contains("TokenOrder"), "{fault}");
        }
    }

    #[test]
    fn lost_writes_fail_if_fenced_or_exclusion_is_guaranteed() {
        let lost = Books { lost: 1, ..Books::default() };
        assert!(judged("flushed", &good(), lost, Some(TTL)).is_err());
        let open = Books { lost_open: 1, ..Books::default() };
        judged("flushed", &good(), open, Some(TTL)).unwrap();
        assert!(judged("cut", &good(), open, Some(TTL)).is_err());
    }

    #[test]
    fn client_that_never_recovers_fails() {
        assert!(judged("cut", &good(), Books::default(), None).is_err());
    }

    #[test]
    fn late_loss_notification_fails() {
        // Granted before the data loss, and wrongly renewed after it.
        let mut told = good_from(10_000);
        told.asks(900, 7, 1);
        told.gets(910, 7, 1, 1, 1800);
        let until = BootTime::from_nanos(2200 * MS);
        told.tell(1240, 7, 1, Happened::Renewed { valid_until: until });
        let failure = judge("flushed", &told).unwrap_err().to_string();
        assert!(failure.contains("not notified in time"), "{failure}");
        judge("cut", &told).unwrap();
        // The loss is reported long after expiry.
        told.tell(2400, 7, 1, Happened::Lost);
        assert!(judge("cut", &told).unwrap_err().to_string().contains("not notified in time"));
    }
}
