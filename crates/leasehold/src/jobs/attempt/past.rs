//! Reads what the record of a run builds on: the job's history, and its entry in the list of jobs.

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, join};
use leasehold_core::{BootTime, Clock, Ledger, LockName, Marker, MarkerKind, Record, RecordId, Result};

use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::history::WINDOW;

/// A read that is under way, or has ended.
pub(super) type Pending = Shared<BoxFuture<'static, Result<Past>>>;

#[derive(Debug, Clone)]
pub(super) struct Past {
    /// The newest records. A refusal to read them does not keep the list from being updated.
    pub(super) records: Result<Vec<(RecordId, Record)>>,
    /// The markers of the entry. An older version's permissions may not allow reading them.
    pub(super) entry: Result<Vec<Marker>>,
    read_at: BootTime,
}

impl Past {
    /// Makes the ages count from `now`.
    pub(super) fn aged_to(mut self, now: BootTime) -> Self {
        let ages = self.records.iter_mut().flatten().map(|(_, record)| &mut record.age);
        for age in ages.chain(self.entry.iter_mut().flatten().map(|marker| &mut marker.age)) {
            *age = age.saturating_add(now.since(self.read_at));
        }
        Self { read_at: now, ..self }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Read {
    /// The job's full name.
    pub(super) name: LockName,
    pub(super) is_listed: bool,
    pub(super) clock: Clock,
}

impl Read {
    /// Starts the read in the background.
    pub(super) fn start(self, client: Leasehold) -> Pending {
        let pending = async move { client.with_ledger(self).await }.boxed().shared();
        drop(pending.clone().now_or_never());
        pending
    }
}

impl AsyncLedger<Past> for Read {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Past>> {
        Box::pin(async move {
            let entry = async {
                if self.is_listed { ledger.marks(MarkerKind::Job, &self.name).await } else { Ok(Vec::new()) }
            };
            let (records, entry) = join(ledger.records(Some(&self.name), RecordId(0), WINDOW), entry).await;
            let mut errors = records.as_ref().err().into_iter().chain(entry.as_ref().err());
            if let Some(error) = errors.find(|error| error.is_retryable() || error.outcome_unknown()) {
                return Err(error.clone());
            }
            Ok(Past { records, entry, read_at: self.clock.now() })
        })
    }
}
