//! How the list of jobs is stored.
//!
//! A job's entry is a few markers under its name, one for each [`Fact`]. Markers cannot be changed, so a writer adds a
//! new one that names those it replaces, and the next writer removes them. A reader merges whatever it finds, so no fact is lost to a crash or
//! to a concurrent writer. Times are the markers' ages, because host clocks differ.
//!
//! An index, under `lh:jobs:0` to `lh:jobs:f`, has one marker for each name.

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all, try_join_all};
use leasehold_core::{Ledger, LockName, MAX_DURATION, Marker, MarkerKind, NameError, Removal, Result};
use serde::{Deserialize, Serialize};

use super::days::Days;
use super::definition::{Counts, Definition};
use super::statement::RunningWork;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::period::timestamp;
use crate::history::{EndedRun, History, RecordText, digest, micros, millis};
use crate::jobs::settings::JobSettings;
use crate::markers::{Put, Transaction, new_key};

/// The most keys that one marker names. Any others wait for a later marker.
const MAX_REPLACED: usize = 64;

/// Returns the names under which a namespace has its index. Several keep each read and write small.
pub(crate) fn index_names(client: &Leasehold) -> impl Iterator<Item = Result<LockName, NameError>> {
    (0..16).map(|part| index_name(client, &format!("{part:x}")))
}

/// Returns the part of the index that has a job.
pub(super) fn index_part(job: &LockName) -> String {
    digest(job.as_str()).split_off(15)
}

fn index_name(client: &Leasehold, part: &str) -> Result<LockName, NameError> {
    LockName::parse(&format!("lh:jobs:{part}"))?.within(client.namespace())
}

/// Where a job is stored.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    pub(crate) short: LockName,
    pub(crate) full: LockName,
    index: LockName,
    key: String,
}

impl Names {
    pub(crate) fn new(client: &Leasehold, name: &LockName) -> Result<Self, NameError> {
        let key = digest(name.as_str());
        Ok(Self {
            short: name.clone(),
            full: name.within(client.namespace())?,
            index: index_name(client, &index_part(name))?,
            key,
        })
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredRun {
    host: String,
    ms: u64,
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_within_ms: Option<u64>,
    /// The days on which a run ended like this one.
    days: Days,
    /// The run's period, if it is a sibling of the listed one.
    #[serde(skip_serializing_if = "Option::is_none")]
    sibling: Option<String>,
    /// Set for a failure of a job that has a period and no scheduler.
    #[serde(skip_serializing_if = "Option::is_none")]
    undone: Option<UndonePeriod>,
}

impl StoredRun {
    fn of(run: EndedRun, days: Days) -> Self {
        let EndedRun { ago: _, host, ms, reason, retry_within } = run;
        Self {
            host,
            ms,
            reason,
            retry_within_ms: retry_within.map(millis),
            days,
            sibling: None,
            undone: None,
        }
    }
}

/// The period whose work a failure has left undone.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct UndonePeriod {
    period: String,
    /// How long after the failure the period ends.
    left_ms: u64,
}

impl UndonePeriod {
    /// Returns `None` for a success, and for a scheduler's job, because a scheduler says which periods are still in use.
    fn of(job: &Definition, run: &EndedRun, now: u64) -> Option<Self> {
        if job.is_scheduled || run.reason.is_none() {
            return None;
        }
        let once = job.schedule()?;
        let started = now.saturating_sub(micros(run.started_ago())).saturating_add(micros(once.tolerance));
        let end = once.spec.period().next_start(timestamp(started), &once.zone)?;
        let end = u64::try_from(end.as_microsecond()).ok()?;
        let failed_at = now.saturating_sub(micros(run.ago));
        Some(Self { period: job.period.clone()?, left_ms: end.saturating_sub(failed_at) / 1000 })
    }

    fn has_ended(&self, failed_ago: Duration) -> bool {
        millis(failed_ago) >= self.left_ms
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "fact", rename_all = "snake_case")]
pub(crate) enum Fact {
    /// Its time is when the job was first seen.
    Known(Definition),
    Started {
        host: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        run: Option<RunningWork>,
        /// The key of its marker, which the run chooses so that it can withdraw it.
        #[serde(skip)]
        key: String,
    },
    /// It replaces the start of a run whose work has never begun.
    Withdrawn,
    Succeeded(StoredRun),
    Failed(StoredRun),
    /// It stays, so that the job's history does not bring it back.
    Retired,
}

/// A marker's text.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Dated {
    #[serde(flatten)]
    pub(crate) fact: Fact,
    /// How long before the marker was written it happened.
    pub(crate) ago_ms: u64,
    /// The keys of the markers that it makes redundant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replaces: Vec<String>,
    /// The namespace in which the job runs, which may be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
}

/// A fact replaces those of the same kind. Each sibling's failures are a kind of their own.
type Kind = (Discriminant<Fact>, Option<String>);

impl Fact {
    fn kind(&self) -> Kind {
        (discriminant(self), if let Self::Failed(end) = self { end.sibling.clone() } else { None })
    }

    fn replaces(&self, kind: &Kind) -> bool {
        *kind == self.kind() || (matches!(self, Self::Started { .. }) && *kind == Self::Withdrawn.kind())
    }

    pub(crate) fn dated(self, ago: Duration) -> Dated {
        Dated { fact: self, ago_ms: millis(ago), replaces: Vec::new(), namespace: None }
    }
}

/// What the store has about one job. Each duration is an age.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entry {
    /// `None` unless the job is in the list.
    pub(crate) definition: Option<Definition>,
    /// When the definition last changed.
    pub(crate) defined: Duration,
    pub(crate) first_seen: Option<Duration>,
    pub(crate) started: Option<(Duration, String)>,
    /// What the run that started last has said about its work.
    pub(crate) last_run: Option<RunningWork>,
    pub(crate) succeeded: Option<EndedRun>,
    pub(crate) failed: Option<EndedRun>,
    /// The period that this failure has left undone.
    undone: Option<UndonePeriod>,
    /// The newest failure of a sibling that has not succeeded since.
    pub(crate) sibling_failed: Option<EndedRun>,
    /// The period of that sibling.
    pub(crate) sibling_period: Option<String>,
    pub(crate) good_days: Days,
    pub(crate) bad_days: Days,
    pub(crate) retired: Option<Duration>,
    /// The namespace in which the job runs. `None` if its name has no colon, or only older versions have run it.
    pub(crate) namespace: Option<String>,
    keys: Vec<(Kind, String)>,
    /// The keys of the markers that others have replaced.
    redundant: Vec<String>,
}

impl Entry {
    /// Merges the markers of a job, given newest first. Those of a later version are ignored.
    pub(crate) fn of(markers: &[Marker]) -> Self {
        let parsed =
            markers.iter().filter_map(|marker| Some((marker, serde_json::from_str(&marker.text).ok()?)));
        let facts: Vec<(&Marker, Dated)> = parsed.collect();
        let replaced: BTreeSet<String> = facts.iter().flat_map(|(_, dated)| dated.replaces.clone()).collect();
        let mut entry = Self::default();
        for (marker, dated) in facts.into_iter().rev() {
            if replaced.contains(&marker.key) {
                entry.redundant.push(marker.key.clone());
            } else {
                entry.add(marker.key.clone(), dated, marker.age);
            }
        }
        entry
    }

    /// Adds a fact that was written after all the others.
    pub(crate) fn add(&mut self, key: String, dated: Dated, age: Duration) {
        let Dated { fact, ago_ms, replaces, namespace } = dated;
        if namespace.is_some() {
            self.namespace = namespace;
        }
        self.redundant
            .extend(self.keys.extract_if(.., |(_, key)| replaces.contains(key)).map(|(_, key)| key));
        let ago = age.saturating_add(Duration::from_millis(ago_ms));
        if let Fact::Failed(StoredRun { sibling: Some(_), undone: Some(undone), .. }) = &fact
            && undone.has_ended(ago)
        {
            self.redundant.push(key);
            return;
        }
        self.keys.push((fact.kind(), key));
        let end = |last: &mut Option<EndedRun>, all: &mut Days, end: StoredRun| {
            let StoredRun { host, ms, reason, retry_within_ms, days, sibling: _, undone: _ } = end;
            *all = all.union(days);
            let retry_within = retry_within_ms.map(Duration::from_millis);
            *last = newer(last.take(), Some(EndedRun { ago, host, ms, reason, retry_within }));
        };
        match fact {
            Fact::Known(definition) => {
                self.definition = Some(definition);
                self.defined = age;
                self.first_seen = self.first_seen.max(Some(ago));
            }
            Fact::Withdrawn => {}
            Fact::Started { host, run, key: _ } => {
                self.started = Some((ago, host));
                self.last_run = run;
            }
            Fact::Succeeded(run) => end(&mut self.succeeded, &mut self.good_days, run),
            Fact::Failed(run) if run.sibling.is_some() => {
                if self.sibling_failed.as_ref().is_none_or(|known| ago <= known.ago) {
                    self.sibling_period.clone_from(&run.sibling);
                }
                end(&mut self.sibling_failed, &mut self.bad_days, run);
            }
            Fact::Failed(run) => {
                if self.failed.as_ref().is_none_or(|known| ago <= known.ago) {
                    self.undone.clone_from(&run.undone);
                }
                end(&mut self.failed, &mut self.bad_days, run);
            }
            Fact::Retired => {
                let Self { keys, redundant, .. } = std::mem::take(self);
                *self = Self { retired: Some(ago), keys, redundant, ..Self::default() };
            }
        }
    }

    /// Returns what a run with these settings is to the job.
    pub(crate) fn counts(&self, settings: &JobSettings) -> Counts {
        if settings.policy.is_for_earlier_firing {
            return Counts::Not;
        }
        self.definition.as_ref().map_or(Counts::Fully, |definition| definition.counts(settings))
    }

    /// Returns the definition that adds the job to the list or changes it, unless the list has that.
    pub(crate) fn new_definition(&self, settings: &JobSettings) -> Option<Definition> {
        let new = self.definition.iter().fold(Definition::of(settings), Definition::over);
        let is_news = self.definition.as_ref().is_none_or(|old| !new.repeats(old));
        Some(new).filter(|_| is_news && self.counts(settings) == Counts::Fully)
    }

    /// Returns that definition as a fact, for a run that has `started` this long ago.
    pub(crate) fn definition_change(&self, settings: &JobSettings, started: Duration) -> Option<Dated> {
        Some(Fact::Known(self.new_definition(settings)?).dated(self.first_seen.unwrap_or(started)))
    }

    /// Returns whether a later run or scheduler has stated the period since this long ago, as after a reload.
    fn is_redefined_since(&self, ago: Duration) -> bool {
        let is_stated = |listed: &Definition| listed.period.is_some() && !listed.is_inferred;
        self.defined < ago && self.definition.as_ref().is_some_and(is_stated)
    }

    /// Returns the period of the sibling that has failed, unless the last run of the listed period has failed too.
    pub(crate) fn failed_sibling(&self) -> Option<&str> {
        let last = newer(self.succeeded.clone(), self.failed.clone());
        self.sibling_period.as_deref().filter(|_| last.is_none_or(|run| run.reason.is_none()))
    }

    /// Returns the last failure as that of a sibling, if a run with these settings would otherwise hide it.
    ///
    /// Without a scheduler, an hourly run after a failed daily one may be an edit, or a second line of the system's cron.
    /// So the failure stays until a daily run succeeds, or the day ends.
    fn failure_to_keep(&self, settings: &JobSettings) -> Option<Dated> {
        let failed = self.failed.as_ref()?;
        let undone = self.undone.as_ref()?;
        if undone.has_ended(failed.ago) || self.succeeded.as_ref().is_some_and(|ok| ok.ago <= failed.ago) {
            return None;
        }
        let own = Definition::of(settings);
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

    /// Returns the facts to write when a run starts that counts fully.
    pub(crate) fn on_start(
        &self,
        settings: &JobSettings,
        host: &str,
        run: Option<RunningWork>,
        key: String,
    ) -> Vec<Dated> {
        let started = Fact::Started { host: host.to_owned(), run, key }.dated(Duration::ZERO);
        let change = self.definition_change(settings, Duration::ZERO);
        change.into_iter().chain(self.failure_to_keep(settings)).chain([started]).collect()
    }

    /// Returns the facts to write with a history record, at the wall-clock time `now`. The next write also removes the
    /// failures of siblings that have succeeded, or that the scheduler no longer has.
    pub(crate) fn on_record(&mut self, settings: &JobSettings, text: &RecordText, now: u64) -> Vec<Dated> {
        let run = EndedRun::of(text, Duration::ZERO);
        let is_retired =
            self.definition.is_none() && self.retired.is_some_and(|retired| retired < run.started_ago());
        if is_retired || settings.policy.is_for_earlier_firing {
            return Vec::new();
        }
        let own = Definition::of(settings);
        let is_resolved = |sibling: &String| {
            if own.has_period(sibling) {
                text.is_success()
            } else {
                settings.has_scheduler() && !settings.siblings.contains(sibling)
            }
        };
        let resolved =
            self.keys.extract_if(.., |((_, sibling), _)| sibling.as_ref().is_some_and(is_resolved));
        self.redundant.extend(resolved.map(|(_, key)| key));
        match self.counts(settings) {
            Counts::Fully => {
                let change = self.definition_change(settings, run.started_ago());
                let change = change.filter(|_| !self.is_redefined_since(run.started_ago()));
                let mut facts = Vec::from_iter(change);
                if text.is_success() || text.is_failure() {
                    facts.extend(self.failure_to_keep(settings));
                    let undone = UndonePeriod::of(&own, &run, now);
                    facts.push(self.end_of(run, None, undone, now));
                }
                facts
            }
            Counts::AsSibling if text.is_failure() => vec![self.end_of(run, own.period, None, now)],
            Counts::AsSibling | Counts::Not => Vec::new(),
        }
    }

    /// Returns the fact that a run of the listed period has ended.
    pub(crate) fn end(&self, run: EndedRun, now: u64) -> Dated {
        let undone = self.definition.as_ref().and_then(|listed| UndonePeriod::of(listed, &run, now));
        self.end_of(run, None, undone, now)
    }

    fn end_of(
        &self,
        run: EndedRun,
        sibling: Option<String>,
        undone: Option<UndonePeriod>,
        now: u64,
    ) -> Dated {
        let day = Days::of(now.saturating_sub(micros(run.started_ago())));
        let ago = run.ago;
        match run.reason {
            None => Fact::Succeeded(StoredRun::of(run, self.good_days.union(day))),
            Some(_) => {
                Fact::Failed(StoredRun { sibling, undone, ..StoredRun::of(run, self.bad_days.union(day)) })
            }
        }
        .dated(ago)
    }

    /// Returns the history of its name, without the runs that do not count for it.
    pub(crate) fn own_history(&self, history: History) -> History {
        let is_selective = self.definition.as_ref().is_some_and(Definition::ignores_other_runs);
        if is_selective { history.of_listed_period() } else { history }
    }

    /// Adds what the history has lost, and removes what came before the job was retired.
    pub(crate) fn complete(&self, history: &mut History) {
        if let Some(retired) = self.retired {
            history.ok.take_if(|run| run.ago > retired);
            // A deployment may retire a job and then stop its run. A rollback must not bring that back as a failure.
            history.failed.take_if(|run| run.started_ago() > retired);
            history.last_skip.take_if(|skip| skip.ago > retired);
            history.first_ago = None;
        }
        history.ok = newer(history.ok.take(), self.succeeded.clone());
        history.failed = newer(history.failed.take(), self.failed.clone());
        history.first_ago = history.first_ago.max(self.first_seen);
    }
}

pub(crate) fn newer(one: Option<EndedRun>, other: Option<EndedRun>) -> Option<EndedRun> {
    other.into_iter().chain(one).min_by_key(|run| run.ago)
}

/// Reads the entry of a job, with retries. Its name has no namespace.
pub(crate) async fn read(client: &Leasehold, job: &LockName) -> Result<Entry> {
    client.read_ledger(Read(job.within(client.namespace())?)).await
}

/// Like [`read`], in one request.
pub(crate) async fn try_read(client: &Leasehold, job: &LockName) -> Result<Entry> {
    client.with_ledger(Read(job.within(client.namespace())?)).await
}

/// Removes a job from the list. Its entry was read as `known`.
pub(crate) async fn retire(client: &Leasehold, job: &LockName, known: Entry) -> Result<()> {
    let facts = vec![Fact::Retired.dated(Duration::ZERO)];
    Write { name: Names::new(client, job)?, by: client.owner().id(), known, facts }.send(client).await
}

/// Withdraws the start with this key, in one request. Unlike a removal, that also covers a start that arrives later.
pub(crate) async fn withdraw_start(client: &Leasehold, job: &LockName, start_key: &str) -> Result<()> {
    let dated = Dated { replaces: vec![start_key.to_owned()], ..Fact::Withdrawn.dated(Duration::ZERO) };
    let text = serde_json::to_string(&dated).unwrap_or_default();
    let withdrawal = marker(job.within(client.namespace())?, client.owner().id(), new_key(), text);
    client.with_ledger(Put(withdrawal)).await.map(drop)
}

fn marker(name: LockName, by: String, key: String, text: String) -> Marker {
    Marker { kind: MarkerKind::Job, name, key, by, text, lasting: MAX_DURATION, age: Duration::ZERO }
}

/// Reads the entry of the job with this full name.
#[derive(Debug, Clone)]
pub(crate) struct Read(pub(crate) LockName);

impl AsyncLedger<Entry> for Read {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Entry>> {
        Box::pin(async move { Ok(Entry::of(&ledger.marks(MarkerKind::Job, &self.0).await?)) })
    }
}

/// Adds facts to the entry that was read as `known`, and returns the result.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) name: Names,
    pub(crate) by: String,
    pub(crate) known: Entry,
    pub(crate) facts: Vec<Dated>,
}

impl Write {
    /// Sends it. It goes on in the background if the future is dropped.
    pub(crate) async fn send(self, client: &Leasehold) -> Result<()> {
        client.with_ledger(self).await.map(drop)
    }

    /// Returns the markers of these facts, and makes each fact name those of `entry` that it replaces.
    fn markers(&self, entry: &Entry, facts: &mut [Dated]) -> Vec<Marker> {
        let is_retired = facts.iter().any(|dated| matches!(dated.fact, Fact::Retired));
        let to_marker = |dated: &mut Dated| {
            let replaced = entry.keys.iter().filter(|(kind, _)| is_retired || dated.fact.replaces(kind));
            dated.replaces = replaced.map(|(_, key)| key.clone()).take(MAX_REPLACED).collect();
            dated.namespace = self.namespace_for(&dated.fact, entry);
            let key = if let Fact::Started { key, .. } = &dated.fact { key.clone() } else { new_key() };
            let text = serde_json::to_string(dated);
            marker(self.name.full.clone(), self.by.clone(), key, text.unwrap_or_default())
        };
        facts.iter_mut().map(to_marker).collect()
    }

    /// Returns the namespace to store with a fact. Only a start changes it, because a reader in another namespace may
    /// write a definition too.
    fn namespace_for(&self, fact: &Fact, entry: &Entry) -> Option<String> {
        let full = self.name.full.as_str();
        if !full.contains(':') {
            return None;
        }
        let prefix = full.strip_suffix(self.name.short.as_str())?;
        let own = prefix.strip_suffix(':').unwrap_or_default().to_owned();
        if let Fact::Known(definition) = fact {
            let is_first = entry.namespace.is_none() && !definition.is_inferred;
            return if is_first { Some(own) } else { entry.namespace.clone() };
        }
        if matches!(fact, Fact::Started { .. }) { Some(own) } else { None }
    }

    /// Returns it as a transaction. Its facts must not add the job to the list, or retire it.
    pub(crate) fn to_transaction(&self) -> Transaction {
        let removal = |key: &String| Removal::of_key(MarkerKind::Job, self.name.full.clone(), key.clone());
        let removals = self.known.redundant.iter().take(MAX_REPLACED).map(removal).collect();
        Transaction { removals, markers: self.markers(&self.known, &mut self.facts.clone()) }
    }

    /// Adds the job to the index, which changes nothing if it is there.
    pub(crate) async fn index(&self, ledger: &dyn Ledger) -> Result<()> {
        let Names { short, index, key, full: _ } = &self.name;
        ledger.mark(&marker(index.clone(), self.by.clone(), key.clone(), short.to_string())).await.map(drop)
    }

    /// A marker that stays is harmless, and the next writer removes it.
    async fn remove_redundant(&self, ledger: &dyn Ledger, entry: &mut Entry) {
        let keys = std::mem::take(&mut entry.redundant);
        join_all(keys.iter().map(|key| ledger.unmark(MarkerKind::Job, &self.name.full, key))).await;
    }
}

impl AsyncLedger<Entry> for Write {
    fn run(mut self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Entry>> {
        Box::pin(async move {
            let mut facts = std::mem::take(&mut self.facts);
            let mut entry = std::mem::take(&mut self.known);
            let has = |is_wanted: fn(&Fact) -> bool| facts.iter().any(|dated| is_wanted(&dated.fact));
            // First, so that a job with a definition is always in the index.
            if has(|fact| matches!(fact, Fact::Known(_))) {
                self.index(ledger).await?;
            }
            let is_retired = has(|fact| matches!(fact, Fact::Retired));
            let markers = self.markers(&entry, &mut facts);
            let marked = try_join_all(markers.iter().map(|marker| ledger.mark(marker)));
            join(marked, self.remove_redundant(ledger, &mut entry)).await.0?;
            for (marker, dated) in markers.into_iter().zip(facts) {
                entry.add(marker.key, dated, Duration::ZERO);
            }
            // A retired job has no next writer.
            if is_retired {
                self.remove_redundant(ledger, &mut entry).await;
                drop(ledger.unmark(MarkerKind::Job, &self.name.index, &self.name.key).await);
            }
            Ok(entry)
        })
    }
}
