//! Reads what the list of jobs shows, for many names at once, and writes back what a reader has found out.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all, try_join, try_join_all};
use leasehold_core::{Ledger, LockName, Marker, MarkerKind, RecordId, Result, Snapshot};

use super::definition::Definition;
use super::entry::{self, Entry, Names};
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::history::{History, WINDOW};
use crate::markers;

/// How many jobs are read at once. They share round trips and one timeout.
pub(crate) const BATCH_SIZE: usize = 100;

/// Everything that the store has under a name.
pub(crate) struct Stored {
    pub(crate) entry: Entry,
    /// Without the runs that do not count for the entry.
    pub(crate) history: History,
    /// Its run-once markers, newest first.
    pub(crate) markers: Vec<Marker>,
}

/// Returns the names in the list.
pub(crate) async fn read_index(client: &Leasehold) -> Result<BTreeSet<LockName>> {
    let parts =
        entry::index_names(client).map(async |name| markers::list(client, MarkerKind::Job, &name?).await);
    let parts = try_join_all(parts).await?;
    Ok(parts.iter().flatten().filter_map(|marker| LockName::parse(&marker.text).ok()).collect())
}

pub(crate) async fn read_jobs(client: &Leasehold, names: &[Names]) -> Result<Vec<Stored>> {
    client.read_ledger(ReadJobs(names.into())).await
}

pub(crate) async fn read_entries(client: &Leasehold, names: &[Names]) -> Result<Vec<Entry>> {
    client.read_ledger(ReadEntries(names.into())).await
}

pub(crate) async fn read_locks(client: &Leasehold, names: &[&LockName]) -> Result<Vec<Result<Snapshot>>> {
    client.inspect_many(names).await
}

/// A write without facts only adds its job to the index, which the store may have evicted.
pub(crate) async fn write_all(client: &Leasehold, writes: Vec<entry::Write>) -> Result<()> {
    client.with_ledger(WriteAll(writes)).await
}

#[derive(Clone)]
struct ReadJobs(Arc<[Names]>);

impl AsyncLedger<Vec<Stored>> for ReadJobs {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Vec<Stored>>> {
        Box::pin(async move { try_join_all(self.0.iter().map(|name| read_job(ledger, &name.full))).await })
    }
}

async fn read_job(ledger: &dyn Ledger, name: &LockName) -> Result<Stored> {
    let entry_and_markers = async {
        let entry = entry::Read(name.clone()).run(ledger).await?;
        // A job with keys may have many thousands of markers, and its runs keep its entry up to date.
        let has_no_period = |job: &Definition| job.period.is_none() && !job.is_inferred;
        if entry.definition.as_ref().is_some_and(has_no_period) {
            return Ok((entry, Vec::new()));
        }
        Ok((entry, ledger.markers(MarkerKind::Once, name).await?))
    };
    let ((entry, mut markers), records) =
        try_join(entry_and_markers, ledger.records(Some(name), RecordId(0), WINDOW)).await?;
    markers.retain(|marker| !markers::is_alias(marker) && !markers::is_backfill(marker));
    Ok(Stored { history: entry.own_history(History::of(&records)), entry, markers })
}

#[derive(Clone)]
struct ReadEntries(Arc<[Names]>);

impl AsyncLedger<Vec<Entry>> for ReadEntries {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Vec<Entry>>> {
        let reads: Vec<_> = self.0.iter().map(|name| entry::Read(name.full.clone()).run(ledger)).collect();
        Box::pin(try_join_all(reads))
    }
}

struct WriteAll(Vec<entry::Write>);

impl AsyncLedger<()> for WriteAll {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            join_all(self.0.into_iter().map(|write| repair(ledger, write))).await.into_iter().collect()
        })
    }
}

async fn repair(ledger: &dyn Ledger, write: entry::Write) -> Result<()> {
    if write.facts.is_empty() { write.index(ledger).await } else { write.run(ledger).await.map(drop) }
}
