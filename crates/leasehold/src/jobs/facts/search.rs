//! Searches the history of many locks, and finds in it the jobs that the list lacks.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use leasehold_core::{Error, Ledger, LockName, Record, RecordId, RecordKind, RecordPage, RecordScan, Result};

use super::bookmark::{self, Position};
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::Config;
use crate::history::RecordText;
use crate::namespace::strip_namespace;

/// How many history records are searched for jobs that are not in the list yet.
pub const SEARCHED_RECORDS: usize = 20_000;
/// How many of the newest records the next search reads again. Where writers choose the ids, records arrive out of order.
const OVERLAP: usize = 8;
/// How many records must have been searched before a new bookmark is worth its writes.
const MIN_BOOKMARKED: usize = 100;

/// A reader's search for the jobs that the list lacks. It goes on from the reader's last search, or from a bookmark in
/// the store.
///
/// A reader that uses it again must [remember](crate::jobs::list::Index::remember) the jobs of its last read.
#[derive(Debug, Default)]
pub struct Search {
    found: BTreeSet<LockName>,
    newest: RecordId,
    position: Option<Position>,
    /// The number of records that were searched since the last bookmark.
    unmarked: usize,
    /// Whether a low limit has left out records that other readers would search.
    has_gap: bool,
}

impl Search {
    /// Returns the names that may be jobs, from the records that it has searched last.
    #[must_use]
    pub fn found(&self) -> &BTreeSet<LockName> {
        &self.found
    }

    /// Returns whether it has not seen a record yet.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.newest == RecordId(0)
    }

    /// Searches at most `limit` records. `listed` has the names in the index. A failure changes nothing.
    pub(crate) async fn advance(
        &mut self,
        client: &Leasehold,
        config: &Config,
        listed: &BTreeSet<LockName>,
        prefix: &str,
        limit: usize,
    ) -> Result<()> {
        let records = match client.with_ledger(MayHaveUnlisted).await {
            Ok(true) => self.read_on(client, config, listed, limit).await,
            Ok(false) => records_under_rules(client, config, prefix, self.newest, limit).await,
            Err(error) => Err(error),
        };
        let records = unless_unsupported(records)?;
        self.found = jobs_in(client, config, &records);
        self.newest = records.last().map_or(self.newest, |(id, _)| *id);
        Ok(())
    }

    /// Reads the records that have not been searched, and moves the position to their end.
    async fn read_on(
        &mut self,
        client: &Leasehold,
        config: &Config,
        listed: &BTreeSet<LockName>,
        limit: usize,
    ) -> Result<Records> {
        let records = if let Some(records) = records_from(client, self.position.as_ref(), limit).await? {
            self.unmarked += records.iter().filter(|(id, _)| *id > self.newest).count();
            records
        } else {
            let bookmark = bookmark::read(client, config, listed).await?;
            let records = match records_from(client, bookmark.as_ref(), limit).await? {
                Some(records) => records,
                None => newest_records(client, "", RecordId(0), limit).await?,
            };
            self.unmarked = records.len();
            self.has_gap = false;
            records
        };
        self.has_gap |= limit < SEARCHED_RECORDS && records.len() >= limit;
        self.position = records.get(records.len().saturating_sub(OVERLAP)).map(Position::of);
        Ok(records)
    }

    /// Returns whether a bookmark would save other readers enough work.
    pub(crate) fn needs_bookmark(&self) -> bool {
        self.unmarked >= MIN_BOOKMARKED && !self.has_gap
    }

    /// Stores a bookmark. Every job that it has found must be in `listed`, which has the names in the index.
    pub(crate) async fn bookmark(
        &mut self,
        client: &Leasehold,
        config: &Config,
        listed: &BTreeSet<LockName>,
    ) -> Result<()> {
        // Also after a failure, so that a reader that may not write does not try at every read.
        self.unmarked = 0;
        let Some(position) = self.position.clone() else { return Ok(()) };
        bookmark::write(client, config, listed, position).await
    }
}

type Records = Vec<(RecordId, Record)>;

/// Returns the records from a position on. Returns `None` if its record is gone, as after pruning or a loss of data.
async fn records_from(client: &Leasehold, from: Option<&Position>, limit: usize) -> Result<Option<Records>> {
    let Some(from) = from else { return Ok(None) };
    let records = newest_records(client, "", from.before(), limit).await?;
    // A search from the beginning would end at the same limit.
    let is_whole = records.len() >= limit || records.iter().any(|record| Position::of(record) == *from);
    Ok(is_whole.then_some(records))
}

/// Returns the newest `limit` records after `after`, oldest first, of the locks whose short names start with `prefix`.
/// Some stores return other locks' records too. The client's timeout applies to each page, not to the whole.
pub async fn newest_records(
    client: &Leasehold,
    prefix: &str,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let mut scan = RecordScan::new(namespace_prefix(client) + prefix, after, limit);
    let mut found = Vec::new();
    loop {
        let page = client.read_ledger(ReadPage(scan.clone())).await?;
        if !scan.advance(page, &mut found) {
            return Ok(found);
        }
    }
}

fn unless_unsupported(records: Result<Records>) -> Result<Records> {
    match records {
        Err(Error::Unsupported(_)) => Ok(Vec::new()),
        records => records,
    }
}

/// Returns the short names that these records show to be jobs, as far as a record can.
fn jobs_in(client: &Leasehold, config: &Config, records: &[(RecordId, Record)]) -> BTreeSet<LockName> {
    let names = records.iter().filter_map(|(_, record)| {
        let name = strip_namespace(record.name.as_str(), client.namespace())?;
        let is_job = RecordText::of(record).shows_a_job()
            || (record.kind != RecordKind::Event && config.lock(name).overdue.is_some());
        LockName::parse(name).ok().filter(|_| is_job)
    });
    names.collect()
}

/// Where every version has kept the list, it lacks only the names to which this reader's rules give a limit.
async fn records_under_rules(
    client: &Leasehold,
    config: &Config,
    prefix: &str,
    after: RecordId,
    limit: usize,
) -> Result<Records> {
    let narrowed = config.overdue_prefixes().filter_map(|rule| {
        if rule.starts_with(prefix) { Some(rule) } else { prefix.starts_with(rule).then_some(prefix) }
    });
    let mut records = Vec::new();
    let mut searched: Option<&str> = None;
    // In this order, a prefix comes just before those that it covers.
    for prefix in narrowed.collect::<BTreeSet<_>>() {
        if searched.is_none_or(|searched| !prefix.starts_with(searched)) {
            records.extend(newest_records(client, prefix, after, limit).await?);
            searched = Some(prefix);
        }
    }
    records.sort_by_key(|(id, _)| *id);
    Ok(records)
}

fn namespace_prefix(client: &Leasehold) -> String {
    if client.namespace().is_empty() { String::new() } else { format!("{}:", client.namespace()) }
}

#[derive(Clone)]
struct ReadPage(RecordScan);

impl AsyncLedger<RecordPage> for ReadPage {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<RecordPage>> {
        Box::pin(async move { ledger.scan_records(&self.0).await })
    }
}

struct MayHaveUnlisted;

impl AsyncLedger<bool> for MayHaveUnlisted {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(ledger.may_have_unlisted_jobs()) })
    }
}
