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
use leasehold_core::{Ledger, LockName, MAX_DURATION, Marker, MarkerKind, NameError, RecordKind, Result};
use serde::{Deserialize, Serialize};

use super::days::Days;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::period::Zone;
use crate::history::{EndedRun, History, RecordText, digest, micros, millis};
use crate::jobs::attempt::statement::Statement;
use crate::jobs::{JobSettings, OnceSettings};
use crate::markers::{OnceSpec, PeriodSlot, Relation};

/// The most keys that one marker names. Any others wait for a later marker.
const MAX_REPLACED: usize = 64;
/// The wall-clock time at which two periods are compared. Any would do, and this one is in 2026.
const COMPARED_AT: u64 = 1_780_000_000_000_000;

/// Returns the names under which a namespace has its index. Several keep each read and write small.
pub(super) fn index_names(client: &Leasehold) -> impl Iterator<Item = Result<LockName, NameError>> {
    (0..16).map(|part| index_name(client, &format!("{part:x}")))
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
            index: index_name(client, &key[key.len() - 1..])?,
            key,
        })
    }
}

/// What a job is expected to do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Definition {
    pub(super) period: Option<String>,
    pub(super) tz: Option<String>,
    pub(super) tolerance_ms: u64,
    /// Zero if a change of the period has dropped the limit, which recent history records may still have.
    pub(super) overdue_ms: Option<u64>,
    pub(super) ignores_pauses: bool,
    /// Whether a reader of the list inferred it, from the configuration or from older versions' records.
    pub(super) is_inferred: bool,
}

impl Definition {
    pub(super) fn of(settings: &JobSettings) -> Self {
        let once = settings.once.as_ref().filter(|once| !once.spec.is_constant());
        Self::new(once, settings.overdue, !settings.respects_pauses)
    }

    pub(super) fn new(once: Option<&OnceSettings>, overdue: Option<Duration>, ignores_pauses: bool) -> Self {
        Self {
            period: once.map(|once| once.spec.period().to_string()),
            tz: once.map(|once| once.zone.to_string()),
            tolerance_ms: once.map_or(0, |once| millis(once.tolerance)),
            overdue_ms: overdue.map(millis),
            ignores_pauses,
            is_inferred: false,
        }
    }

    /// Keeps what a run does not state, so that starting a job in another way does not silence its alert. The limit
    /// of another period no longer applies.
    pub(super) fn over(mut self, old: &Self) -> Self {
        if self.period.is_none() {
            self.period = old.period.clone();
            self.tz = old.tz.clone();
            self.tolerance_ms = old.tolerance_ms;
        }
        self.overdue_ms =
            self.overdue_ms.or_else(|| if self.keeps_period_of(old) { old.overdue_ms } else { Some(0) });
        self
    }

    /// Returns whether both have the same firings, however they are spelt, or the old one has no period.
    fn keeps_period_of(&self, old: &Self) -> bool {
        let slot = |job: &Self| {
            let spec: OnceSpec = job.period.as_ref()?.parse().ok()?;
            Some(spec.slot(COMPARED_AT, &Zone::default()))
        };
        let is_same = |(new, old): (PeriodSlot, PeriodSlot)| new.relation_to(&old.work()) == Relation::Same;
        self.period == old.period || old.period.is_none() || slot(self).zip(slot(old)).is_some_and(is_same)
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct End {
    host: String,
    ms: u64,
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_within_ms: Option<u64>,
    /// The days on which a run ended like this one.
    days: Days,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "fact", rename_all = "snake_case")]
pub(crate) enum Fact {
    /// Its time is when the job was first seen.
    Known(Definition),
    Started {
        host: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        run: Option<Statement>,
    },
    Succeeded(End),
    Failed(End),
    /// It stays, so that the job's history does not bring it back.
    Retired,
}

/// A marker's text.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Dated {
    #[serde(flatten)]
    pub(super) fact: Fact,
    /// How long before the marker was written it happened.
    pub(super) ago_ms: u64,
    /// The keys of the markers that it makes redundant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replaces: Vec<String>,
}

impl Fact {
    pub(super) fn dated(self, ago: Duration) -> Dated {
        Dated { fact: self, ago_ms: millis(ago), replaces: Vec::new() }
    }
}

/// What the store has about one job. Each duration is an age.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entry {
    /// `None` unless the job is in the list.
    pub(super) definition: Option<Definition>,
    pub(super) first_seen: Option<Duration>,
    pub(super) started: Option<(Duration, String)>,
    /// What the run that started last has said about its work.
    pub(super) last_run: Option<Statement>,
    pub(super) succeeded: Option<EndedRun>,
    pub(super) failed: Option<EndedRun>,
    pub(super) good_days: Days,
    pub(super) bad_days: Days,
    pub(super) retired: Option<Duration>,
    keys: Vec<(Discriminant<Fact>, String)>,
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
    pub(super) fn add(&mut self, key: String, Dated { fact, ago_ms, replaces }: Dated, age: Duration) {
        self.redundant
            .extend(self.keys.extract_if(.., |(_, key)| replaces.contains(key)).map(|(_, key)| key));
        self.keys.push((discriminant(&fact), key));
        let ago = age.saturating_add(Duration::from_millis(ago_ms));
        let end =
            |last: &mut Option<EndedRun>, all: &mut Days, End { host, ms, reason, retry_within_ms, days }| {
                *all = all.union(days);
                let retry_within = retry_within_ms.map(Duration::from_millis);
                *last = newer(last.take(), Some(EndedRun { ago, host, ms, reason, retry_within }));
            };
        match fact {
            Fact::Known(definition) => {
                self.definition = Some(definition);
                self.first_seen = self.first_seen.max(Some(ago));
            }
            Fact::Started { host, run } => {
                self.started = Some((ago, host));
                self.last_run = run;
            }
            Fact::Succeeded(run) => end(&mut self.succeeded, &mut self.good_days, run),
            Fact::Failed(run) => end(&mut self.failed, &mut self.bad_days, run),
            Fact::Retired => {
                let Self { keys, redundant, .. } = std::mem::take(self);
                *self = Self { retired: Some(ago), keys, redundant, ..Self::default() };
            }
        }
    }

    /// Returns the fact that adds the job to the list or changes its definition, unless the list has that.
    pub(crate) fn definition_change(&self, settings: &JobSettings, started: Duration) -> Option<Dated> {
        let definition = self.definition.iter().fold(Definition::of(settings), Definition::over);
        (self.definition.as_ref() != Some(&definition))
            .then(|| Fact::Known(definition).dated(self.first_seen.unwrap_or(started)))
    }

    /// Returns whether the list has the job with these settings.
    pub(crate) fn is_listed_as(&self, settings: &JobSettings) -> bool {
        self.definition_change(settings, Duration::ZERO).is_none()
    }

    /// Returns the facts to write when a run starts.
    pub(crate) fn on_start(&self, settings: &JobSettings, host: &str, run: Option<Statement>) -> Vec<Dated> {
        let started = Fact::Started { host: host.to_owned(), run }.dated(Duration::ZERO);
        self.definition_change(settings, Duration::ZERO).into_iter().chain([started]).collect()
    }

    /// Returns the facts to write with a history record, at the wall-clock time `now`.
    pub(crate) fn on_record(
        &self,
        settings: &JobSettings,
        kind: RecordKind,
        text: &RecordText,
        now: u64,
    ) -> Vec<Dated> {
        let run = EndedRun::of(text, Duration::ZERO);
        if self.definition.is_none() && self.retired.is_some_and(|retired| retired < run.started_ago()) {
            return Vec::new();
        }
        let change = self.definition_change(settings, run.started_ago());
        let has_ended = kind == RecordKind::Run && (text.is_success() || text.is_failure());
        change.into_iter().chain(has_ended.then(|| self.end(run, now))).collect()
    }

    /// Returns the fact that a run has ended.
    pub(super) fn end(&self, run: EndedRun, now: u64) -> Dated {
        let day = Days::of(now.saturating_sub(micros(run.started_ago())));
        let EndedRun { ago, host, ms, reason, retry_within } = run;
        let end = End { host, ms, reason, retry_within_ms: retry_within.map(millis), days: day };
        match end.reason {
            None => Fact::Succeeded(End { days: self.good_days.union(day), ..end }),
            Some(_) => Fact::Failed(End { days: self.bad_days.union(day), ..end }),
        }
        .dated(ago)
    }

    /// Adds what the history has lost, and removes what came before the job was retired.
    pub(crate) fn complete(&self, history: &mut History) {
        if let Some(retired) = self.retired {
            history.ok.take_if(|run| run.ago > retired);
            history.failed.take_if(|run| run.ago > retired);
            history.first_ago = None;
        }
        history.ok = newer(history.ok.take(), self.succeeded.clone());
        history.failed = newer(history.failed.take(), self.failed.clone());
        history.first_ago = history.first_ago.max(self.first_seen);
    }
}

pub(super) fn newer(one: Option<EndedRun>, other: Option<EndedRun>) -> Option<EndedRun> {
    other.into_iter().chain(one).min_by_key(|run| run.ago)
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
    fn marker(&self, name: &LockName, key: String, text: String) -> Marker {
        Marker {
            kind: MarkerKind::Job,
            name: name.clone(),
            key,
            by: self.by.clone(),
            text,
            lasting: MAX_DURATION,
            age: Duration::ZERO,
        }
    }

    /// Adds the job to the index, which changes nothing if it is there.
    pub(super) async fn index(&self, ledger: &dyn Ledger) -> Result<()> {
        let Names { short, index, key, full: _ } = &self.name;
        ledger.mark(&self.marker(index, key.clone(), short.to_string())).await.map(drop)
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
            let marker = |dated: &mut Dated| {
                let replaced =
                    entry.keys.iter().filter(|(kind, _)| is_retired || *kind == discriminant(&dated.fact));
                dated.replaces = replaced.map(|(_, key)| key.clone()).take(MAX_REPLACED).collect();
                let key = format!("{:016x}", fastrand::u64(..));
                let text = serde_json::to_string(dated);
                self.marker(&self.name.full, key, text.unwrap_or_default())
            };
            let markers: Vec<_> = facts.iter_mut().map(marker).collect();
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
