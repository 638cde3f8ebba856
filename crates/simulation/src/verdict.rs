//! What came of a story, held to what is promised whatever befalls.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_conformance::{ClaimKey, Happened, Record, Report, Violation, check_history};
use leasehold_core::BootTime;
use leasehold_witness::Books;

use crate::buggify::Point;
use crate::misfortune::Misfortune;
use crate::story::HOSTS;

/// One misfortune, and when it struck.
#[derive(Debug, Clone, Copy)]
pub struct Stroke {
    /// Which.
    pub what: Misfortune,
    /// Whether two may hold a lock because of it.
    pub breaks: bool,
    /// From then on ..
    pub from: BootTime,
    /// .. until then.
    pub to: BootTime,
    /// Whether a program that knows nothing of leases lost its lock before its time.
    pub robbed: bool,
}

/// All that was seen of a story.
#[derive(Debug)]
pub struct Told {
    /// It follows from this.
    pub seed: u64,
    /// For how long leases were taken.
    pub ttl: Duration,
    /// How much time went by in it.
    pub lasted: Duration,
    /// What befell them.
    pub strokes: Vec<Stroke>,
    /// How often each buggify point fired.
    pub fired: BTreeMap<Point, u64>,
    /// What was written.
    pub books: Books,
    /// After how long each host had got a lock when all was over; `None` for one that did not.
    pub recovered: Vec<Option<Duration>>,
    /// Keys that nobody has any use for.
    pub left: Vec<String>,
    /// What clients failed with that no misfortune explains.
    pub troubles: Vec<String>,
    /// What all of them saw.
    pub history: Vec<Record>,
}

impl Told {
    /// What happened that must not, and the report on all that did.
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
            wrong.push(format!("process {} lost a lease, and nothing had happened to it", record.process));
        }
        let robbed = self.strokes.iter().filter(|stroke| stroke.robbed);
        if robbed.into_iter().any(|stroke| !self.befell(stroke.to, |what| !what.keeps_exclusion())) {
            wrong.push("a lock was taken away from a program that knows nothing of leases".to_owned());
        }
        if self.books.lost > 0 {
            wrong.push(format!("{} writes are lost that were accepted with a token", self.books.lost));
        }
        let breaks = self.strokes.iter().any(|stroke| stroke.breaks);
        if self.books.lost_open > 0 && !breaks {
            wrong.push(format!("{} writes under the lock alone are lost", self.books.lost_open));
        }
        let late = self.recovered.iter().filter(|wait| wait.is_none()).count();
        if late > 0 {
            wrong.push(format!("{late} hosts got nothing after all was over"));
        }
        if !self.left.is_empty() {
            wrong.push(format!("nobody is there, and these are: {}", self.left.join(", ")));
        }
        (wrong, report)
    }

    /// Whether such a misfortune had struck shortly before this moment.
    fn befell(&self, moment: BootTime, such: impl Fn(Misfortune) -> bool) -> bool {
        let mut strokes = self.strokes.iter().filter(|stroke| such(stroke.what));
        strokes.any(|stroke| (stroke.from..=stroke.to.after(self.ttl * 2)).contains(&moment))
    }

    /// Whether this is the tenure of a lease that somebody else of its host had before. Hosts hand on what they have not
    /// heard that the store forgot, under tokens from before that: lower ones than whoever has it from the store since, so
    /// that what checks them refuses these writers.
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

    /// Whether this lease began while leases may have been lost of which their holders had not heard: a store that
    /// forgot them, or whose clock ran away, explains two holders until the old lease is over by its holder's own clock.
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
