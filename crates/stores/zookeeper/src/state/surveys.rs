//! The directories of markers and records whose sizes were checked lately, and the nodes that they are likely to have.
//!
//! This only decides which requests can be sent together. Every result comes from the server.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use leasehold_core::BootTime;
use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::OnceCell;

use crate::state::size::VALID_FOR;

const MAX_DIRECTORIES: usize = 1024;
/// The most nodes that are remembered of one directory.
pub(crate) const MAX_SURVEYED: usize = 64;

/// The names of the nodes that are small enough to read.
#[derive(Debug, Default)]
pub(crate) struct SmallNodes(Mutex<BTreeSet<String>>);

impl SmallNodes {
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut BTreeSet<String>) -> T) -> T {
        let mut nodes = self.0.lock().ignore_poison();
        let result = change(&mut nodes);
        while nodes.len() > MAX_SURVEYED {
            nodes.pop_first();
        }
        result
    }
}

/// It is set once the directory has passed its check. Concurrent readers share one check.
pub(crate) type Survey = Arc<OnceCell<SmallNodes>>;

#[derive(Debug, Default)]
pub(crate) struct Surveys(Mutex<HashMap<String, (BootTime, Survey)>>);

impl Surveys {
    /// Returns a directory's survey, which is not set if it is new.
    pub(crate) fn of(&self, directory: &str, now: BootTime) -> Survey {
        let mut all = self.0.lock().ignore_poison();
        if let Some((_, survey)) = all.get(directory).filter(|(at, _)| now.since(*at) < VALID_FOR) {
            return survey.clone();
        }
        if all.len() >= MAX_DIRECTORIES {
            all.clear();
        }
        let survey = Survey::default();
        all.insert(directory.to_owned(), (now, survey.clone()));
        survey
    }

    /// Reads or changes the nodes of a directory. Returns `None` if it has not been checked lately.
    pub(crate) fn with<T>(
        &self,
        directory: &str,
        now: BootTime,
        change: impl FnOnce(&mut BTreeSet<String>) -> T,
    ) -> Option<T> {
        Some(self.of(directory, now).get()?.with(change))
    }
}
