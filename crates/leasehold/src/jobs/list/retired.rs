//! Says why jobs have left the list.

use std::time::Duration;

use leasehold_core::{Error, LockName, Result};

use super::status::JobStatus;
use crate::client::Leasehold;
use crate::jobs::facts::entry::{Names, RetireReason};
use crate::jobs::facts::listing::{self, BATCH_SIZE};

/// A job that was retired, and has not returned to the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetiredJob {
    /// Its name, without the namespace.
    pub name: LockName,
    /// Why it was retired.
    pub reason: RetireReason,
    /// How long ago that was.
    pub ago: Duration,
}

impl RetiredJob {
    /// Returns it as a job that was read at the wall-clock time `at`. Retiring has erased all but its name.
    #[must_use]
    pub fn status(&self, at: u64) -> JobStatus {
        JobStatus::empty(self.name.clone(), at)
    }
}

/// Returns those of `names` that were retired and have not returned to the list.
pub async fn retirements(client: &Leasehold, names: &[LockName]) -> Result<Vec<RetiredJob>> {
    let names: Vec<_> = names.iter().filter_map(|name| Names::new(client, name).ok()).collect();
    let mut retired = Vec::new();
    for batch in names.chunks(BATCH_SIZE) {
        let entries = match listing::read_entries(client, batch).await {
            Err(Error::Unsupported(_)) => break,
            read => read?,
        };
        for (name, entry) in batch.iter().zip(entries) {
            if let (Some(ago), None) = (entry.retired, &entry.definition) {
                retired.push(RetiredJob { name: name.short.clone(), reason: entry.retire_reason, ago });
            }
        }
    }
    Ok(retired)
}

/// Returns the names of the [`retirements`].
pub async fn retired(client: &Leasehold, names: &[LockName]) -> Result<Vec<LockName>> {
    Ok(retirements(client, names).await?.into_iter().map(|job| job.name).collect())
}
