//! The id of each lock's newest record, for a database that cannot select by time.
//!
//! One listing fills the index, and the backend then [reports](Query::changes) which documents change. Later scans, such as
//! the polls of `leasehold watch`, read only the documents that they need.

use std::collections::{BTreeSet, HashMap};

use leasehold_core::RecordScan;
use tokio::sync::mpsc::{self, Receiver, error::TryRecvError};

use crate::backend::Query;
use crate::ledger::history::Newest;

/// The most changes that wait between two scans. Any more end the reports.
const MAX_CHANGES: usize = 10_000;
/// A listing reads about this many documents in the time of one read.
const LISTED_PER_READ: usize = 10;

pub(super) struct Index {
    prefix: String,
    progress: Progress,
    newest: HashMap<String, u64>,
    /// The names whose entry in `newest` is out of date.
    changed: BTreeSet<String>,
    reports: Receiver<String>,
}

/// How far the listing has come.
#[derive(PartialEq, Eq)]
enum Progress {
    /// The page at this position comes next.
    Before(Option<String>),
    Complete,
}

impl Index {
    /// Creates an empty index, and makes the query for the first page ask for changes.
    pub(super) fn start(query: &mut Query) -> Self {
        let (sender, reports) = mpsc::channel(MAX_CHANGES);
        query.changes = Some(sender);
        Self {
            prefix: query.prefix.clone(),
            progress: Progress::Before(None),
            newest: HashMap::new(),
            changed: BTreeSet::new(),
            reports,
        }
    }

    /// Takes in the reported changes, and returns whether the backend still reports them.
    pub(super) fn is_followed(&mut self) -> bool {
        loop {
            match self.reports.try_recv() {
                Ok(name) => self.changed.extend(Some(name).filter(|name| name.starts_with(&self.prefix))),
                Err(error) => return error == TryRecvError::Empty,
            }
        }
    }

    /// Adds the page at `from`, unless it belongs to another listing.
    pub(super) fn add_page(&mut self, from: Option<&str>, locks: &[Newest], next: Option<&str>) {
        if self.progress == Progress::Before(from.map(str::to_owned)) {
            self.insert(locks);
            self.progress = next.map_or(Progress::Complete, |next| Progress::Before(Some(next.to_owned())));
        }
    }

    /// Returns the names that may have wanted records, or `None` if a listing is needed or is cheaper.
    pub(super) fn select(&mut self, scan: &RecordScan) -> Option<Vec<String>> {
        if self.progress != Progress::Complete
            || !scan.prefix.starts_with(&self.prefix)
            || !self.is_followed()
        {
            return None;
        }
        let matches = |name: &String| name.starts_with(&scan.prefix);
        let is_wanted = |(name, id): &(&String, &u64)| {
            **id > scan.after.0 && matches(name) && !self.changed.contains(*name)
        };
        let mut known: Vec<_> = self.newest.iter().filter(is_wanted).collect();
        known.sort_unstable_by(|(_, one), (_, other)| other.cmp(one));
        let known = known.into_iter().take(scan.limit).map(|(name, _)| name);
        let names: Vec<_> = known.chain(self.changed.iter().filter(|name| matches(name))).cloned().collect();
        (names.len() * LISTED_PER_READ <= self.newest.len()).then_some(names)
    }

    /// Notes what a read of `names` has found.
    pub(super) fn replace(&mut self, names: &[String], locks: &[Newest]) {
        for name in names {
            self.changed.remove(name);
            self.newest.remove(name);
        }
        self.insert(locks);
    }

    fn insert(&mut self, locks: &[Newest]) {
        self.newest.extend(locks.iter().map(|lock| (lock.name.to_string(), lock.last_id())));
    }
}
