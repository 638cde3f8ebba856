//! Records a run or a skip in the history and in the list of jobs, and checks whether the job is overdue.

use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture, join, join3};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    Code, Error, Ledger, LockName, Marker, MarkerKind, MarkerOutcome, Owner, Record, RecordId, RecordKind,
    Result,
};

use super::Attempt;
use super::past::{self, Past};
use super::statement::Statement;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::exact;
use crate::history::{History, RecordText, millis};
use crate::jobs::list::deadline::overdue_at;
use crate::jobs::list::entry::{self, Entry, Names};
use crate::jobs::pauses::past::{Excuses, PastPauses};
use crate::jobs::{JobSettings, Recording, pauses};

/// Each host raises the overdue warning at most once in this interval.
const OVERDUE_INTERVAL: Duration = Duration::from_secs(3600);

/// The data for an overdue warning.
#[derive(Debug)]
pub struct Overdue {
    /// The longest time allowed without a success.
    pub limit: Duration,
    /// The job's past runs.
    pub history: History,
}

impl fmt::Display for Overdue {
    /// Writes a sentence without its subject, which is the job's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since =
            exact(Duration::from_secs(self.history.since_last_success().unwrap_or_default().as_secs()));
        write!(
            f,
            "is overdue: no successful run for {since} (limit {}) [{}]",
            exact(self.limit),
            Code::OVERDUE
        )
    }
}

impl Attempt {
    /// Awaits the release of the run's lease, and meanwhile reads what its [record](Self::record) needs.
    pub async fn with_release<T>(&self, client: &Leasehold, release: impl Future<Output = T>) -> T {
        let read_ahead = async {
            if let Ok(Some(read)) = self.past_read(client) {
                self.state().past = Some(read.start(client.clone()));
            }
        };
        join3(release, read_ahead, self.withdraw_statement(client)).await.0
    }

    /// Reads the statements under the job's lock. For a job in the list, that read also serves the record of its skip.
    pub(super) async fn first_statements(&self, client: &Leasehold) -> Result<Vec<Statement>> {
        let Some(read) = self.past_read(client)?.filter(|read| read.is_listed) else {
            return self.read_statements(client).await;
        };
        let past = read.start(client.clone());
        self.state().past = Some(past.clone());
        Ok(Statement::all(&past.await?.entry.unwrap_or_default()))
    }

    /// Returns `None` if the job records nothing.
    fn past_read(&self, client: &Leasehold) -> Result<Option<past::Read>> {
        let JobSettings { recording, writes_history, .. } = self.settings;
        let is_listed = recording == Recording::List;
        if !is_listed && (recording == Recording::Off || !writes_history) {
            return Ok(None);
        }
        Ok(Some(past::Read {
            name: self.name.within(client.namespace())?,
            is_listed,
            clock: client.clock().clone(),
        }))
    }

    /// Writes the record of a run or a skip by `owner`, and returns a warning if the job is overdue. The record of a run
    /// under a lease is retried for the client's timeout, because the job would seem overdue without it.
    pub async fn record(
        &self,
        client: &Leasehold,
        owner: &Owner,
        kind: RecordKind,
        text: RecordText,
    ) -> Result<Option<Overdue>> {
        // A run that has lost its lease has had no release.
        self.withdraw_statement(client).now_or_never();
        if kind == RecordKind::Skip && self.is_provisional() {
            return Ok(None);
        }
        let own = self.state().own.as_ref().map(|own| own.stored.clone()).filter(|_| kind == RecordKind::Run);
        let text = own.into_iter().fold(text, |text, own| self.with_attempt(text, own.count, own.end));
        self.record_as(client, owner, kind, text).await
    }

    /// Like [`record`](Self::record), for a run that may be another's.
    pub(super) async fn record_as(
        &self,
        client: &Leasehold,
        owner: &Owner,
        kind: RecordKind,
        text: RecordText,
    ) -> Result<Option<Overdue>> {
        let Some(read) = self.past_read(client)? else { return Ok(None) };
        let settings = self.settings.clone();
        let ahead = Arc::new(Mutex::new(self.state().past.take()));
        client.client.shared.sweeps.count_write();
        let also =
            self.also.iter().filter_map(|name| Some(name.within(client.namespace()).ok()?.to_string()));
        let text = RecordText {
            host: Some(owner.host.clone()),
            slot: self.slot.as_ref().map(|slot| slot.key().to_owned()),
            also: Some(also.collect()).filter(|_| !self.also.is_empty()),
            overdue_ms: settings.overdue.map(millis),
            ignores_pauses: (!settings.respects_pauses).then_some(true),
            error: text.error.as_deref().map(RecordText::short_error),
            ..text
        };
        let is_retried = kind == RecordKind::Run && text.token.is_some();
        let name = Names::new(client, &self.name)?;
        let now = client.clock().wall_micros();
        let request = WriteRecord {
            kind,
            name,
            pauses: pauses::name(client)?,
            past_pauses: pauses::past::name(client)?,
            by: owner.id(),
            text,
            settings,
            now,
            read,
            ahead,
            after: Arc::default(),
        };
        if is_retried { client.read_ledger(request).await } else { client.with_ledger(request).await }
    }
}

/// A clone can retry this without writing the record twice.
#[derive(Debug, Clone)]
struct WriteRecord {
    kind: RecordKind,
    name: Names,
    pauses: LockName,
    past_pauses: LockName,
    by: String,
    text: RecordText,
    settings: JobSettings,
    /// The wall-clock time, in microseconds.
    now: u64,
    read: past::Read,
    /// A read that only the first attempt may use.
    ahead: Arc<Mutex<Option<past::Pending>>>,
    /// The newest record before the first attempt to write.
    after: Arc<OnceLock<RecordId>>,
}

impl AsyncLedger<Option<Overdue>> for WriteRecord {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Option<Overdue>>> {
        Box::pin(async move {
            let Past { records, entry, .. } = self.past(ledger).await?;
            let (records, listed) =
                join(self.write_history(ledger, records), self.write_list(ledger, entry)).await;
            let records = records?;
            let listed = match listed {
                Ok(listed) => Some(listed),
                Err(error) if error.is_retryable() || error.outcome_unknown() => return Err(error),
                // A user with an older version's permissions. Readers of the list find the job in the history.
                Err(_) => None,
            };
            let Some(limit) = self.settings.overdue else { return Ok(None) };
            let mut history = History::of(&records);
            if let Some(listed) = listed {
                listed.complete(&mut history);
            }
            let is_overdue = self.is_overdue(ledger, limit, &history).await;
            // The stamp only limits repeats. Without it the alarm is still raised.
            let is_reported = is_overdue && self.is_first_warning(ledger).await.unwrap_or(true);
            Ok(is_reported.then_some(Overdue { limit, history }))
        })
    }
}

impl WriteRecord {
    async fn past(&self, ledger: &dyn Ledger) -> Result<Past> {
        let ahead = self.ahead.lock().ignore_poison().take();
        match OptionFuture::from(ahead).await {
            Some(Ok(past)) => Ok(past.aged_to(self.read.clock.now())),
            Some(Err(_)) | None => self.read.clone().run(ledger).await,
        }
    }

    /// Returns the newest records, including this one if it is written.
    async fn write_history(
        &self,
        ledger: &dyn Ledger,
        records: Result<Vec<(RecordId, Record)>>,
    ) -> Result<Vec<(RecordId, Record)>> {
        let Self { kind, name, by, text, after, .. } = self;
        let mut records = records?;
        if !self.settings.writes_history {
            return Ok(records);
        }
        let is_repeat = after.get().is_some();
        let after = *after.get_or_init(|| records.last().map(|(id, _)| *id).unwrap_or_default());
        let is_own = |record: &Record| {
            record.kind == *kind && record.by == *by && RecordText::of(record).token == text.token
        };
        if !is_repeat || !records.iter().any(|(id, record)| *id > after && is_own(record)) {
            let text = RecordText { so_far: Some(History::of(&records).summary()), ..text.clone() };
            let record = text.record(*kind, name.full.clone(), by.clone());
            records.push((ledger.record(&record).await?, record));
        }
        Ok(records)
    }

    async fn write_list(&self, ledger: &dyn Ledger, entry: Result<Vec<Marker>>) -> Result<Entry> {
        if self.settings.recording != Recording::List {
            return Ok(Entry::default());
        }
        let known = Entry::of(&entry?);
        let facts = known.on_record(&self.settings, self.kind, &self.text, self.now);
        entry::Write { name: self.name.clone(), by: self.by.clone(), known, facts }.run(ledger).await
    }

    /// Reads the pauses only for a job that is past its limit. If they cannot be read, they excuse nothing.
    async fn is_overdue(&self, ledger: &dyn Ledger, limit: Duration, history: &History) -> bool {
        let is_past = |excuses: &Excuses| {
            overdue_at(self.settings.once.as_ref(), limit, history, excuses, self.now) < self.now
        };
        if self.text.is_paused() || !is_past(&Excuses::default()) {
            return false;
        }
        if !self.settings.respects_pauses {
            return true;
        }
        let name = self.name.short.as_str();
        let current = ledger.marks(MarkerKind::Pause, &self.pauses).await.unwrap_or_default();
        if pauses::longest(&current, name).is_some() {
            return false;
        }
        let past = ledger.marks(MarkerKind::Job, &self.past_pauses).await.unwrap_or_default();
        is_past(&PastPauses::of(&past, self.now).excuses(name, history, self.now))
    }

    async fn is_first_warning(&self, ledger: &dyn Ledger) -> Result<bool, Error> {
        let stamp = Marker {
            kind: MarkerKind::Overdue,
            name: self.name.full.clone(),
            key: self.text.host().to_owned(),
            by: self.by.clone(),
            text: String::new(),
            lasting: OVERDUE_INTERVAL,
            age: Duration::ZERO,
        };
        // Read first, to avoid a write if the stamp exists.
        let exists =
            ledger.marks(stamp.kind, &stamp.name).await?.iter().any(|marker| marker.key == stamp.key);
        Ok(!exists && ledger.mark(&stamp).await? == MarkerOutcome::Made)
    }
}
