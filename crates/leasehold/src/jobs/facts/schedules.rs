//! Stores since when each schedule has been in force, and compares the clock that schedules go by with the store's.
//!
//! A new job or a changed schedule must not be caught up, so each scheduler leaves a marker for its schedule under
//! `lh:schedules:..`. The marker's age says whether the schedule was in force at a firing.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{LockName, MAX_DURATION, Marker, MarkerKind, Op, Result, Store};

use super::retry::unless_denied;
use crate::client::Leasehold;
use crate::history::{digest, micros};
use crate::markers::{self, Put};

/// A marker cannot be renewed, so a new one is written this often, or every two periods if that is longer.
const GENERATION: Duration = Duration::from_secs(30 * 86_400);
/// How many generations a marker lasts. After a longer downtime, the job counts as new.
const GENERATIONS_KEPT: u32 = 3;

fn name(client: &Leasehold, job: &LockName) -> Result<LockName> {
    Ok(LockName::parse(&format!("lh:schedules:{}", digest(job.as_str())))?.within(client.namespace())?)
}

async fn read(client: &Leasehold, job: &LockName) -> Result<Vec<Marker>> {
    markers::list(client, MarkerKind::Once, &name(client, job)?).await
}

/// Returns whether a scheduler had the job's `schedule` at this wall-clock time.
pub(crate) async fn was_in_force(
    client: &Leasehold,
    job: &LockName,
    schedule: &str,
    at: u64,
) -> Result<bool> {
    let known = read(client, job).await?;
    let ago = Duration::from_micros(client.clock().wall_micros().saturating_sub(at));
    Ok(known.iter().any(|marker| marker.text == schedule && marker.age > ago))
}

/// Returns whether any scheduler has had the job lately.
pub(crate) async fn has_any(client: &Leasehold, job: &LockName) -> Result<bool> {
    Ok(!unless_denied(read(client, job).await)?.is_empty())
}

/// Stores the marker of a schedule, two of whose periods take at most `two_periods`.
pub(crate) async fn register(
    client: &Leasehold,
    job: &LockName,
    schedule: String,
    two_periods: Duration,
) -> Result<()> {
    let length = GENERATION.max(two_periods);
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
    client.with_ledger(Put(marker)).await.map(drop)
}

/// How far this host's clock is from the store's, at least.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClockOffset {
    Ahead(Duration),
    Behind(Duration),
}

/// Returns `None` if the store does not tell its time, or the clocks agree within the time of the request.
pub(crate) async fn clock_offset(client: &Leasehold) -> Option<ClockOffset> {
    let ping = |store: Arc<dyn Store>| {
        async move {
            let Some(doctor) = store.doctor() else { return Ok(None) };
            doctor.ping().await
        }
        .boxed()
    };
    let sent = client.clock().wall_micros();
    let theirs = client.client.request(Op::Check, None, ping).await.ok()??.as_micros();
    let received = client.clock().wall_micros();
    let ahead = sent.checked_sub(theirs).map(Duration::from_micros).map(ClockOffset::Ahead);
    ahead.or_else(|| theirs.checked_sub(received).map(Duration::from_micros).map(ClockOffset::Behind))
}
