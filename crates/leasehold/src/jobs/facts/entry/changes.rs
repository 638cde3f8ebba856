//! Decides which facts a run adds to its job's entry.

use std::time::Duration;

use super::earlier_runs::Evidence;
use super::failed_firings::FailedFirings;
use super::format::{Dated, Fact, RunLimits, StoredRun, UndonePeriod};
use super::merged::Entry;
use super::starts::{Starter, Tracking};
use crate::history::{AGE_TOLERANCE, EndedRun, RecordText, micros};
use crate::jobs::facts::days::Days;
use crate::jobs::facts::definition::{Counts, Definition, ListedRun};
use crate::jobs::facts::statement::RunningWork;

/// A run that is starting.
#[derive(Debug)]
pub(crate) struct Start<'a> {
    pub(crate) host: &'a str,
    pub(crate) run: Option<RunningWork>,
    /// The key for the marker of its start.
    pub(crate) key: String,
    /// `None` for a job inside another run, which stores no result of its own.
    pub(crate) tracking: Option<Tracking>,
    pub(crate) evidence: Evidence<'a>,
    /// The wall-clock time.
    pub(crate) now: u64,
}

impl Entry {
    /// Returns what this run is to the job.
    pub(crate) fn counts(&self, writer: ListedRun<'_>) -> Counts {
        if writer.state.is_for_earlier_firing {
            return Counts::Not;
        }
        self.definition.as_ref().map_or(Counts::Fully, |definition| definition.counts(writer))
    }

    /// Returns the definition that adds the job to the list or changes it, unless the list has that.
    pub(crate) fn new_definition(&self, writer: ListedRun<'_>) -> Option<Definition> {
        if self.counts(writer) != Counts::Fully {
            return None;
        }
        let mut new = Definition::after(self.definition.as_ref(), writer)?;
        if self.definition.is_none() && self.retired.is_some() {
            // Otherwise readers would take the limit from the records before the retirement.
            new.overdue_ms.get_or_insert(0);
        }
        Some(new)
    }

    /// Returns that definition as a fact, for a run that has `started` this long ago.
    pub(crate) fn definition_change(&self, writer: ListedRun<'_>, started: Duration) -> Option<Dated> {
        Some(Fact::Known(self.new_definition(writer)?).dated(self.first_seen.unwrap_or(started)))
    }

    /// Returns whether a later run or scheduler has stated the period since this long ago, as after a reload.
    fn is_redefined_since(&self, ago: Duration) -> bool {
        let is_stated = |listed: &Definition| listed.period.is_some() && !listed.is_inferred;
        self.defined < ago && self.definition.as_ref().is_some_and(is_stated)
    }

    /// Returns the last failure as that of a sibling, if this run would otherwise hide it.
    ///
    /// Without a scheduler, an hourly run after a failed daily one may be an edit, or a second line of the system's cron.
    /// So the failure stays until a daily run succeeds, or the day ends.
    fn failure_to_keep(&self, writer: ListedRun<'_>) -> Option<Dated> {
        let failed = self.failed.as_ref()?;
        let undone = self.undone.as_ref()?;
        if undone.has_ended(failed.ago) || self.succeeded.as_ref().is_some_and(|ok| ok.ago <= failed.ago) {
            return None;
        }
        let own = Definition::of(writer);
        if own.is_scheduled || own.period.is_none() || own.has_period(&undone.period) {
            return None;
        }
        let end = StoredRun {
            sibling: Some(undone.period.clone()),
            undone: Some(undone.clone()),
            ..StoredRun::of(failed.clone(), self.bad_days)
        };
        Some(Fact::Failed(end).dated(failed.ago))
    }

    /// Returns the facts to write when a run starts that counts fully or as a sibling.
    pub(crate) fn on_start(&mut self, writer: ListedRun<'_>, start: Start<'_>) -> Vec<Dated> {
        let Start { host, run, key, tracking, evidence, now } = start;
        let host = host.to_owned();
        let mut facts = Vec::from_iter(self.definition_change(writer, Duration::ZERO));
        let origin = if facts.is_empty() { self.origin_of_start(writer) } else { None };
        let counts = self.counts(writer);
        if let Some(own) = &tracking {
            facts.extend(self.settle_earlier_runs(own, counts, evidence, now));
        }
        let started = match (counts, run, tracking) {
            (Counts::Fully, run, tracking) => {
                facts.extend(self.failure_to_keep(writer));
                let limits = writer.state.role.has_scheduler().then(|| RunLimits::of(writer.settings));
                Fact::Started { host, run, limits, origin, tracking, key }
            }
            (Counts::AsSibling, Some(run), Some(tracking)) => {
                Fact::SiblingStarted { host, run, tracking, key }
            }
            (Counts::AsSibling | Counts::Not, ..) => return facts,
        };
        facts.push(started.dated(Duration::ZERO).written_at(now));
        facts
    }

    /// Returns the origin for a start to state, unless the stored definition has it. A line of the listed crontab states its
    /// own. Any other run passes on that of the start that it replaces.
    fn origin_of_start(&self, writer: ListedRun<'_>) -> Option<String> {
        let listed = self.definition.as_ref()?;
        let line = writer.state.line.as_ref();
        let line = line.filter(|line| line.crontab == listed.crontab && line.firings == listed.firings);
        let origin = line.and_then(|line| line.origin.clone()).or_else(|| listed.origin.clone());
        if origin != listed.origin || self.has_origin_of_start { origin } else { None }
    }

    /// Returns the facts to write with a history record, at the wall-clock time `now`. They close the start of its run.
    pub(crate) fn on_record(&mut self, writer: ListedRun<'_>, text: &RecordText, now: u64) -> Vec<Dated> {
        let own_start = self.starts.iter().find(|start| text.token.is_some() && start.token() == text.token);
        let sibling_key =
            own_start.filter(|start| start.starter == Starter::Sibling).map(|start| start.key.clone());
        let counts = match self.counts(writer) {
            // The guard of a killed run does not know its scheduler's other periods.
            Counts::Not if sibling_key.is_some() => Counts::AsSibling,
            counts => counts,
        };
        let mut facts = self.result_of_record(writer, counts, text, now);
        if let Some(own_key) = sibling_key {
            self.redundant.extend(self.keys.extract_if(.., |(_, key)| *key == own_key).map(|(_, key)| key));
        } else if let Some(token) = text.token
            && self.open_starts().iter().any(|start| start.token() == Some(token))
            && facts.iter().all(|dated| dated.fact.ended_token() != Some(token))
        {
            facts.push(Dated::closing([token].into()));
        }
        facts
    }

    /// Returns the facts that say how a run has ended. The next write also removes the failures of siblings that have
    /// succeeded, or that the scheduler no longer has.
    fn result_of_record(
        &mut self,
        writer: ListedRun<'_>,
        counts: Counts,
        text: &RecordText,
        now: u64,
    ) -> Vec<Dated> {
        let run = EndedRun::of(text, Duration::ZERO);
        // A scheduler's run lists its start a moment before its work begins, and the retirement may come in between.
        let lead = if writer.state.role.has_scheduler() { AGE_TOLERANCE } else { Duration::ZERO };
        let is_retired = self.definition.is_none()
            && self.retired.is_some_and(|retired| retired < run.started_ago() + lead);
        if is_retired || writer.state.is_for_earlier_firing {
            return Vec::new();
        }
        let own = Definition::of(writer);
        let is_resolved = |sibling: &String| {
            if own.has_period(sibling) {
                text.is_success()
            } else {
                writer.state.role.has_scheduler() && !writer.state.siblings.contains(sibling)
            }
        };
        let resolved =
            self.keys.extract_if(.., |((_, sibling), _)| sibling.as_ref().is_some_and(is_resolved));
        self.redundant.extend(resolved.map(|(_, key)| key));
        match counts {
            Counts::Fully => {
                let change = self.definition_change(writer, run.started_ago());
                let change = change.filter(|_| !self.is_redefined_since(run.started_ago()));
                let mut facts = Vec::from_iter(change);
                if text.is_success() || text.is_failure() {
                    facts.extend(self.failure_to_keep(writer));
                    let undone = UndonePeriod::of(&own, &run, now);
                    facts.push(self.end_of(run, undone, now).written_at(now));
                }
                facts
            }
            Counts::AsSibling if text.is_failure() => {
                let failure = StoredRun { sibling: own.period, ..self.stored_failure(run, now) };
                vec![Fact::Failed(failure).dated(Duration::ZERO)]
            }
            Counts::AsSibling if text.is_success() => Vec::from_iter(self.recovery_of_sibling(&own, &run)),
            Counts::AsSibling | Counts::Not => Vec::new(),
        }
    }

    /// Keeps the failure that a sibling's success ends, unless that success was its retry or its takeover.
    fn recovery_of_sibling(&self, own: &Definition, success: &EndedRun) -> Option<Dated> {
        let failed = self.sibling_failed.clone()?;
        let has_vanished = failed.reason.as_deref() == Some(EndedRun::VANISHED);
        let was_final = failed.retry_within.is_none() || (has_vanished && failed.slot != success.slot);
        if !was_final || !own.has_period(self.sibling_period.as_ref()?) {
            return None;
        }
        let ago = failed.ago;
        let failure = StoredRun::of(EndedRun { retry_within: None, ..failed }, self.bad_days);
        Some(Fact::SiblingRecovered(failure).dated(ago))
    }

    /// Returns the fact that a run of the listed period has ended, as a reader has found out. An older version's failure is
    /// not counted, because the reader may not have seen those before it.
    pub(crate) fn end(&self, run: EndedRun, now: u64) -> Dated {
        let undone = self.definition.as_ref().and_then(|listed| UndonePeriod::of(listed, &run, now));
        let has_noted_start = self.started_at.is_some()
            && self.started.as_ref().is_some_and(|(ago, _)| ago.abs_diff(run.started_ago()) <= AGE_TOLERANCE);
        let mut dated = self.end_of(run, undone, now);
        if !has_noted_start && let Fact::Failed(failure) = &mut dated.fact {
            failure.failed_firings = None;
        }
        dated
    }

    fn end_of(&self, run: EndedRun, undone: Option<UndonePeriod>, now: u64) -> Dated {
        let ago = run.ago;
        if run.reason.is_some() {
            let mut firings = self.failed_firings_before(&run);
            if run.retry_within.is_none() {
                firings = firings.with(&run, ago, self.succeeded.as_ref());
            }
            return Fact::Failed(StoredRun {
                undone,
                failed_firings: Some(firings),
                ..self.stored_failure(run, now)
            })
            .dated(ago);
        }
        let longest = Some(self.longest_success.unwrap_or_default().with(run.ms, now));
        let days = self.good_days.union(day_of(&run, now));
        Fact::Succeeded(StoredRun { longest, ..StoredRun::of(run, days) }).dated(ago)
    }

    pub(super) fn stored_failure(&self, run: EndedRun, now: u64) -> StoredRun {
        let days = self.bad_days.union(day_of(&run, now));
        StoredRun::of(run, days)
    }

    /// Returns the firings that had failed before this run.
    pub(super) fn failed_firings_before(&self, run: &EndedRun) -> FailedFirings {
        let ok = self.succeeded.as_ref();
        let mut firings = self.failed_firings.clone().unwrap_or_default();
        // The previous firing is not counted yet if an older version has run it, or if its retry has never come.
        if let Some(previous) = &self.failed
            && previous.slot != run.slot
            && ok.is_none_or(|ok| {
                previous.ago < ok.ago && (previous.token.is_none() || previous.token > ok.token)
            })
            && previous.ago >= run.started_ago() + previous.retry_within.unwrap_or_default()
        {
            firings = firings.with(previous, previous.ago, ok);
        }
        firings
    }

    /// Returns for how long the job has had the firings of a definition that is about to replace the listed one. Moving a
    /// line within its file must not make the list forget a firing that is due.
    pub(super) fn in_force_for(&self, fact: &Fact) -> Option<Duration> {
        let Fact::Known(new) = fact else { return None };
        if self.definition.as_ref()?.has_firings_of(new) { Some(self.in_force) } else { None }
    }
}

fn day_of(run: &EndedRun, now: u64) -> Days {
    Days::of(now.saturating_sub(micros(run.started_ago())))
}
