//! Ledger queries for pauses, `--once` markers and history. Each is a single call to the store's ledger.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::{try_join_all, try_join3};
use leasehold::history::{History, RecordText, WINDOW};
use leasehold::jobs::namespaces::{self, ForeignPauses};
use leasehold::jobs::pauses;
use leasehold::markers::{PeriodSlot, is_alias};
use leasehold::{
    AsyncLedger, Error, Leasehold, Ledger, LockName, Marker, MarkerKind, MarkerOutcome, NameError, Record,
    RecordId, RecordKind, Result,
};

type LedgerFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// Returns the name with its namespace prefix, as stored.
pub fn full_name(client: &Leasehold, name: &LockName) -> Result<LockName, NameError> {
    name.within(client.namespace())
}

/// The pause, markers and history of one lock.
#[derive(Debug, Default)]
pub struct LedgerState {
    /// The matching pause that ends last.
    pub paused: Option<Marker>,
    /// The marker of the requested slot.
    pub done: Option<Marker>,
    /// All `--once` markers of the lock, newest first. Empty unless requested.
    pub markers: Vec<Marker>,
    /// Empty unless requested.
    pub history: History,
    /// The deadline markers. Empty unless both markers and history were requested.
    pub deadlines: Vec<Marker>,
}

/// Query that returns a [`LedgerState`].
#[derive(Debug, Clone)]
pub struct ReadState {
    pub name: LockName,
    pub short_name: String,
    pub pauses: LockName,
    pub markers: bool,
    /// Limits the markers to those with this key.
    pub key: Option<String>,
    pub history: bool,
}

impl AsyncLedger<LedgerState> for ReadState {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, LedgerState> {
        Box::pin(async move {
            let Self { name, short_name, pauses, markers, key, history } = self;
            let paused =
                pauses::longest(&ledger.markers(MarkerKind::Pause, &pauses).await?, &short_name).cloned();
            let deadlines = read_deadlines(ledger, &name, markers && history).await;
            let markers = match key {
                _ if !markers => Vec::new(),
                Some(key) => ledger.markers_with_key(MarkerKind::Once, &name, &key).await?,
                None => once_markers(ledger, &name).await?,
            };
            let history = if history { read_history(ledger, &name).await? } else { History::default() };
            Ok(LedgerState { paused, done: None, markers, history, deadlines })
        })
    }
}

/// Query for the history, and optionally the markers, of many locks at once. It does not read pauses.
#[derive(Debug, Clone)]
pub struct ReadStates {
    pub names: Arc<[LockName]>,
    pub markers: bool,
}

impl AsyncLedger<Vec<LedgerState>> for ReadStates {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, Vec<LedgerState>> {
        Box::pin(async move {
            let with_markers = self.markers;
            let states = self.names.iter().map(|name| async move {
                let markers =
                    async { if with_markers { once_markers(ledger, name).await } else { Ok(Vec::new()) } };
                let deadlines = async { Ok(read_deadlines(ledger, name, with_markers).await) };
                let (markers, history, deadlines) =
                    try_join3(markers, read_history(ledger, name), deadlines).await?;
                Ok(LedgerState { paused: None, done: None, markers, history, deadlines })
            });
            try_join_all(states).await
        })
    }
}

async fn once_markers(ledger: &dyn Ledger, name: &LockName) -> Result<Vec<Marker>> {
    let mut markers = ledger.markers(MarkerKind::Once, name).await?;
    markers.retain(|marker| !is_alias(marker));
    Ok(markers)
}

async fn read_deadlines(ledger: &dyn Ledger, name: &LockName, is_wanted: bool) -> Vec<Marker> {
    if is_wanted { ledger.markers(MarkerKind::Deadline, name).await.unwrap_or_default() } else { Vec::new() }
}

async fn read_history(ledger: &dyn Ledger, name: &LockName) -> Result<History> {
    Ok(History::of(&ledger.records(Some(name), RecordId(0), WINDOW).await?))
}

/// Reads the pause and the marker of `slot`. With `with_history`, also reads all markers and the history.
/// Without a slot, a store that has no ledger gives an empty result.
pub async fn read_state(
    client: &Leasehold,
    name: &LockName,
    slot: Option<&PeriodSlot>,
    with_history: bool,
) -> Result<LedgerState> {
    let query = ReadState {
        name: full_name(client, name)?,
        short_name: name.to_string(),
        pauses: pauses::name(client)?,
        markers: with_history || slot.is_some(),
        key: slot.and_then(PeriodSlot::constant_key).filter(|_| !with_history).map(str::to_owned),
        history: with_history,
    };
    let mut state = match client.read_ledger(query).await {
        Err(Error::Unsupported(_)) if slot.is_none() => LedgerState::default(),
        result => result?,
    };
    state.done = slot.and_then(|slot| slot.find(&state.markers, client.clock().wall_micros())).cloned();
    Ok(state)
}

/// Reads all that a lock's status shows. A job of another namespace gets the pause that it obeys.
pub async fn read_status(client: &Leasehold, name: &LockName) -> Result<LedgerState> {
    let mut state = read_state(client, name, None, true).await?;
    if let Some(job) = namespaces::find(client, name.as_str()).await? {
        state.paused = ForeignPauses::default().current(client, &job).await?;
    }
    Ok(state)
}

/// Maximum number of records that a store retains per lock.
pub const MAX_RECORDS: usize = Record::MAX_PER_LOCK as usize;
/// Enough to read a lock's whole history. A store that trims it in steps has up to a tenth more than it retains.
pub const ALL_RECORDS: usize = MAX_RECORDS + MAX_RECORDS / 10;

/// Query for the newest records of one lock, or of all locks.
#[derive(Debug, Clone)]
pub struct ListRecords {
    pub name: Option<LockName>,
    pub after: RecordId,
    pub limit: usize,
}

impl AsyncLedger<Vec<(RecordId, Record)>> for ListRecords {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, Vec<(RecordId, Record)>> {
        Box::pin(async move { ledger.records(self.name.as_ref(), self.after, self.limit).await })
    }
}

/// Returns the newest `limit` records of a lock, oldest first.
pub async fn records(client: &Leasehold, name: &LockName, limit: usize) -> Result<Vec<(RecordId, Record)>> {
    let name = Some(full_name(client, name)?);
    client.read_ledger(ListRecords { name, after: RecordId(0), limit }).await
}

/// Records an event other than a finished or skipped run.
pub async fn record_event(client: &Leasehold, name: &LockName, text: &RecordText) -> Result<()> {
    let record = text.record(RecordKind::Event, full_name(client, name)?, client.owner().id());
    client.with_ledger(WriteRecord(record)).await
}

struct WriteRecord(Record);

impl AsyncLedger<()> for WriteRecord {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, ()> {
        Box::pin(async move { ledger.record(&self.0).await.map(drop) })
    }
}

/// Query that writes a marker, or returns the existing one.
#[derive(Debug)]
pub struct WriteMarker(pub Marker);

impl AsyncLedger<MarkerOutcome> for WriteMarker {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, MarkerOutcome> {
        Box::pin(async move { ledger.mark(&self.0).await })
    }
}

/// Query that deletes a marker and returns whether it existed.
#[derive(Debug)]
pub struct DeleteMarker {
    pub kind: MarkerKind,
    pub name: LockName,
    pub key: String,
}

impl AsyncLedger<bool> for DeleteMarker {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, bool> {
        Box::pin(async move { ledger.unmark(self.kind, &self.name, &self.key).await })
    }
}

/// Query for the current markers of a lock.
#[derive(Debug, Clone)]
pub struct ListMarkers {
    pub kind: MarkerKind,
    pub name: LockName,
}

impl AsyncLedger<Vec<Marker>> for ListMarkers {
    fn run(self, ledger: &dyn Ledger) -> LedgerFuture<'_, Vec<Marker>> {
        Box::pin(async move { ledger.markers(self.kind, &self.name).await })
    }
}
