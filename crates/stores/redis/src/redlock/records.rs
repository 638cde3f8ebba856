//! History records on a quorum. Each node numbers its records by itself, so the writer appends an id of its own to the
//! author. Readers merge the nodes' records by that id.

use std::collections::BTreeMap;

use leasehold_core::store_support::retention;
use leasehold_core::{LockName, Record, RecordId, Result, Token};

use super::Quorum;
use super::broadcast::Responses;

/// Separates the author of a stored record from its id.
const ID_SEPARATOR: &str = " #";
/// An id gets a random offset of up to this many microseconds, so that concurrent writers rarely choose the same one.
const ID_SPREAD: u64 = 1000;
/// The size of the first read for a caller that wants only new records. There are usually few.
const FIRST_PAGE: usize = 16;

type Page = Vec<(RecordId, Record)>;

impl Quorum {
    /// Writes a record under an id that is based on the time, and above the newest id on a majority.
    pub(super) async fn write_record(&self, record: &Record) -> Result<RecordId> {
        let pages = self.first_majority(&record.name, self.newest(None, FIRST_PAGE)).await?;
        let newest = pages.iter().flatten().map(|(id, _)| id.0).max().unwrap_or_default();
        let id = self.proposal(Token::new(newest)).map_or(newest, Token::get);
        let id = RecordId(id.saturating_add(fastrand::u64(..ID_SPREAD)));
        let stored = Record { by: format!("{}{ID_SEPARATOR}{}", record.by, id.0), ..record.clone() };
        let responses = self.on_ledgers(Some(&record.name), stored, |ledger, record| ledger.record(record));
        self.gather_ledgers(Some(&record.name), responses).await?;
        Ok(id)
    }

    /// Returns the newest `limit` records after `after` that any node has, oldest first.
    pub(super) async fn read_records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Page> {
        let size = if after == RecordId::default() { limit } else { limit.min(FIRST_PAGE) };
        let mut pages = self.gather_ledgers(name, self.newest(name, size)).await?;
        let may_have_more = |page: &Page| page.len() >= size && page.iter().all(|(id, _)| *id > after);
        if size < limit && pages.iter().any(may_have_more) {
            pages = self.gather_ledgers(name, self.newest(name, limit)).await?;
        }
        let new = pages.into_iter().flatten().filter(|(id, _)| *id > after);
        let merged: BTreeMap<_, _> = new.map(|(id, record)| ((id, record.by.clone()), record)).collect();
        let mut merged: Page = merged.into_iter().map(|((id, _), record)| (id, record)).collect();
        if name.is_some() {
            // A node that missed writes still has skips that the others have removed, which must not displace the runs.
            let mut is_kept = vec![true; merged.len()];
            let kinds: Vec<_> = merged.iter().map(|(_, record)| record.kind).enumerate().collect();
            for (at, _) in retention::excess(&kinds, |(_, kind)| Some(*kind)) {
                is_kept[*at] = false;
            }
            merged = merged
                .into_iter()
                .zip(is_kept)
                .filter_map(|(record, is_kept)| is_kept.then_some(record))
                .collect();
        }
        Ok(merged.split_off(merged.len().saturating_sub(limit)))
    }

    /// Asks each node for its newest records, under their writers' ids.
    fn newest(&self, name: Option<&LockName>, limit: usize) -> Responses<Page> {
        self.on_ledgers(name, (name.cloned(), limit), |ledger, (name, limit)| {
            Box::pin(async move {
                let page = ledger.records(name.as_ref(), RecordId::default(), *limit).await?;
                Ok(page.into_iter().map(with_writers_id).collect())
            })
        })
    }
}

/// Splits the id from the author. A record that was written to the node directly keeps the node's id.
fn with_writers_id((node_id, record): (RecordId, Record)) -> (RecordId, Record) {
    let split =
        record.by.rsplit_once(ID_SEPARATOR).and_then(|(by, id)| Some((by.to_owned(), id.parse().ok()?)));
    match split {
        Some((by, id)) => (RecordId(id), Record { by, ..record }),
        None => (node_id, record),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use leasehold_core::{RecordKind, Store};

    use super::*;
    use leasehold_core::MemoryStore;

    #[tokio::test]
    async fn skips_on_a_lagging_node_do_not_hide_a_run() {
        let nodes = Vec::from([(); 3].map(|()| Arc::new(MemoryStore::new()) as Arc<dyn Store>));
        let name = LockName::parse("job").unwrap();
        let limit = retention::MAX_RECORDS;
        // The first node missed the last 500 skips.
        for (node, count) in nodes.iter().zip([limit, limit + 500, limit + 500]) {
            for id in 1..=count {
                let kind = if id == 1 { RecordKind::Run } else { RecordKind::Skip };
                let by = format!("host{ID_SEPARATOR}{id}");
                let record =
                    Record { kind, name: name.clone(), by, text: "{}".to_owned(), age: Duration::ZERO };
                node.ledger().unwrap().record(&record).await.unwrap();
            }
        }
        let quorum = Quorum::builder(nodes).node_timeout(Duration::from_secs(5)).build().unwrap();
        let records = quorum.read_records(Some(&name), RecordId::default(), limit).await.unwrap();
        let ids: Vec<_> = records.iter().map(|(id, _)| id.0).collect();
        assert_eq!(ids, Vec::from_iter([1].into_iter().chain(502..=1500)));
    }
}
