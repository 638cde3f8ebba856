//! Finds the holder that keeps a scheduler's firing from starting: an earlier run, or any other user of the job's locks.
//!
//! A reader derives this from the schedule and the locks, so it needs no record of the firings that were replaced or skipped.

use std::time::Duration;

use leasehold_core::{Entry, LockName, Result, Snapshot};

use super::parts::Blocker;
use super::status::JobStatus;
use crate::client::Leasehold;
use crate::history::micros;
use crate::jobs::decide::next::GRACE;
use crate::jobs::facts::listing;
use crate::namespace::strip_namespace;

/// How long a firing may stay without a start before it is missed.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(600);
/// A job's locks are read once its firing is this late. A monitor must know the holder before the next minute's firing starts.
pub(super) const LOOK_AFTER: Duration = Duration::from_secs(20);

/// Reads the locks of the jobs whose firing should have started by now, and gives each job its oldest blocker.
pub(super) async fn find(client: &Leasehold, jobs: &mut [JobStatus]) -> Result<()> {
    let mut wanted = Vec::new();
    for (index, job) in jobs.iter().enumerate() {
        let is_waiting =
            job.expected.as_ref().is_some_and(|it| it.unstarted.saturating_add(micros(LOOK_AFTER)) <= job.at);
        if is_waiting && !job.is_paused() {
            wanted.push((index, job.name.clone()));
            wanted.extend(job.also.iter().filter_map(|full| Some((index, short_name(client, full)?))));
        }
    }
    let names: Vec<_> = wanted.iter().map(|(_, name)| name).collect();
    let snapshots = listing::read_locks(client, &names).await?;
    for ((index, lock), snapshot) in wanted.into_iter().zip(snapshots) {
        let job = &mut jobs[index];
        let found = snapshot.ok().and_then(|snapshot| blocker(job, lock, &snapshot));
        job.blocker = job.blocker.take().into_iter().chain(found).reduce(older);
    }
    Ok(())
}

/// A run takes its locks one after another, so the first blocker stays unless the second has blocked an earlier firing.
fn older(first: Blocker, second: Blocker) -> Blocker {
    if second.firing < first.firing { second } else { first }
}

fn short_name(client: &Leasehold, full: &str) -> Option<LockName> {
    LockName::parse(strip_namespace(full, client.namespace())?).ok()
}

fn blocker(job: &JobStatus, lock: LockName, snapshot: &Snapshot) -> Option<Blocker> {
    let holders = snapshot.holders.iter().filter(|holder| !holder.has_expired());
    let age = |holder: &&Entry| holder.age;
    // Runs that may overlap block a firing only once the last of them has started.
    let holder = if job.overlaps { holders.min_by_key(age)? } else { holders.max_by_key(age)? };
    // Another job with the same firing gets the lock a moment after that firing.
    let since = job.time_of(holder.age.saturating_add(GRACE));
    let firing = job.timetable.as_ref()?.next_firing(since)?.max(job.expected.as_ref()?.unstarted);
    Some(Blocker { firing, lock, host: holder.owner.host.clone(), held: holder.age })
}
