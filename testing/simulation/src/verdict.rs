//! Checks a scenario's results against the guarantees.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_conformance::{ClaimKey, Happened, Record, Report, Violation, check_history};
use leasehold_core::BootTime;
use leasehold_witness::Books;

use crate::buggify::Point;
use crate::faults::Misfortune;
use crate::scenario::HOSTS;

/// An injected fault and its time span.
#[derive(Debug, Clone, Copy)]
pub struct Stroke {
    /// The fault.
    pub what: Misfortune,
    /// Whether the fault may break mutual exclusion.
    pub breaks: bool,
    /// The start time.
    pub from: BootTime,
    /// The end time.
    pub to: BootTime,
    /// Whether a third-party client lost its lock before it expired.
    pub robbed: bool,
}

/// Everything observed in a scenario.
#[derive(Debug)]
pub struct Told {
    /// The scenario's seed.
    pub seed: u64,
    /// The lease TTL.
    pub ttl: Duration,
    /// The simulated duration.
    pub lasted: Duration,
    /// The injected faults.
    pub strokes: Vec<Stroke>,
    /// How often each buggify point fired.
    pub fired: BTreeMap<Point, u64>,
    /// The ledger of protected writes.
    pub books: Books,
    /// Each host's time to acquire a lock after the last fault, or `None` if it never did.
    pub recovered: Vec<Option<Duration>>,
    /// Leaked keys.
    pub left: Vec<String>,
    /// Client errors that no fault explains.
    pub troubles: Vec<String>,
    /// The history that all clients recorded.
    pub history: Vec<Record>,
}

impl Told {
    /// Returns the violations, and the history checker's report.
    #[must_use]
    pub fn judge(&self) -> (Vec<String>, Report) {
        let report = check_history(&self.history);
        let mut wrong = self.troubles.clone();
        for violation in &report.violations {
            let excused = match violation {
                Violation::Overlap { key, .. } => self.explains(*key),
                Violation::TokenOrder { keys: [_, later] } => {
                    self.explains(*later) && self.was_handed_on(*later)
                }
                _ => false,
            };
            if !excused {
                wrong.push(format!("{violation:?}"));
            }
        }
        let lost = self.history.iter().filter(|record| record.what == Happened::Lost);
        for record in lost.filter(|record| !self.befell(record.at, Misfortune::may_cost_leases)) {
            wrong.push(format!("process {} lost a lease without a fault", record.process));
        }
        let robbed = self.strokes.iter().filter(|stroke| stroke.robbed);
        if robbed.into_iter().any(|stroke| !self.befell(stroke.to, |what| !what.keeps_exclusion())) {
            wrong.push("a third-party client lost its lock".to_owned());
        }
        if self.books.lost > 0 {
            wrong.push(format!("{} fenced writes were lost", self.books.lost));
        }
        let breaks = self.strokes.iter().any(|stroke| stroke.breaks);
        if self.books.lost_open > 0 && !breaks {
            wrong.push(format!("{} unfenced writes were lost", self.books.lost_open));
        }
        let late = self.recovered.iter().filter(|wait| wait.is_none()).count();
        if late > 0 {
            wrong.push(format!("{late} hosts acquired no lock after the last fault"));
        }
        if !self.left.is_empty() {
            wrong.push(format!("keys leaked after all clients exited: {}", self.left.join(", ")));
        }
        (wrong, report)
    }

    /// Returns whether a matching fault was active at or shortly before `moment`.
    fn befell(&self, moment: BootTime, such: impl Fn(Misfortune) -> bool) -> bool {
        let mut strokes = self.strokes.iter().filter(|stroke| such(stroke.what));
        strokes.any(|stroke| (stroke.from..=stroke.to.after(self.ttl * 2)).contains(&moment))
    }

    /// Returns whether this tenure came from a local handoff. A host that has not noticed the store's data
    /// loss keeps handing off with its old tokens. Those are lower than any new grant's, so fencing rejects
    /// their writes.
    fn was_handed_on(&self, key: ClaimKey) -> bool {
        let granted = || {
            self.history.iter().filter_map(|record| match record.what {
                Happened::Granted { token, valid_until } => {
                    Some(((record.process, record.claim), token, valid_until))
                }
                _ => None,
            })
        };
        let host = |(process, _): ClaimKey| process as usize % HOSTS;
        let Some((_, token, until)) = granted().find(|(other, ..)| *other == key) else { return false };
        granted().any(|(other, before, end)| host(other) == host(key) && before < token && end == until)
    }

    /// Returns whether this lease began while an earlier one may have been lost unnoticed. Data loss or a
    /// clock jump explains two holders until the old lease expires by its holder's clock.
    fn explains(&self, key: ClaimKey) -> bool {
        let granted = self.history.iter().find(|record| {
            (record.process, record.claim) == key && matches!(record.what, Happened::Granted { .. })
        });
        granted.is_some_and(|record| {
            self.strokes
                .iter()
                .filter(|stroke| stroke.breaks)
                .any(|stroke| (stroke.from..=stroke.to.after(self.ttl)).contains(&record.at))
        })
    }
}
