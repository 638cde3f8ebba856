//! Lets a job run again for a slot that is done, was skipped, or has no attempt left.

use leasehold_core::{Error, LockName, Result};

use super::facts::attempts::SlotHistory;
use super::facts::definition::Definition;
use super::facts::entry::notes::Note;
use super::facts::{entry, marker, requests, schedules};
use super::run::spec::RunSpec;
use super::settings::{OnceSettings, Recording};
use crate::client::Leasehold;
use crate::markers::PeriodSlot;

/// What [`forget`] has done.
#[derive(Debug, Clone, Copy)]
pub struct Forgotten {
    /// Whether the slot was done.
    pub was_done: bool,
    /// Whether it had attempts.
    pub had_attempts: bool,
    /// Whether the job has had a scheduler, which was asked to run the slot if it is that of its latest firing.
    pub is_requested: bool,
}

/// Removes the attempts at a slot and its markers, so that the job can run again. `job` has no namespace.
pub async fn forget(client: &Leasehold, job: &LockName, slot: &PeriodSlot) -> Result<Forgotten> {
    let is_scheduled = schedules::has_any(client, job).await?;
    forget_slot(client, job, slot, is_scheduled).await
}

/// Like [`forget`], for the slot of a run. Returns whether it was done.
pub(crate) async fn forget_run(client: &Leasehold, run: &RunSpec) -> Result<bool> {
    let Some(slot) = run.slot() else { return Ok(false) };
    // An idempotent call has no scheduler.
    let forgotten = if run.settings().recording == Recording::Off {
        forget_slot(client, run.name(), slot, false).await
    } else {
        forget(client, run.name(), slot).await
    };
    Ok(forgotten?.was_done)
}

async fn forget_slot(
    client: &Leasehold,
    job: &LockName,
    slot: &PeriodSlot,
    is_scheduled: bool,
) -> Result<Forgotten> {
    let mut forgotten = remove(client, job, slot).await?;
    if is_scheduled && !forgotten.was_done && !forgotten.had_attempts {
        // The firing may have run under the schedule from before an edit.
        forgotten = remove(client, job, &slot.clone().of_any_task()).await?;
    }
    if (forgotten.was_done || forgotten.had_attempts) && slot.constant_key().is_none() {
        Note::Forgotten { slot: slot.key().to_owned() }.write(client, job, slot.keep()).await;
    }
    if is_scheduled {
        // Last, so that a scheduler that reads it finds the slot untouched.
        requests::add(client, job, slot).await.map_err(|error| match error {
            Error::Store(error) => Error::from((*error).unknown()),
            error => error,
        })?;
    }
    Ok(Forgotten { is_requested: is_scheduled, ..forgotten })
}

async fn remove(client: &Leasehold, job: &LockName, slot: &PeriodSlot) -> Result<Forgotten> {
    let history = SlotHistory::read(client, job, slot).await?;
    let had_attempts = history.has_attempts;
    let was_done = marker::remove(client, job, slot).await?;
    history.remove(client).await?;
    Ok(Forgotten { was_done, had_attempts, is_requested: false })
}

/// The periods that the list of jobs has for a name.
#[derive(Debug, Clone, Default)]
pub struct ListedPeriods {
    /// Each with its zone. The first is the one to forget by default: a sibling that has failed, or else the listed one.
    pub periods: Vec<OnceSettings>,
    /// Whether a scheduler has them.
    pub is_scheduled: bool,
}

/// Reads the periods that the list of jobs has for a name.
pub async fn listed_periods(client: &Leasehold, job: &LockName) -> Result<ListedPeriods> {
    let entry = entry::read(client, job).await?;
    let Some(listed) = &entry.definition else { return Ok(ListedPeriods::default()) };
    let sibling =
        entry.failed_sibling().map(|period| Definition { period: Some(period.to_owned()), ..listed.clone() });
    let periods = sibling.iter().chain([listed]).filter_map(Definition::schedule).collect();
    Ok(ListedPeriods { periods, is_scheduled: listed.is_scheduled })
}
