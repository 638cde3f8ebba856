//! The list of jobs. It lasts until a job is retired, whatever becomes of the history.
//!
//! A job joins it at its first run or skip, if it has a period or an overdue limit, or is a ShedLock job. A reader adds
//! the jobs that only the configuration or older versions' records show, and those versions' runs.

mod blocked;
pub(crate) mod status;
mod vanished;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join;
use leasehold_core::{Error, LockName, Marker, Result, StoreUrl, Token};

use self::status::AGE_TOLERANCE;
pub use self::status::{Blocker, DAYS, Day, JobState, JobStatus, LastAttempt, Storage};
use self::vanished::LastRunState;
use super::facts::definition::{COMPARED_AT, Definition};
use super::facts::entry::{self, Dated, Entry, Fact, Names, newer};
use super::facts::listing::{self, Stored};
use super::facts::namespaces::ForeignPauses;
use super::facts::pauses::past::PastPauses;
pub use super::facts::search::{SEARCHED_RECORDS, Search, newest_records};
use super::facts::{pauses, schedules};
use super::policy::Rules;
use super::settings::{JobOptions, JobSettings};
use crate::client::Leasehold;
use crate::config::{Config, LockSettings};
use crate::history::{EndedRun, History, host_of, millis};
use crate::markers::{self, PeriodSlot};

/// How long the list's markers last.
pub const MARKER_LIFETIME: Duration = leasehold_core::MAX_DURATION;
/// How many jobs are read at once. They share round trips and one timeout.
const BATCH_SIZE: usize = 100;

/// The names of the known jobs of a client's namespace.
#[derive(Debug, Default)]
pub struct Index {
    indexed: BTreeSet<LockName>,
    configured: BTreeSet<LockName>,
    remembered: BTreeMap<LockName, JobStatus>,
    /// Whether the reader repeats its reads.
    repeats: bool,
}

impl Index {
    /// Reads the names in the list, and adds the jobs that rules name and put into `store`, which is the client's.
    pub async fn read(client: &Leasehold, config: &Config, store: Option<&StoreUrl>) -> Result<Self> {
        let indexed = match listing::read_index(client).await {
            Err(Error::Unsupported(_)) => return Ok(Self::default()),
            read => read?,
        };
        let default = config.store(None).ok().map(|choice| choice.url);
        let is_here = |name: &&str| {
            if config.has_store_rule(name) {
                config.store(Some(name)).is_ok_and(|choice| Some(&choice.url) == store)
            } else {
                default.as_ref() == store
            }
        };
        let configured = config.named_jobs().filter(is_here).filter_map(|name| LockName::parse(name).ok());
        Ok(Self { indexed, configured: configured.collect(), ..Self::default() })
    }

    /// Adds the jobs of an earlier read. One that the store has lost since, or never let the reader write, stays a job.
    #[must_use]
    pub fn remember(self, jobs: &[JobStatus]) -> Self {
        let remembered = jobs.iter().map(|job| (job.name.clone(), job.clone())).collect();
        Self { remembered, repeats: true, ..self }
    }

    /// Returns the names, in order.
    pub fn names(&self) -> impl Iterator<Item = &LockName> {
        let names = self.indexed.iter().chain(&self.configured).chain(self.remembered.keys());
        names.collect::<BTreeSet<_>>().into_iter()
    }

    /// Goes on with a search for the jobs that the list lacks, in at most `limit` records. Names that do not start with
    /// `prefix` may be left out.
    pub async fn search(
        &self,
        client: &Leasehold,
        config: &Config,
        search: &mut Search,
        prefix: &str,
        limit: usize,
    ) -> Result<()> {
        search.advance(client, config, &self.indexed, prefix, limit).await
    }

    /// Like [`jobs`](Self::jobs), after a [search](Self::search). Once all the jobs that it has found are in the list, a
    /// bookmark spares later readers the same records.
    pub async fn jobs_after(
        &self,
        client: &Leasehold,
        config: &Config,
        search: &mut Search,
        names: &BTreeSet<LockName>,
    ) -> Result<Vec<JobStatus>> {
        let read = self.read_and_repair(client, config, names).await?;
        if search.needs_bookmark()
            && read.is_stored
            && let Err(error) = self.bookmark(client, config, search, names, &read.jobs).await
        {
            tracing::debug!(target: "leasehold::job", %error, "cannot store how far the history was searched");
        }
        Ok(read.jobs)
    }

    /// Lists the jobs that the search has found besides `names`, and stores its bookmark. `jobs` are those of `names`.
    async fn bookmark(
        &self,
        client: &Leasehold,
        config: &Config,
        search: &mut Search,
        names: &BTreeSet<LockName>,
        jobs: &[JobStatus],
    ) -> Result<()> {
        let mut listed = self.indexed.clone();
        listed.extend(jobs.iter().map(|job| job.name.clone()));
        let others = &(search.found() - names) - &listed;
        if !others.is_empty() {
            let read = self.read_and_repair(client, config, &others).await?;
            if !read.is_stored {
                return Ok(());
            }
            listed.extend(read.jobs.into_iter().map(|job| job.name));
        }
        search.bookmark(client, config, &listed).await
    }

    /// Reads those of `names` that are jobs, in order. They may also come from a [`Search`].
    ///
    /// What it finds out is written to the list, if the store allows that.
    pub async fn jobs(
        &self,
        client: &Leasehold,
        config: &Config,
        names: &BTreeSet<LockName>,
    ) -> Result<Vec<JobStatus>> {
        Ok(self.read_and_repair(client, config, names).await?.jobs)
    }

    async fn read_and_repair(
        &self,
        client: &Leasehold,
        config: &Config,
        names: &BTreeSet<LockName>,
    ) -> Result<Repaired> {
        let mut is_stored = true;
        let names: Vec<_> = names.iter().filter_map(|name| Names::new(client, name).ok()).collect();
        let (pauses, past_pauses) = read_pauses(client).await?;
        let mut foreign_pauses = ForeignPauses::default();
        let mut jobs = Vec::new();
        for batch in names.chunks(BATCH_SIZE) {
            let found = if self.repeats {
                read_all(client, batch).await
            } else {
                read_with_recheck(client, batch).await
            };
            let found = match found {
                Err(Error::Unsupported(_)) => break,
                read => read?,
            };
            let now = client.clock().wall_micros();
            let mut writes = Vec::new();
            for (name, found) in batch.iter().zip(found) {
                let file = config.lock(name.short.as_str());
                let known = found.entry.clone();
                let foreign = foreign_pauses.of(client, name, &known).await?;
                let reader = Reader {
                    file: &file,
                    is_configured: self.configured.contains(&name.short),
                    earlier: self.remembered.get(&name.short),
                    repeats: self.repeats,
                    past_pauses: foreign.as_ref().map_or(&past_pauses, |foreign| &foreign.past),
                    now,
                };
                let Some((job, facts)) = found.status(name, reader) else { continue };
                if !facts.is_empty() || !self.indexed.contains(&name.short) {
                    writes.push(entry::Write { name: name.clone(), by: client.owner().id(), known, facts });
                }
                jobs.push(job.with_pause(foreign.as_ref().map_or(&pauses, |foreign| &foreign.current)));
            }
            if !writes.is_empty()
                && let Err(error) = listing::write_all(client, writes).await
            {
                tracing::debug!(target: "leasehold::job", %error, "cannot update the list of jobs");
                is_stored = false;
            }
        }
        blocked::find(client, &mut jobs).await?;
        for job in &mut jobs {
            if let Some(earlier) = self.remembered.get(&job.name) {
                job.note_release(earlier);
            }
        }
        Ok(Repaired { jobs, is_stored })
    }
}

/// Jobs that were read, and written back where the list lacked something.
struct Repaired {
    jobs: Vec<JobStatus>,
    /// Whether the store has accepted those writes.
    is_stored: bool,
}

/// Reads one job. Returns `None` if it is not a job, or is retired. It writes nothing.
pub async fn read_one(client: &Leasehold, config: &Config, name: &LockName) -> Result<Option<JobStatus>> {
    let names = Names::new(client, name)?;
    let (mut found, (pauses, past_pauses)) =
        match try_join(read_with_recheck(client, std::slice::from_ref(&names)), read_pauses(client)).await {
            Err(Error::Unsupported(_)) => return Ok(None),
            read => read?,
        };
    let Some(found) = found.pop() else { return Ok(None) };
    let (pauses, past_pauses) = match ForeignPauses::default().of(client, &names, &found.entry).await? {
        Some(foreign) => (foreign.current, foreign.past),
        None => (pauses, past_pauses),
    };
    let file = config.lock(name.as_str());
    let reader = Reader {
        file: &file,
        is_configured: config.named_jobs().any(|other| other == name.as_str()),
        earlier: None,
        repeats: false,
        past_pauses: &past_pauses,
        now: client.clock().wall_micros(),
    };
    let job = found.status(&names, reader);
    let mut job = job.map(|(job, _)| job.with_pause(&pauses));
    blocked::find(client, job.as_mut_slice()).await?;
    Ok(job)
}

/// Returns the listed jobs that have an [other zone](JobStatus::other_zone): all of them, or the one with this name. It
/// writes nothing.
pub async fn in_two_zones(client: &Leasehold, config: &Config, only: Option<&str>) -> Result<Vec<JobStatus>> {
    let mut names = listing::read_index(client).await?;
    names.retain(|name| only.is_none_or(|only| name.as_str() == only));
    let names: Vec<_> = names.iter().filter_map(|name| Names::new(client, name).ok()).collect();
    let mut jobs = Vec::new();
    for batch in names.chunks(BATCH_SIZE) {
        for (name, entry) in batch.iter().zip(listing::read_entries(client, batch).await?) {
            if entry.definition.is_some_and(|definition| definition.other_tz.is_some()) {
                jobs.extend(
                    read_one(client, config, &name.short).await?.filter(|job| job.other_zone.is_some()),
                );
            }
        }
    }
    Ok(jobs)
}

/// Removes a job from the list until it runs again, and returns whether it was there. Its schedules end, and its history
/// stays.
pub async fn retire(client: &Leasehold, config: &Config, name: &LockName) -> Result<bool> {
    if read_one(client, config, name).await?.is_none() {
        return Ok(false);
    }
    let known = entry::read(client, name).await?;
    entry::retire(client, name, known).await?;
    schedules::end_all(client, name).await?;
    Ok(true)
}

/// Returns those of `names` that were retired and have not returned to the list.
pub async fn retired(client: &Leasehold, names: &[LockName]) -> Result<Vec<LockName>> {
    let names: Vec<_> = names.iter().filter_map(|name| Names::new(client, name).ok()).collect();
    let mut retired = Vec::new();
    for batch in names.chunks(BATCH_SIZE) {
        let entries = match listing::read_entries(client, batch).await {
            Err(Error::Unsupported(_)) => break,
            read => read?,
        };
        let is_retired = |entry: &Entry| entry.retired.is_some() && entry.definition.is_none();
        let found = batch.iter().zip(entries).filter(|(_, entry)| is_retired(entry));
        retired.extend(found.map(|(name, _)| name.short.clone()));
    }
    Ok(retired)
}

/// Returns the current pauses and the past ones.
async fn read_pauses(client: &Leasehold) -> Result<(Vec<Marker>, PastPauses)> {
    let current = pauses::read(client).await?;
    Ok((current, PastPauses::read(client).await?))
}

/// What a reader knows of a job, besides what the store has under its name.
#[derive(Clone, Copy)]
struct Reader<'a> {
    file: &'a LockSettings,
    is_configured: bool,
    /// The job as of its last read.
    earlier: Option<&'a JobStatus>,
    repeats: bool,
    past_pauses: &'a PastPauses,
    now: u64,
}

/// What one read has found under a name.
struct Reading {
    entry: Entry,
    history: History,
    /// Its run-once markers, newest first.
    markers: Vec<Marker>,
    /// Whether the run that wrote the newest of them still holds the lock.
    is_marked_by_holder: bool,
    /// Whether the run that started last still holds the lock. It is looked up only after a failure with a retry left.
    is_running: bool,
    /// For how long the run that started last has held the lock, and on which host.
    running: Option<(Duration, String)>,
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
    fn status(self, name: &Names, reader: Reader<'_>) -> Option<(JobStatus, Vec<Dated>)> {
        let Reader { file, is_configured, earlier, repeats, past_pauses, now } = reader;
        let storage = self.storage(earlier);
        let marked = self.unrecorded_marker().filter(|_| !marks_at_start(file));
        let marked = marked.map(|marker| EndedRun {
            ago: marker.age,
            host: host_of(&marker.by).to_owned(),
            ..EndedRun::default()
        });
        let Self { mut entry, mut history, markers, is_marked_by_holder: _, is_running, running, is_free } =
            self;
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
        let ended = [&history.ok, &history.failed, &entry.succeeded, &entry.failed].into_iter().flatten();
        let newest = ended.map(EndedRun::started_ago).min();
        entry.started.as_ref().is_some_and(|(ago, _)| newest.is_none_or(|other| other > *ago + AGE_TOLERANCE))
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
    let settings = rule.and_then(|file| JobSettings::resolve(JobOptions::default(), file, Rules::All).ok());
    let mut definition = settings.as_ref().map(Definition::of).unwrap_or_default();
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
        ..Definition::new(job.schedule.as_ref(), job.overdue_limit, job.ignores_pauses)
    }
}

async fn read_all(client: &Leasehold, names: &[Names]) -> Result<Vec<Reading>> {
    let mut all: Vec<_> = listing::read_jobs(client, names).await?.into_iter().map(Reading::new).collect();
    // An older version's marker does not say whether it was written before the work.
    let (names, suspects): (Vec<_>, Vec<_>) = names
        .iter()
        .map(|name| &name.short)
        .zip(&mut all)
        .filter(|(_, found)| {
            found.may_be_running() || found.unrecorded_marker().is_some() || found.may_be_retrying()
        })
        .unzip();
    for (found, snapshot) in suspects.into_iter().zip(listing::read_locks(client, &names).await?) {
        found.is_free =
            snapshot.as_ref().is_ok_and(|lock| lock.holders.iter().all(|holder| holder.has_expired()));
        let holders = snapshot.map(|lock| lock.holders).unwrap_or_default();
        let marked_by = found.markers.first().and_then(markers::token_of);
        found.is_marked_by_holder = holders.iter().any(|holder| holder.token == marked_by);
        let last_run = found.entry.last_run.as_ref().and_then(|run| Token::new(run.token));
        let mut runs = holders.iter().filter(|holder| !holder.has_expired() && found.may_be_running());
        let running = runs.find(|holder| last_run.is_none() || holder.token == last_run);
        found.running = running.map(|holder| (holder.age, holder.owner.host.clone()));
        // A sibling does not note its start in the entry.
        let is_retry =
            |token| found.entry.sibling_failed.is_some() || (last_run.is_some() && token == last_run);
        found.is_running = holders.iter().any(|holder| is_retry(holder.token) && !holder.has_expired());
    }
    Ok(all)
}

/// Like [`read_all`], for a single read. It reads again if a run seems to have vanished, because that run may just have
/// released its lock, and be about to write its result.
async fn read_with_recheck(client: &Leasehold, names: &[Names]) -> Result<Vec<Reading>> {
    let all = read_all(client, names).await?;
    let now = client.clock().wall_micros();
    if !all.iter().any(|found| found.seems_vanished(now)) {
        return Ok(all);
    }
    client.client.sleep(vanished::RECHECK_DELAY).await?;
    read_all(client, names).await
}
