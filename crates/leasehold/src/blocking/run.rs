//! Runs a closure on the calling thread while leases are held.

use leasehold_core::{Error, Result};

use super::wait;
use crate::primitives::run::{self, LeaseGroup, Outcome};

/// Runs `work`, checks that the leases stayed valid, and releases them.
pub(super) fn run_under<P: LeaseGroup, T>(group: P, work: impl FnOnce(&P) -> T) -> Result<T> {
    let value = {
        let leases = group.leases();
        let work = || run::call_under(&leases, || work(&group));
        let value = run::span_of(&leases).in_scope(work);
        leases.iter().try_for_each(|lease| lease.check().map(drop))?;
        value
    };
    wait(run::release_after_run(group))?;
    Ok(value)
}

/// Like `run_under`, for the result of an attempt. A busy lock becomes `Outcome::Skipped`.
pub(super) fn try_under<P: LeaseGroup, T>(
    attempt: Result<P>,
    work: impl FnOnce(&P) -> T,
) -> Result<Outcome<T>> {
    match attempt {
        Ok(group) => run_under(group, work).map(Outcome::Ran),
        Err(Error::Busy(busy)) => Ok(Outcome::Skipped(busy)),
        Err(error) => Err(error),
    }
}
