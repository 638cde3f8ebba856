//! A search for the newest history records of many locks, one page at a time.

use super::{Record, RecordId};

/// The state of a search with [`Ledger::scan_records`](super::Ledger::scan_records).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RecordScan {
    /// The start of the locks' full names.
    pub prefix: String,
    /// Only records with a higher id are wanted. It rises as newer records are found.
    pub after: RecordId,
    /// How many of the newest records are wanted.
    pub limit: usize,
    /// The store's position of the next page, or `None` for the first.
    pub from: Option<String>,
}

/// One page of a [`RecordScan`].
#[derive(Debug, Clone, Default)]
pub struct RecordPage {
    /// The records, in any order. Some may lack the prefix.
    pub records: Vec<(RecordId, Record)>,
    /// The position of the next page, or `None` after the last.
    pub next: Option<String>,
}

impl RecordScan {
    /// Begins a search.
    #[must_use]
    pub fn new(prefix: impl Into<String>, after: RecordId, limit: usize) -> Self {
        Self { prefix: prefix.into(), after, limit, from: None }
    }

    /// Merges a page into `found`, which keeps the newest records, oldest first. Returns whether another page follows.
    pub fn advance(&mut self, page: RecordPage, found: &mut Vec<(RecordId, Record)>) -> bool {
        found.extend(page.records);
        found.sort_by(|(id, one), (other_id, other)| (id, &one.name).cmp(&(other_id, &other.name)));
        // A record may be on two pages, with different ages.
        found.dedup_by(|(id, one), (other_id, other)| id == other_id && one.name == other.name);
        found.drain(..found.len().saturating_sub(self.limit));
        if let Some((oldest, _)) = found.first().filter(|_| found.len() == self.limit) {
            self.after = self.after.max(*oldest);
        }
        self.from = page.next;
        self.from.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{LockName, RecordKind};

    fn page(ids: &[u64], next: Option<&str>) -> RecordPage {
        let record = Record {
            kind: RecordKind::Run,
            name: LockName::parse("a").unwrap(),
            by: String::new(),
            text: String::new(),
            age: Duration::ZERO,
        };
        let records = ids.iter().map(|id| (RecordId(*id), record.clone())).collect();
        RecordPage { records, next: next.map(str::to_owned) }
    }

    #[test]
    fn a_scan_keeps_the_newest_records_and_narrows_once_it_has_enough() {
        let mut scan = RecordScan::new("", RecordId(1), 3);
        let mut found = Vec::new();
        assert!(scan.advance(page(&[9, 4], Some("second")), &mut found));
        assert_eq!(scan.after, RecordId(1));
        assert!(!scan.advance(page(&[2, 9, 7, 5], None), &mut found));
        assert_eq!(scan.after, RecordId(5));
        assert_eq!(found.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [5, 7, 9]);
    }
}
