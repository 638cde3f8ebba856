//! Acquires a set of locks: atomically if the store supports it and all are free, and otherwise one at a time
//! in name order, which prevents deadlock between two such acquires.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, join_all, select, select_all};
use leasehold_core::{BootTime, Error, LockName, Result, fault};

use crate::client::Client;
use crate::engine::Command;
use crate::engine::options::AcquireOptions;
use crate::engine::shared::waiter::Request;
use crate::engine::state::heartbeat::Heartbeat;
use crate::lease::Lease;
use crate::lease::acquire::{Acquire, revalidate};

/// Whether a multi-lock acquire waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitMode {
    /// Waits up to this long for the whole set, or indefinitely if `None`.
    Wait(Option<Duration>),
    /// Does not wait.
    Try {
        /// Whether the busy error must identify the holder.
        identify_holder: bool,
    },
}

/// Acquires all of these locks or none. `options` must be sorted by name and free of duplicates.
pub(crate) async fn acquire_all(
    client: &Arc<Client>,
    options: Vec<Arc<AcquireOptions>>,
    wait_mode: WaitMode,
) -> Result<Vec<Lease>> {
    let clock = client.clock();
    let heartbeat = Heartbeat::new(clock.clone());
    let until = match wait_mode {
        WaitMode::Wait(Some(wait)) => Some(clock.now().after(wait)),
        WaitMode::Wait(None) | WaitMode::Try { .. } => None,
    };
    let multi = MultiAcquire { client, options: &options, wait_mode, until, heartbeat: &heartbeat };
    let mut all = pin!(multi.all());
    let polled = poll_fn(|context| {
        heartbeat.beat(context);
        all.as_mut().poll(context)
    });
    let error = match polled.await {
        Ok(leases) => return Ok(leases),
        Err(error) => error,
    };
    // Report the wait for the whole set, not for the lock that timed out.
    Err(match (error, wait_mode) {
        (Error::TimedOut { waited: _, busy }, WaitMode::Wait(Some(waited))) => {
            Error::TimedOut { waited, busy }
        }
        (error, _) => error,
    })
}

struct MultiAcquire<'a> {
    client: &'a Arc<Client>,
    options: &'a [Arc<AcquireOptions>],
    wait_mode: WaitMode,
    until: Option<BootTime>,
    heartbeat: &'a Arc<Heartbeat>,
}

/// The reason an attempt stopped.
enum Stopped {
    /// A lease acquired earlier was lost. No work has run yet, so the acquire starts over.
    LostOne,
    Failed(Error),
}

impl From<Error> for Stopped {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl MultiAcquire<'_> {
    async fn all(&self) -> Result<Vec<Lease>> {
        loop {
            let mut held = Partial { leases: Vec::new() };
            match self.acquire_all(&mut held.leases).await {
                Ok(()) if revalidate(&Vec::from_iter(&held.leases)).await.is_ok() => {
                    let leases = std::mem::take(&mut held.leases);
                    self.begin(&leases)?;
                    return Ok(leases);
                }
                Ok(()) | Err(Stopped::LostOne) => {}
                Err(Stopped::Failed(error)) => {
                    if matches!(self.wait_mode, WaitMode::Try { .. }) && !matches!(error, Error::Store(_)) {
                        // A refused try must hold nothing when it returns. Waiting for a store that has just failed
                        // would cost a second timeout.
                        let leases = std::mem::take(&mut held.leases);
                        join_all(leases.into_iter().map(|lease| lease.unused().release())).await;
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Activates the complete set: renewal no longer depends on the future being polled, and `max_hold`
    /// starts counting.
    fn begin(&self, leases: &[Lease]) -> Result<()> {
        let shared_leases = leases.iter().map(|lease| lease.shared());
        let begun: Vec<_> = shared_leases
            .map(|shared| {
                shared.begin();
                shared.clone()
            })
            .collect();
        if self.options.iter().all(|options| options.max_hold.is_none()) {
            return Ok(());
        }
        self.client.send(Command::Recheck(begun))
    }

    async fn acquire_all(&self, held: &mut Vec<Lease>) -> Result<(), Stopped> {
        let mut atomic = self.client.capabilities().atomic_batch;
        while held.len() < self.options.len() {
            let rest = &self.options[held.len()..];
            // Wait for the locks one at a time up to the busy one, then try the rest atomically again.
            let mut last = rest.len() - 1;
            if atomic && last > 0 {
                match self.try_atomically(rest, held).await? {
                    Step::All(leases) => {
                        held.extend(leases);
                        return Ok(());
                    }
                    Step::Blocked(index) => last = index,
                    Step::Unsupported => atomic = false,
                }
            }
            for options in &rest[..=last] {
                let lease = self.acquire_one(options, held).await?;
                lease.shared().tie_to(self.heartbeat);
                held.push(lease);
            }
        }
        Ok(())
    }

    async fn try_atomically(&self, rest: &[Arc<AcquireOptions>], held: &[Lease]) -> Result<Step, Stopped> {
        let identify_holder = self.wait_mode == WaitMode::Try { identify_holder: true };
        let request = Request {
            locks: rest.iter().cloned().collect(),
            wait: self.wait(),
            identify_holder,
            marker_check: None,
        };
        match Acquire::of(self.client.clone(), request).continuing(!held.is_empty()).await {
            Ok(leases) => {
                leases.iter().for_each(|lease| lease.shared().tie_to(self.heartbeat));
                Ok(Step::All(leases.into_vec()))
            }
            Err(Error::Busy(busy) | Error::TimedOut { busy, .. })
                if matches!(self.wait_mode, WaitMode::Wait(_)) =>
            {
                Ok(Step::Blocked(rest.iter().position(|options| options.name == busy.name).unwrap_or(0)))
            }
            Err(Error::Unsupported(_)) => Ok(Step::Unsupported),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the rest of the wait.
    fn wait(&self) -> Option<Duration> {
        self.until.map(|until| until.since(self.client.clock().now()))
    }

    /// Acquires one lock, and stops early if a lease in `held` is lost.
    async fn acquire_one(&self, options: &Arc<AcquireOptions>, held: &[Lease]) -> Result<Lease, Stopped> {
        let identify_holder = self.wait_mode != WaitMode::Try { identify_holder: false };
        let acquire = Acquire::new(self.client.clone(), options.clone(), self.wait(), identify_holder);
        let acquire = pin!(acquire.continuing(!held.is_empty()).one());
        if held.is_empty() {
            return Ok(acquire.await?);
        }
        let lost = select_all(held.iter().map(|lease| lease.lost().boxed()));
        match select(acquire, lost).await {
            Either::Left((lease, _)) => Ok(lease?),
            Either::Right(_) => Err(Stopped::LostOne),
        }
    }
}

/// The leases acquired so far. Dropping this releases them, which makes every await cancel-safe.
struct Partial {
    leases: Vec<Lease>,
}

impl Drop for Partial {
    fn drop(&mut self) {
        if fault!("failed_lock_all_keeps_locks") {
            self.leases.drain(..).for_each(Lease::keep);
        }
        // No work ran under them, so `at_least` must not start a cooldown.
        for lease in self.leases.drain(..) {
            drop(lease.unused());
        }
    }
}

/// The result of one atomic attempt.
enum Step {
    All(Vec<Lease>),
    Blocked(usize),
    Unsupported,
}

/// Sorts the locks into the global acquisition order and removes duplicates.
pub(crate) fn sorted(mut options: Vec<AcquireOptions>) -> Vec<Arc<AcquireOptions>> {
    fn name(options: &AcquireOptions) -> &LockName {
        &options.name
    }
    if !fault!("lock_all_unsorted") {
        options.sort_by(|one, other| name(one).cmp(name(other)));
    }
    options.dedup_by(|one, other| name(one) == name(other));
    options.into_iter().map(Arc::new).collect()
}
