//! Decides which history records are too old to keep. Stores only find and remove records by their age.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{try_join, try_join_all};
use leasehold_core::{
    Error, Ledger, LockName, MarkerKind, Record, RecordId, RecordKind, Result, StoreErrorKind, Sweeper, Swept,
};

use crate::config::{Config, MIN_HISTORY_KEEP};
use crate::history::{RecordText, WINDOW, digest};
use crate::namespace::strip_namespace;

/// The most locks whose records are read at once.
const LOCKS_AT_ONCE: usize = 32;
/// How much older than a job's last success a record must be, because ages grow between two requests.
const MARGIN: Duration = Duration::from_secs(3600);

/// How long the history of one namespace is kept.
#[derive(Debug, Clone, Default)]
pub(crate) struct Retention {
    namespace: String,
    /// The limit for all locks. It overrides the configuration.
    keep: Option<Duration>,
    config: Option<Config>,
}

impl Retention {
    pub(crate) fn new(namespace: &str, keep: Option<Duration>, config: Option<Config>) -> Self {
        Self { namespace: namespace.to_owned(), keep, config }
    }

    /// Returns the shortest limit of any lock, or `None` if no history is removed.
    pub(crate) fn shortest(&self) -> Option<Duration> {
        let keep = self.keep.or_else(|| self.config.as_ref()?.shortest_history_keep());
        keep.map(|keep| keep.max(MIN_HISTORY_KEEP))
    }

    /// Returns a name within the namespace.
    pub(crate) fn name(&self, name: &str) -> Result<LockName> {
        Ok(LockName::parse(name)?.within(&self.namespace)?)
    }

    /// Returns the name under which clients take turns at removing old records. Only clients with the same limits share
    /// it, because a pass applies only its own client's limits.
    pub(crate) fn turn_name(&self) -> Result<LockName> {
        let limits = match (self.keep, &self.config) {
            (Some(keep), _) => vec![("*", keep)],
            (None, Some(config)) => config.history_limits(),
            (None, None) => Vec::new(),
        };
        let lines: Vec<_> =
            limits.iter().map(|(pattern, keep)| format!("{pattern} {}", keep.as_secs())).collect();
        self.name(&format!("lh:prune:{}", digest(&lines.join("\n"))))
    }

    /// Takes one step of removing old records. `seen` has the locks that this pass has dealt with.
    pub(crate) async fn step(
        &self,
        (ledger, sweeper): (&dyn Ledger, &dyn Sweeper),
        from: &str,
        seen: &mut BTreeSet<LockName>,
        dry_run: bool,
    ) -> Result<Swept> {
        let Some(shortest) = self.shortest() else { return Ok(Swept::default()) };
        let (mut names, next) = sweeper.old_records(shortest, from).await?;
        let examined = names.len() as u64;
        let mut removed = 0;
        names.retain(|name| seen.insert(name.clone()));
        for batch in names.chunks(LOCKS_AT_ONCE) {
            let age = |name| self.age_to_remove(ledger, name).map(unless_unreadable);
            let ages = try_join_all(batch.iter().map(age)).await?;
            let locks: Vec<_> =
                batch.iter().zip(ages).filter_map(|(name, age)| Some((name.clone(), age?))).collect();
            if !locks.is_empty() {
                removed += sweeper.remove_records(&locks, dry_run).await?;
            }
        }
        Ok(Swept::new(examined.max(removed), removed, next))
    }

    /// Returns the age from which a lock's records go. A job keeps its last success and all that follows, and if it has
    /// had none, everything.
    async fn age_to_remove(&self, ledger: &dyn Ledger, name: &LockName) -> Result<Option<Duration>> {
        let Some(short) = strip_namespace(name.as_str(), &self.namespace) else { return Ok(None) };
        let rules = self.config.as_ref().map(|config| config.lock(short)).unwrap_or_default();
        let Some(keep) = self.keep.or(rules.history_keep.map(|keep| keep.value)) else { return Ok(None) };
        let keep = keep.max(MIN_HISTORY_KEEP);
        // Reads that start together share a connection. One that followed the first response would open another.
        let newest = ledger.records(Some(name), RecordId(0), WINDOW);
        let (mut records, job_markers) = try_join(newest, ledger.markers(MarkerKind::Job, name)).await?;
        let is_job = rules.overdue.is_some()
            || records.iter().any(|(_, record)| RecordText::of(record).shows_a_job())
            || !job_markers.is_empty();
        if !is_job {
            return Ok(Some(keep));
        }
        if records.len() == WINDOW && last_success(&records).is_none() {
            records = ledger.records(Some(name), RecordId(0), 2 * usize::from(Record::MAX_PER_LOCK)).await?;
        }
        Ok(last_success(&records).map(|age| keep.max(age.saturating_add(MARGIN))))
    }
}

/// Leaves alone a lock whose data is too large or of a later version, so that it does not stop every pass.
fn unless_unreadable(age: Result<Option<Duration>>) -> Result<Option<Duration>> {
    match age {
        Err(Error::Store(error)) if error.kind == StoreErrorKind::Protocol => Ok(None),
        age => age,
    }
}

/// Returns the age of the newest successful run.
fn last_success(records: &[(RecordId, Record)]) -> Option<Duration> {
    let mut runs =
        records.iter().rev().map(|(_, record)| record).filter(|record| record.kind == RecordKind::Run);
    runs.find(|record| RecordText::of(record).is_success()).map(|record| record.age)
}
