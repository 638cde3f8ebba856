//! What a run that holds the lock can settle about the runs before it.
//!
//! A result follows its release, so it may be a moment away. The ending of an attempt is stored before the release, so the
//! attempts can tell at once. Any other open start is left to a monitor, unless too many have piled up.

use std::time::Duration;

use super::format::Dated;
use super::merged::Entry;
use super::starts::{StoredStart, Tracking};
use super::vanished::FiringEnd;
use crate::history::{EndedRun, Outcome, RecordText};
use crate::jobs::facts::attempts::StoredAttempt;
use crate::jobs::facts::definition::Counts;
use crate::jobs::outcome::AttemptEnd;
use crate::markers::{PeriodSlot, Relation};

/// A run that finds more open starts than this reads the lock's holders.
const MAX_OPEN_STARTS: usize = 16;
/// It leaves this many of the starts without a lease open, because their results may be on their way.
const SPARED_STARTS: usize = 8;

/// What a run has read under its lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence<'a> {
    pub(crate) slot: Option<&'a PeriodSlot>,
    /// The attempts of its series, at every slot.
    pub(crate) attempts: &'a [StoredAttempt],
    /// The lock's holders, if the entry [needs them](Entry::has_too_many_open_starts).
    pub(crate) holders: Option<&'a [leasehold_core::Entry]>,
}

impl Evidence<'_> {
    /// Returns the attempt with this token, as its ending or else its start has it.
    fn attempt(&self, token: u64) -> Option<&StoredAttempt> {
        let markers = self.attempts.iter().filter(|attempt| attempt.text.token == token);
        markers.max_by_key(|attempt| attempt.text.end.is_some())
    }
}

/// What the attempts show of a start without a result.
enum Fate {
    Unknown,
    /// It has succeeded, was stopped in order, or is an earlier attempt at the same slot, which has its record.
    Settled,
    /// It has ended for this reason, and the later slot takes away its retry.
    Failed(String),
    /// It has left no ending, and the later slot takes away its takeover.
    Vanished,
}

impl Entry {
    pub(crate) fn has_too_many_open_starts(&self) -> bool {
        self.open_starts().len() > MAX_OPEN_STARTS
    }

    /// Returns the failures that a starting run has found, and notes which starts have ended.
    pub(super) fn settle_earlier_runs(
        &mut self,
        own: &Tracking,
        counts: Counts,
        evidence: Evidence<'_>,
        now: u64,
    ) -> Vec<Dated> {
        let mut draft = Draft { entry: self.clone(), facts: Vec::new(), now };
        if counts == Counts::Fully {
            draft.give_up_superseded_retry(evidence);
        }
        let mut starts = self.starts.clone();
        starts.sort_by_key(StoredStart::token);
        for start in &starts {
            draft.settle_by_attempts(start, own, evidence);
        }
        if let Some(holders) = evidence.holders {
            draft.settle_oldest(holders);
        }
        self.ended = draft.entry.ended;
        draft.facts
    }
}

/// New facts, each of which builds on those before it.
struct Draft {
    entry: Entry,
    facts: Vec<Dated>,
    now: u64,
}

impl Draft {
    fn add(&mut self, fact: Dated) {
        self.entry.add(String::new(), fact.clone(), Duration::ZERO);
        self.facts.push(fact);
    }

    fn add_vanished(&mut self, start: &StoredStart) {
        let run = self.entry.run_without_result(start, EndedRun::VANISHED);
        self.add(self.entry.on_vanished(start, run, FiringEnd::GivenUp(Duration::ZERO), self.now));
    }

    /// Gives up the firing of the last run, if that has failed and a later slot takes away its retry.
    ///
    /// A run that was stopped in order has not failed: a deployment may restart a scheduler just before its next firing.
    fn give_up_superseded_retry(&mut self, evidence: Evidence<'_>) {
        let entry = &self.entry;
        let (Some(start), Some(failed), Some(slot)) = (entry.last_start(), &entry.failed, evidence.slot)
        else {
            return;
        };
        let (Some(run), Some(_)) = (&start.run, failed.retry_within) else { return };
        let is_counted = entry.failed_firings.as_ref().is_some_and(|firings| firings.ends_with(failed));
        let has_succeeded = entry.succeeded.as_ref().is_some_and(|ok| ok.token >= Some(run.token));
        if failed.token != Some(run.token) || is_counted || has_succeeded {
            return;
        }
        let has_vanished = failed.reason.as_deref() == Some(EndedRun::VANISHED);
        let has_failed = match evidence.attempt(run.token) {
            Some(attempt) => !matches!(attempt.text.end, Some(AttemptEnd::Succeeded | AttemptEnd::Stopped)),
            None => failed.reason.as_deref() != Some(RecordText::STOPPED),
        };
        let is_superseded = match slot.relation_to(&run.work) {
            Relation::Earlier => true,
            // As after an edit of the schedule. A retry may still come from a host with the other one.
            Relation::Other => has_vanished,
            Relation::Same | Relation::Later => false,
        };
        if has_failed && is_superseded {
            let end = FiringEnd::GivenUp(Duration::ZERO);
            self.add(entry.failure_of_start(start, failed.clone(), end, self.now));
        }
    }

    fn settle_by_attempts(&mut self, start: &StoredStart, own: &Tracking, evidence: Evidence<'_>) {
        let Some(token) = start.token() else { return };
        if token == own.token || self.entry.ended.contains(&token) {
            return;
        }
        match fate(start, own, evidence) {
            Fate::Unknown => {}
            Fate::Settled => drop(self.entry.ended.insert(token)),
            Fate::Failed(reason) => {
                let run = self.entry.run_without_result(start, &reason);
                let end = FiringEnd::GivenUp(Duration::ZERO);
                self.add(self.entry.failure_of_start(start, run, end, self.now));
            }
            Fate::Vanished => self.add_vanished(start),
        }
    }

    /// Stores the oldest starts without a lease as vanished.
    fn settle_oldest(&mut self, holders: &[leasehold_core::Entry]) {
        let open = self.entry.open_starts().into_iter();
        let mut unheld: Vec<_> = open.filter(|start| !self.entry.is_held(start, holders)).cloned().collect();
        unheld.truncate(unheld.len().saturating_sub(SPARED_STARTS));
        for start in &unheld {
            self.add_vanished(start);
        }
    }
}

fn fate(start: &StoredStart, own: &Tracking, evidence: Evidence<'_>) -> Fate {
    let (Some(run), Some(slot)) = (&start.run, evidence.slot) else { return Fate::Unknown };
    let attempt = evidence.attempt(run.token);
    // The marker of an attempt may expire before its lease, but an ending lasts for two periods from its release.
    let series = start.tracking.as_ref().and_then(|tracking| tracking.attempts.as_ref());
    let is_in_series = attempt.is_some() || (series.is_some() && series == own.attempts.as_ref());
    if !is_in_series {
        return Fate::Unknown;
    }
    match (attempt.and_then(|attempt| attempt.text.end), slot.relation_to(&run.work)) {
        (Some(AttemptEnd::Succeeded | AttemptEnd::Stopped), _) => Fate::Settled,
        (_, Relation::Same) if attempt.is_some() => Fate::Settled,
        (_, Relation::Same | Relation::Later | Relation::Other) => Fate::Unknown,
        (Some(AttemptEnd::Failed), Relation::Earlier) => Fate::Failed(Outcome::Failed.text()),
        (Some(AttemptEnd::Lost), Relation::Earlier) => Fate::Failed(Outcome::Lost.text()),
        (Some(AttemptEnd::Broken), Relation::Earlier) => Fate::Failed(EndedRun::BROKEN.to_owned()),
        (Some(AttemptEnd::Vanished) | None, Relation::Earlier) => Fate::Vanished,
    }
}
