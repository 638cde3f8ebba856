//! Decides whether a firing that no scheduler of this process was up for still counts.
//!
//! A new job or a changed schedule must not be caught up, so each scheduler leaves a marker for its schedule under
//! `lh:schedules:..`. The marker's age says whether the schedule was in force at the firing.

use std::time::Duration;

use leasehold_core::{LockName, MAX_DURATION, Marker, MarkerKind, Result};

use super::ScheduledJob;
use crate::client::Leasehold;
use crate::history::{digest, micros};
use crate::jobs::attempt::standby::Standing;
use crate::jobs::list::entry;
use crate::jobs::{Attempt, Recording};
use crate::markers::{self, Put};

/// A marker cannot be renewed, so a new one is written this often, or every two periods if that is longer.
const GENERATION: Duration = Duration::from_secs(30 * 86_400);
/// How many generations a marker lasts. After a longer downtime, the job counts as new.
const GENERATIONS_KEPT: u32 = 3;

/// What to do about a late firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Pursue,
    /// It is done or paused, or the schedule is newer.
    Ignore,
    /// Its work is missing, but it is too late for it.
    Missed,
}

/// Judges the firing of `attempt`, which was this `late` when the scheduler first saw it.
pub(super) async fn judge(
    client: &Leasehold,
    job: &ScheduledJob,
    attempt: &Attempt,
    late: Duration,
) -> Result<Verdict> {
    let _turn = client.client.schedule_turns.acquire().await;
    Ok(match attempt.standing(client).await? {
        Standing::Settled => Verdict::Ignore,
        Standing::Attempted | Standing::Exhausted => Verdict::Pursue,
        Standing::Untouched if !was_in_force(client, job, attempt).await? => Verdict::Ignore,
        Standing::Untouched if late <= job.catch_up => Verdict::Pursue,
        Standing::Untouched => Verdict::Missed,
    })
}

async fn was_in_force(client: &Leasehold, job: &ScheduledJob, attempt: &Attempt) -> Result<bool> {
    let known = markers::list(client, MarkerKind::Once, &name(client, job)?).await?;
    let late = attempt.lateness(client);
    let schedule = job.firings.to_string();
    Ok(known.iter().any(|marker| marker.text == schedule && marker.age > late))
}

fn name(client: &Leasehold, job: &ScheduledJob) -> Result<LockName> {
    Ok(LockName::parse(&format!("lh:schedules:{}", digest(job.name.as_str())))?.within(client.namespace())?)
}

/// Stores the marker of the job's schedule. Also adds the job to the list, so that it is overdue even if it never runs.
pub(super) async fn register(client: &Leasehold, job: &ScheduledJob) -> Result<()> {
    let _turn = client.client.schedule_turns.acquire().await;
    let schedule = job.firings.to_string();
    let length = GENERATION.max(job.firings.as_period().period().keep());
    let generation = client.clock().wall_micros() / micros(length);
    let marker = Marker {
        kind: MarkerKind::Once,
        name: name(client, job)?,
        key: format!("{}-{generation}", digest(&schedule)),
        by: client.owner().id(),
        text: schedule,
        lasting: length.saturating_mul(GENERATIONS_KEPT).min(MAX_DURATION),
        age: Duration::ZERO,
    };
    client.with_ledger(Put(marker)).await?;
    match add_to_list(client, job).await {
        Err(error) if error.is_retryable() || error.outcome_unknown() => Err(error),
        // A user with an older version's permissions. Readers of the list find the job in the history.
        Ok(()) | Err(_) => Ok(()),
    }
}

async fn add_to_list(client: &Leasehold, job: &ScheduledJob) -> Result<()> {
    if job.settings.recording != Recording::List {
        return Ok(());
    }
    let name = entry::Names::new(client, &job.name)?;
    let known = client.with_ledger(entry::Read(name.full.clone())).await?;
    let Some(change) = known.definition_change(&job.settings, Duration::ZERO) else { return Ok(()) };
    let write = entry::Write { name, by: client.owner().id(), known, facts: vec![change] };
    client.with_ledger(write).await.map(drop)
}
