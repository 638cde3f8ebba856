//! Reads what the store has under a job's name, and merges it into the job's status.

use std::time::Duration;

use leasehold_core::{Marker, Result, Token};

use super::hung;
use super::parts::Storage;
use super::status::JobStatus;
use super::vanished::{self, LastRunState};
use crate::client::Leasehold;
use crate::config::LockSettings;
use crate::history::{EndedRun, History, host_of, millis};
use crate::jobs::facts::definition::{COMPARED_AT, Definition, ListedRun};
use crate::jobs::facts::entry::{AGE_TOLERANCE, Dated, Entry, Fact, Names, newer};
use crate::jobs::facts::listing::{self, Stored};
use crate::jobs::facts::pauses::past::PastPauses;
use crate::jobs::settings::{JobOptions, JobSettings};
use crate::jobs::state::RunState;
use crate::markers::{self, PeriodSlot};

/// What a reader knows of a job, besides what the store has under its name.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) file: &'a LockSettings,
    pub(super) is_configured: bool,
    /// The job as of its last read.
    pub(super) earlier: Option<&'a JobStatus>,
    pub(super) repeats: bool,
    pub(super) past_pauses: &'a PastPauses,
    pub(super) now: u64,
}

/// What one read has found under a name.
pub(super) struct Reading {
    pub(super) entry: Entry,
    history: History,
    /// Its run-once markers, newest first.
    markers: Vec<Marker>,
    /// Whether the run that wrote the newest of them still holds the lock.
    is_marked_by_holder: bool,
    /// Whether the run that started last still holds the lock. It is looked up only after a failure with a retry left.
    is_running: bool,
    /// For how long the run that started last has held the lock, and on which host.
    running: Option<(Duration, String)>,
    /// The same for the oldest of its runs, which is another one if they may overlap.
    longest_running: Option<(Duration, String)>,
    /// Whether the lock is known to have no holder. It is looked up if the run that started last has no result.
    is_free: bool,
}

impl Reading {
    fn new(Stored { entry, history, mut markers }: Stored) -> Self {
        if let Some(listed) = entry.definition.as_ref().filter(|listed| listed.ignores_other_runs()) {
            let has_listed_period = |slot: PeriodSlot| {
                Definition { period: Some(slot.period().to_string()), ..Definition::default() }
                    .keeps_period_of(listed)
            };
            markers.retain(|marker| PeriodSlot::like(marker, COMPARED_AT).is_none_or(has_listed_period));
        }
        Self {
            entry,
            history,
            markers,
            is_marked_by_holder: false,
            is_running: false,
            running: None,
            longest_running: None,
            is_free: false,
        }
    }

    /// Returns the newest marker if it is the only trace of a run, as older libraries leave it.
    fn unrecorded_marker(&self) -> Option<&Marker> {
        let Self { entry, history, markers, is_marked_by_holder, .. } = self;
        let ends = [&history.ok, &history.failed, &entry.succeeded, &entry.failed];
        let is_recorded =
            |marker: &Marker| ends.into_iter().flatten().any(|run| run.ago <= marker.age + AGE_TOLERANCE);
        markers
            .first()
            .filter(|marker| !is_marked_by_holder && !markers::is_from_start(marker) && !is_recorded(marker))
    }

    /// Returns whether a single read would report the run that started last as vanished.
    fn seems_vanished(&self, now: u64) -> bool {
        if !self.is_free || self.entry.definition.is_none() || self.unrecorded_marker().is_some() {
            return false;
        }
        matches!(vanished::judge(&self.entry, &self.history, None, false, now), LastRunState::Probable(_))
    }

    /// Returns the job, and the facts that its entry lacks.
    pub(super) fn status(self, name: &Names, reader: Reader<'_>) -> Option<(JobStatus, Vec<Dated>)> {
        let Reader { file, is_configured, earlier, repeats, past_pauses, now } = reader;
        let storage = self.storage(earlier);
        let marked = self.unrecorded_marker().filter(|_| !marks_at_start(file));
        let marked = marked.map(|marker| EndedRun {
            ago: marker.age,
            host: host_of(&marker.by).to_owned(),
            ..EndedRun::default()
        });
        let Self {
            mut entry,
            mut history,
            markers,
            is_marked_by_holder: _,
            is_running,
            running,
            longest_running,
            is_free,
        } = self;
        history.ok = newer(history.ok.take(), marked);
        entry.complete(&mut history);
        let mut facts = Vec::new();
        if entry.definition.is_none() {
            let earlier =
                earlier.filter(|_| entry.retired.is_none()).map(|job| recall(job, &mut history, now));
            let starts = [&history.ok, &history.failed].into_iter().flatten().map(EndedRun::started_ago);
            let first_seen = match (entry.retired, starts.min()) {
                (None, _) => history.first_ago.unwrap_or_default(),
                (Some(retired), Some(started)) if started + AGE_TOLERANCE < retired => started,
                (Some(_), _) => return None,
            };
            // A rule with a pattern gives its limit to every name that has run.
            let has_rule = is_configured
                || (file.overdue.is_some() && (!history.recent.is_empty() || history.skips > 0));
            let definition = infer(&history, &markers, Some(file).filter(|_| has_rule), now);
            let definition = definition.map(|new| earlier.iter().fold(new, Definition::over)).or(earlier)?;
            facts.push(Fact::Known(definition).dated(first_seen));
        } else if let Some(earlier) = earlier.filter(|job| has_restarted(&entry, job, now)) {
            let definition = entry.definition.clone()?.over(&recall(earlier, &mut history, now));
            facts.push(Fact::Known(definition).dated(history.first_ago.unwrap_or_default()));
        }
        for (run, listed) in [(&history.ok, &entry.succeeded), (&history.failed, &entry.failed)] {
            let is_new =
                |run: &EndedRun| listed.as_ref().is_none_or(|listed| run.ago + AGE_TOLERANCE < listed.ago);
            facts.extend(run.clone().filter(is_new).map(|run| entry.end(run, now)));
        }
        let last_run = if is_free {
            vanished::judge(&entry, &history, earlier, repeats, now)
        } else {
            LastRunState::Fine
        };
        let mut missing_since = None;
        match last_run {
            LastRunState::Fine => {}
            LastRunState::Missing(since) => missing_since = Some(since),
            LastRunState::Probable(run) => history.failed = Some(run),
            LastRunState::Certain(run) => {
                // A reader that may not write must come to the same verdict next time.
                missing_since = earlier.and_then(|job| job.missing_since);
                facts.push(entry.end(run, now));
            }
        }
        facts.iter().for_each(|fact| entry.add(String::new(), fact.clone(), Duration::ZERO));
        entry.complete(&mut history);
        let definition = entry.definition.as_ref()?;
        let mut job =
            JobStatus::new(name.short.clone(), (&entry, definition), &history, file, past_pauses, now);
        job.skip_done_period(&markers);
        job.reopen_forgotten_period(&entry);
        if let Some(earlier) = earlier {
            job.note_passed_over(earlier, &markers);
        }
        job.hung = longest_running.and_then(|run| hung::judge(&entry, &history, run));
        job.is_running = is_running;
        job.running = running;
        job.missing_since = missing_since;
        job.storage = storage;
        Some((job, facts))
    }

    fn storage(&self, earlier: Option<&JobStatus>) -> Storage {
        let was_stored = earlier.is_some_and(|job| job.storage == Storage::Stored);
        match (&self.entry.definition, self.entry.retired, self.history.first_ago) {
            (Some(_), _, _) => Storage::Stored,
            (None, None, None) if was_stored => Storage::Lost,
            (None, _, _) => Storage::Absent,
        }
    }

    /// Returns whether the run that started last may not have ended. It may have started the moment that another ended.
    fn may_be_running(&self) -> bool {
        let Self { entry, history, .. } = self;
        if vanished::follows_success(entry, history) {
            return true;
        }
        let ended = [&history.ok, &history.failed, &entry.succeeded, &entry.failed].into_iter().flatten();
        let newest = ended.map(EndedRun::started_ago).min();
        entry.started.as_ref().is_some_and(|(ago, _)| newest.is_none_or(|other| other > *ago + AGE_TOLERANCE))
    }

    /// Returns whether a scheduler's run may outlast later ones.
    fn may_overlap(&self) -> bool {
        self.entry.limits.is_some() && self.entry.definition.as_ref().is_some_and(|job| job.overlaps)
    }

    /// Returns whether its last run failed with a retry left.
    fn may_be_retrying(&self) -> bool {
        let Entry { succeeded, failed, sibling_failed, .. } = &self.entry;
        let is_newest = |failed: &&EndedRun| succeeded.as_ref().is_none_or(|ok| failed.ago < ok.ago);
        failed.iter().filter(is_newest).chain(sibling_failed).any(|failed| failed.retry_within.is_some())
    }
}

fn marks_at_start(file: &LockSettings) -> bool {
    file.once_after.as_ref().is_some_and(|after| after.value == crate::config::OnceAfter::Start)
}

/// Returns the definition of a job that has not written one, or `None` if the name is not a job.
fn infer(history: &History, markers: &[Marker], rule: Option<&LockSettings>, now: u64) -> Option<Definition> {
    let settings = rule.and_then(|file| JobSettings::resolve(JobOptions::default(), file).ok());
    let mut definition = match &settings {
        Some(settings) => Definition::of(ListedRun { settings, state: &RunState::default() }),
        None => Definition::default(),
    };
    let slot = markers.first().and_then(|marker| PeriodSlot::like(marker, now));
    if let Some(slot) = slot.filter(|slot| !matches!(slot.period(), crate::Period::Text(_))) {
        definition.period = Some(slot.period().to_string());
        definition.tz = Some(slot.zone().to_string());
    }
    definition.overdue_ms = definition.overdue_ms.or(history.overdue_limit.map(millis));
    let is_job = definition.period.is_some() || definition.overdue_ms.is_some();
    is_job.then_some(Definition { ignores_pauses: history.ignores_pauses, is_inferred: true, ..definition })
}

/// Returns whether a job has begun a new entry since an earlier read, because the store has lost the old one.
fn has_restarted(entry: &Entry, earlier: &JobStatus, now: u64) -> bool {
    let elapsed = Duration::from_micros(now.saturating_sub(earlier.at));
    let is_new =
        |age: Duration| age < elapsed + AGE_TOLERANCE && age + AGE_TOLERANCE < earlier.first_seen + elapsed;
    entry.retired.is_none() && entry.first_seen.is_some_and(is_new)
}

/// Adds to the history what an earlier read knew of a job, and returns the definition that it had.
fn recall(job: &JobStatus, history: &mut History, now: u64) -> Definition {
    let elapsed = Duration::from_micros(now.saturating_sub(job.at));
    let aged = |run: &Option<EndedRun>| run.clone().map(|run| EndedRun { ago: run.ago + elapsed, ..run });
    history.ok = history.ok.take().or_else(|| aged(&job.last_success));
    history.failed = history.failed.take().or_else(|| aged(&job.last_failure));
    history.first_ago = history.first_ago.max(Some(job.first_seen + elapsed));
    Definition {
        is_inferred: true,
        origin: job.origin.clone(),
        crontab: job.crontab.clone(),
        ..Definition::new(job.schedule.as_ref(), job.overdue_limit, job.ignores_pauses)
    }
}

pub(super) async fn read_all(client: &Leasehold, names: &[Names]) -> Result<Vec<Reading>> {
    let mut all: Vec<_> = listing::read_jobs(client, names).await?.into_iter().map(Reading::new).collect();
    // An older version's marker does not say whether it was written before the work.
    let (names, suspects): (Vec<_>, Vec<_>) = names
        .iter()
        .map(|name| &name.short)
        .zip(&mut all)
        .filter(|(_, found)| {
            found.may_be_running()
                || found.unrecorded_marker().is_some()
                || found.may_be_retrying()
                || found.may_overlap()
        })
        .unzip();
    for (found, snapshot) in suspects.into_iter().zip(listing::read_locks(client, &names).await?) {
        found.is_free =
            snapshot.as_ref().is_ok_and(|lock| lock.holders.iter().all(|holder| holder.has_expired()));
        let holders = snapshot.map(|lock| lock.holders).unwrap_or_default();
        let marked_by = found.markers.first().and_then(markers::token_of);
        found.is_marked_by_holder = holders.iter().any(|holder| holder.token == marked_by);
        let last_run = found.entry.last_run.as_ref().and_then(|run| Token::new(run.token));
        let live = holders.iter().filter(|holder| !holder.has_expired());
        let age_and_host = |holder: &leasehold_core::Entry| (holder.age, holder.owner.host.clone());
        // A takeover starts at the moment at which the run before it is recorded as vanished.
        let follows_failure = found
            .entry
            .failed
            .as_ref()
            .is_some_and(|failed| failed.token.is_some() && failed.token < last_run.map(Token::get));
        if found.may_be_running() || follows_failure {
            let running = live.clone().find(|holder| last_run.is_none() || holder.token == last_run);
            found.running = running.map(age_and_host);
        }
        found.longest_running =
            if found.may_overlap() { live.map(age_and_host).max() } else { found.running.clone() };
        // A sibling does not note its start in the entry.
        let is_retry =
            |token| found.entry.sibling_failed.is_some() || (last_run.is_some() && token == last_run);
        found.is_running = holders.iter().any(|holder| is_retry(holder.token) && !holder.has_expired());
    }
    Ok(all)
}

/// Like [`read_all`], for a single read. It reads again if a run seems to have vanished, because that run may just have
/// released its lock, and be about to write its result.
pub(super) async fn read_with_recheck(client: &Leasehold, names: &[Names]) -> Result<Vec<Reading>> {
    let all = read_all(client, names).await?;
    let now = client.clock().wall_micros();
    if !all.iter().any(|found| found.seems_vanished(now)) {
        return Ok(all);
    }
    client.client.sleep(vanished::RECHECK_DELAY).await?;
    read_all(client, names).await
}
