//! Lets a job run again for a slot that is done, or has no attempt left.

use futures_util::future::try_join_all;
use leasehold_core::{Error, LockName, Result, StoreErrorKind};

use super::series::{self, Found};
use crate::client::Leasehold;
use crate::markers::{self, PeriodSlot, Relation, Remove};

/// What [`forget`] has removed.
#[derive(Debug, Clone, Copy)]
pub struct Forgotten {
    /// Whether the slot was done.
    pub was_done: bool,
    /// Whether it had attempts.
    pub had_attempts: bool,
}

/// Removes the attempts at a slot and its markers, so that the job can run again. `job` has no namespace.
pub async fn forget(client: &Leasehold, job: &LockName, slot: &PeriodSlot) -> Result<Forgotten> {
    let mut attempts = Vec::new();
    // A key may spell out the slot of a period.
    for key in std::iter::once(None).chain(slot.constant_key().map(Some)) {
        match series::read(client, &series::name(client, job, key)?, slot).await {
            // A user who may not read attempts has stored none.
            Err(Error::Store(error)) if error.kind == StoreErrorKind::Denied => {}
            found => attempts.extend(found?.into_iter().filter(|found| found.relation == Relation::Same)),
        }
    }
    let was_done = markers::forget(client, &job.within(client.namespace())?, slot).await?;
    let had_attempts = !attempts.is_empty();
    let remove = |Found { marker, .. }| client.with_ledger(Remove(marker.name, marker.key));
    try_join_all(attempts.into_iter().map(remove)).await.map_err(|error| match error {
        // Other markers may have been removed.
        Error::Store(error) => Error::from((*error).unknown()),
        error => error,
    })?;
    Ok(Forgotten { was_done, had_attempts })
}
