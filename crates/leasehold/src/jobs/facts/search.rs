//! Searches the history of many locks, and finds in it the jobs that the list lacks.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use leasehold_core::{Error, Ledger, LockName, Record, RecordId, RecordKind, RecordPage, RecordScan, Result};

use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::Config;
use crate::history::RecordText;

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

/// Searches the newest `limit` records after `after` for names that may be jobs. Also returns the newest record's id.
pub async fn search_history(
    client: &Leasehold,
    config: &Config,
    after: RecordId,
    limit: usize,
) -> Result<(BTreeSet<LockName>, RecordId)> {
    search_history_under(client, config, "", after, limit).await
}

/// Like [`search_history`], for a caller that needs only the names that start with `prefix`.
pub async fn search_history_under(
    client: &Leasehold,
    config: &Config,
    prefix: &str,
    after: RecordId,
    limit: usize,
) -> Result<(BTreeSet<LockName>, RecordId)> {
    let records = match records_to_search(client, config, prefix, after, limit).await {
        Err(Error::Unsupported(_)) => Vec::new(),
        records => records?,
    };
    let namespace = namespace_prefix(client);
    let names = records.iter().filter_map(|(_, record)| {
        let name = record.name.as_str().strip_prefix(&namespace)?;
        let is_job = RecordText::of(record).shows_a_job()
            || (record.kind != RecordKind::Event && config.lock(name).overdue.is_some());
        LockName::parse(name).ok().filter(|_| is_job)
    });
    Ok((names.collect(), records.last().map_or(after, |(id, _)| *id)))
}

/// Where every version has kept the list, it lacks only the names to which this reader's rules give a limit.
async fn records_to_search(
    client: &Leasehold,
    config: &Config,
    prefix: &str,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    if client.with_ledger(MayHaveUnlisted).await? {
        return newest_records(client, prefix, after, limit).await;
    }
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
