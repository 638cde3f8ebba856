//! Ledger queries for pauses, `--once` markers and history. Each is a single call to the store's ledger.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::config::Pattern;
use leasehold::markers::{PeriodSlot, is_alias};
use leasehold::{
    AsyncLedger, Error, Leasehold, Ledger, LockName, Marker, MarkerKind, MarkerOutcome, NameError, Record,
    RecordId, RecordKind, Result,
};
use serde_json::Value;

use crate::query::summary::{History, WINDOW};
use crate::query::view;

/// All pauses are stored under this name, so one read finds every matching pause.
const PAUSES: &str = "lh:pauses";
/// Each host raises the overdue warning at most once in this interval.
const COMPLAIN_EVERY: Duration = Duration::from_secs(3600);

type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// Returns the name with its namespace prefix, as stored.
pub(crate) fn full(client: &Leasehold, name: &LockName) -> Result<LockName, NameError> {
    name.within(client.namespace())
}

/// Returns the name under which this namespace's pauses are stored.
pub(crate) fn pauses(client: &Leasehold) -> Result<LockName, NameError> {
    LockName::parse(PAUSES)?.within(client.namespace())
}

/// The pause, markers and history of one lock.
#[derive(Debug, Default)]
pub(crate) struct Look {
    /// The matching pause that ends last.
    pub(crate) paused: Option<Marker>,
    /// The marker of the requested slot.
    pub(crate) done: Option<Marker>,
    /// All `--once` markers of the lock, newest first. Empty unless requested.
    pub(crate) marks: Vec<Marker>,
    /// Empty unless requested.
    pub(crate) history: History,
}

/// Query that returns a [`Look`].
#[derive(Clone)]
pub(crate) struct Ask {
    pub(crate) name: LockName,
    pub(crate) typed: String,
    pub(crate) pauses: LockName,
    pub(crate) marks: bool,
    pub(crate) history: bool,
}

impl AsyncLedger<Look> for Ask {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, Look> {
        Box::pin(async move {
            let Self { name, typed, pauses, marks, history } = self;
            let paused = ledger.marks(MarkerKind::Pause, &pauses).await?;
            let matching = paused.into_iter().filter(|mark| matches(&mark.key, &typed));
            let paused = matching.max_by_key(|mark| mark.lasting);
            let mut marks = if marks { ledger.marks(MarkerKind::Once, &name).await? } else { Vec::new() };
            marks.retain(|mark| !is_alias(mark));
            let history = if history {
                History::of(&ledger.records(Some(&name), RecordId(0), WINDOW).await?)
            } else {
                History::default()
            };
            Ok(Look { paused, done: None, marks, history })
        })
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    Pattern::parse(pattern).is_ok_and(|pattern| pattern.matches(name))
}

/// Reads the pause and the marker of `slot`. With `in_full`, also reads all markers and the history. Without
/// a slot, a store that has no ledger gives an empty result.
pub(crate) async fn look(
    client: &Leasehold,
    name: &LockName,
    slot: Option<&PeriodSlot>,
    in_full: bool,
) -> Result<Look> {
    let ask = Ask {
        name: full(client, name)?,
        typed: name.to_string(),
        pauses: pauses(client)?,
        marks: in_full || slot.is_some(),
        history: in_full,
    };
    let mut look = match client.read_ledger(ask).await {
        Err(Error::Unsupported(_)) if slot.is_none() => Look::default(),
        answer => answer?,
    };
    look.done = slot.and_then(|slot| slot.find(&look.marks, client.clock().wall_micros())).cloned();
    Ok(look)
}

/// Like [`look`] with `in_full`, for a name that includes the namespace.
pub(crate) async fn look_at(client: &Leasehold, full: &LockName) -> Result<Look> {
    let typed = LockName::parse(view::typed(client, full.as_str()))?;
    look(client, &typed, None, true).await
}

/// Maximum number of records that a store retains per lock.
pub(crate) const ALL: usize = Record::MOST as usize;

/// Query for the newest records of one lock, or of all locks.
#[derive(Clone)]
pub(crate) struct Records {
    pub(crate) name: Option<LockName>,
    pub(crate) after: RecordId,
    pub(crate) most: usize,
}

impl AsyncLedger<Vec<(RecordId, Record)>> for Records {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, Vec<(RecordId, Record)>> {
        Box::pin(async move { ledger.records(self.name.as_ref(), self.after, self.most).await })
    }
}

/// Returns the newest `most` records of a lock, oldest first.
pub(crate) async fn records(
    client: &Leasehold,
    name: &LockName,
    most: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let name = Some(full(client, name)?);
    client.read_ledger(Records { name, after: RecordId(0), most }).await
}

/// Records an event other than a finished or skipped run.
pub(crate) async fn event(client: &Leasehold, name: &LockName, text: &Value) -> Result<()> {
    let (name, by, text) = (full(client, name)?, client.owner().id(), text.to_string());
    let record = Record { kind: RecordKind::Event, name, by, text, age: Duration::ZERO };
    client.with_ledger(Write(record)).await
}

struct Write(Record);

impl AsyncLedger<()> for Write {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, ()> {
        Box::pin(async move { ledger.record(&self.0).await.map(drop) })
    }
}

/// Query that writes a marker, or returns the existing one.
pub(crate) struct Make(pub(crate) Marker);

impl AsyncLedger<MarkerOutcome> for Make {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, MarkerOutcome> {
        Box::pin(async move { ledger.mark(&self.0).await })
    }
}

/// Query that deletes a marker and returns whether it existed.
pub(crate) struct Take {
    pub(crate) kind: MarkerKind,
    pub(crate) name: LockName,
    pub(crate) key: String,
}

impl AsyncLedger<bool> for Take {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, bool> {
        Box::pin(async move { ledger.unmark(self.kind, &self.name, &self.key).await })
    }
}

/// Query for the current markers of a lock.
#[derive(Clone)]
pub(crate) struct Standing {
    pub(crate) kind: MarkerKind,
    pub(crate) name: LockName,
}

impl AsyncLedger<Vec<Marker>> for Standing {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, Vec<Marker>> {
        Box::pin(async move { ledger.marks(self.kind, &self.name).await })
    }
}

/// Query that records how a run ended and checks whether the lock is overdue. A clone can retry it without
/// writing the record twice.
#[derive(Clone)]
pub(crate) struct Conclude {
    pub(crate) kind: RecordKind,
    pub(crate) name: LockName,
    pub(crate) by: String,
    pub(crate) host: String,
    /// A JSON object.
    pub(crate) text: Value,
    /// The `--overdue` limit, if set.
    pub(crate) limit: Option<Duration>,
    /// The newest record before the first attempt to write.
    pub(crate) after: Arc<OnceLock<RecordId>>,
}

/// The data for an overdue warning.
pub(crate) struct Overdue {
    pub(crate) limit: Duration,
    pub(crate) history: History,
}

impl AsyncLedger<Option<Overdue>> for Conclude {
    fn run(self, ledger: &dyn Ledger) -> Answer<'_, Option<Overdue>> {
        Box::pin(async move {
            let Self { kind, name, by, host, mut text, limit, after } = self;
            let mut records = ledger.records(Some(&name), RecordId(0), WINDOW).await?;
            let after = *after.get_or_init(|| records.last().map(|(id, _)| *id).unwrap_or_default());
            if !records.iter().any(|(id, record)| *id > after && record.kind == kind && record.by == by) {
                text["so_far"] = History::of(&records).carried();
                let text = text.to_string();
                let record = Record { kind, name: name.clone(), by: by.clone(), text, age: Duration::ZERO };
                records.push((ledger.record(&record).await?, record));
            }
            let Some(limit) = limit else { return Ok(None) };
            let history = History::of(&records);
            if history.without_good_run().is_none_or(|since| since <= limit) {
                return Ok(None);
            }
            let stamp = Marker {
                kind: MarkerKind::Overdue,
                name,
                key: host,
                by,
                text: String::new(),
                lasting: COMPLAIN_EVERY,
                age: Duration::ZERO,
            };
            let is_first = async {
                // Read first, to avoid a write if the stamp exists.
                let told =
                    ledger.marks(stamp.kind, &stamp.name).await?.iter().any(|mark| mark.key == stamp.key);
                Ok::<_, Error>(!told && ledger.mark(&stamp).await? == MarkerOutcome::Made)
            };
            // The stamp only limits repeats. Without it the alarm is still raised.
            let first = is_first.await.unwrap_or(true);
            Ok(first.then_some(Overdue { limit, history }))
        })
    }
}
