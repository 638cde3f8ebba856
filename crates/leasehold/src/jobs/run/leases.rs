//! Takes this library's leases for a run, and gives up those of a run that was cancelled.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Busy, Error, LockName, Marker, MarkerOutcome, Op, Result, StoreError, StoreErrorKind};
use tokio_util::sync::CancellationToken;

use super::finish::HeldLease;
use super::spec::RunSpec;
use crate::client::Leasehold;
use crate::config::Wait;
use crate::engine::state::caller::is_blocking_caller;
use crate::lease::Lease;
use crate::primitives::mutex::Lock;

/// How long a run waits at a time for the release of an ended run of its own client.
const RELEASE_WAIT: Duration = Duration::from_millis(100);

/// Returns the leases, with that of `lock` first. A run of this client that has ended does not make the lock busy: its
/// release is awaited, and if that never arrives the job fails.
pub(super) async fn acquire(
    client: &Leasehold,
    spec: &RunSpec,
    lock: &Lock,
    wait: Option<Wait>,
) -> Result<Vec<Lease>> {
    let clock = client.clock();
    let mut result = acquire_within(client, spec, lock, wait).await;
    // A holder that was gone before it could be looked up may have been such a run.
    if matches!(&result, Err(Error::Busy(busy)) if busy.holder.is_none() && busy.closed.is_none()) {
        result = acquire_within(client, spec, lock, wait).await;
    }
    let gives_up_at = clock.now().after(lock.options(true)?.ttl.saturating_mul(2));
    while let Err(Error::Busy(busy) | Error::TimedOut { busy, .. }) = &result
        && is_held_by_ended_run(client, busy).await?
    {
        if clock.now() >= gives_up_at {
            return Err(unreleased_error(client, &busy.name));
        }
        result = match acquire_within(client, spec, lock, Some(Wait::For(RELEASE_WAIT))).await {
            Err(Error::TimedOut { busy, .. }) if wait.is_none() => Err(Error::Busy(busy)),
            result => result,
        };
    }
    result
}

async fn is_held_by_ended_run(client: &Leasehold, busy: &Busy) -> Result<bool> {
    if busy.holder.as_ref().is_none_or(|holder| holder.id != client.owner().id()) {
        return Ok(false);
    }
    let client = &client.client;
    let name = busy.name.clone();
    let live = client.on_engine(move |engine| {
        async move { engine.watchdog.leases(|lease| lease.name == name).await }.boxed_local()
    });
    let live = live.await?;
    let ending = client.ending_runs.lock().ignore_poison();
    if live.is_empty() {
        // A lease that was kept looks the same, and may be in use elsewhere.
        return Ok(!client.has_kept_lease.load(Ordering::Relaxed));
    }
    Ok(live.iter().all(|lease| ending.contains(&lease.renewal_id)))
}

async fn acquire_within(
    client: &Leasehold,
    spec: &RunSpec,
    lock: &Lock,
    wait: Option<Wait>,
) -> Result<Vec<Lease>> {
    macro_rules! acquire {
        ($lock:expr) => {
            match wait {
                None => $lock.attempt().await,
                Some(Wait::For(wait)) => $lock.acquire_within(wait).await,
                Some(Wait::Forever) => $lock.acquire().await,
            }
        };
    }
    if spec.names().count() == 1 {
        return Ok(vec![acquire!(lock)?]);
    }
    let all = client.lock_all(spec.names()).each(|other| lock.clone().in_place_of(&other));
    let mut leases = Box::pin(async { acquire!(all) }).await?.into_leases();
    leases.sort_by_key(|lease| lock.full_name().is_ok_and(|name| name != lease.name()));
    Ok(leases)
}

/// Builds the error for a lock that an ended run of this client still holds.
fn unreleased_error(client: &Leasehold, name: &LockName) -> Error {
    StoreError::new(StoreErrorKind::Unavailable, Op::Claim, client.store())
        .about(name)
        .with_message("an earlier run of this client has ended, but the store has not released its lease")
        .into()
}

/// The leases of a run that has ended. The next run of the same client waits for them, instead of being skipped.
pub(super) struct EndingLeases(Vec<Lease>);

impl EndingLeases {
    pub(super) fn new(client: &Leasehold, leases: Vec<Lease>) -> Self {
        let mut ending = client.client.ending_runs.lock().ignore_poison();
        ending.extend(leases.iter().map(|lease| lease.shared().renewal_id));
        Self(leases)
    }
}

impl Drop for EndingLeases {
    fn drop(&mut self) {
        for lease in self.0.drain(..) {
            let client = lease.client().clone();
            let id = lease.shared().renewal_id;
            drop(lease);
            client.ending_runs.lock().ignore_poison().remove(&id);
        }
    }
}

/// The leases of a run that its caller is finishing. The job's own comes first.
#[derive(Debug)]
pub(super) struct OwnLeases {
    pub(super) leases: Mutex<Vec<Lease>>,
    pub(super) stop: CancellationToken,
}

impl OwnLeases {
    pub(super) fn take(&self) -> Vec<Lease> {
        std::mem::take(&mut self.leases.lock().ignore_poison())
    }
}

impl HeldLease for OwnLeases {
    /// A lease that belongs to an enclosing `leasehold run` is never released.
    async fn release_with(&self, cooldown: Option<(Duration, String)>) -> Result<()> {
        let leases = self.take();
        let is_nested = leases.first().is_some_and(|lease| lease.keeps_on_drop);
        let cooldown = cooldown.as_ref().filter(|_| !is_nested);
        let release = async |lease: Lease| match cooldown {
            _ if lease.keeps_on_drop => {
                Box::pin(lease.give_back()).await;
                Ok(())
            }
            Some((cooldown, note)) => lease.unused().release_with_cooldown(*cooldown, note).await,
            None => lease.release().await,
        };
        join_all(leases.into_iter().map(release)).await.into_iter().collect()
    }

    async fn mark_and_release(&self, marker: Marker) -> Option<Result<MarkerOutcome>> {
        let may_block = is_blocking_caller().await;
        let outcome = self.leases.lock().ignore_poison().first_mut()?.mark_and_release(marker, may_block)?;
        outcome.await
    }

    fn abandon(&self) {
        drop(self.take());
    }

    fn can_release_in_background(&self) -> bool {
        true
    }

    fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }
}

/// The leases of a run that is finished in the background. They are released as they are dropped.
pub(super) struct DroppedLeases(pub(super) Mutex<Option<EndingLeases>>);

impl HeldLease for DroppedLeases {
    async fn release_with(&self, _cooldown: Option<(Duration, String)>) -> Result<()> {
        self.abandon();
        Ok(())
    }

    fn abandon(&self) {
        drop(self.0.lock().ignore_poison().take());
    }

    fn can_release_in_background(&self) -> bool {
        true
    }

    fn is_stopping(&self) -> bool {
        true
    }
}
