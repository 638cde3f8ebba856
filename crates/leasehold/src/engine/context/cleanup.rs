//! Tracks the work that closing waits for, and the releases that the store has not acknowledged.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, LockName, LostReason, ReleaseMode, Result};
use tokio::sync::{Notify, oneshot};

use crate::engine::state::LeaseInner;
use crate::engine::state::renewal::RenewalState;

/// Expired claims are pruned only once there are this many.
const MIN_PRUNED: usize = 1024;

/// A lease that has ended for its holder, and has yet to be released in the store.
#[derive(Debug)]
pub(crate) struct Ending {
    pub(crate) lease: Arc<LeaseInner>,
    pub(crate) renewal: RenewalState,
    /// Why the lease had already ended, if it had.
    pub(crate) lost: Option<LostReason>,
    pub(crate) ended_at: BootTime,
    /// Whether a request with a marker may have released it already.
    pub(crate) may_be_released: bool,
}

/// A release that the store has not acknowledged yet.
#[derive(Debug)]
pub(crate) struct PendingRelease {
    pub(crate) name: LockName,
    pub(crate) id: ClaimId,
    pub(crate) mode: ReleaseMode,
    /// When the claim's TTL ends.
    pub(crate) expires: BootTime,
    /// When to report an error if the release is still failing. `None` once a result has been reported.
    pub(crate) report_by: Option<BootTime>,
    pub(crate) failures: u32,
    /// Whether an attempt has failed. It may have released the claim, so finding none afterwards is not a loss.
    pub(crate) may_be_released: bool,
    /// Whether the last attempt was denied, and a refused login may be the cause.
    pub(crate) was_denied: bool,
    /// Whether the login was found to work just before the current attempt.
    pub(crate) is_logged_in: bool,
    /// The lease, unless this releases a claim by its id.
    pub(crate) ending: Option<Ending>,
    pub(crate) reply: Option<oneshot::Sender<Result<()>>>,
    pub(crate) _tracked: Tracked,
}

#[derive(Debug, Default)]
pub(crate) struct CleanupTracker {
    progress: Rc<Progress>,
    /// By lock name and claim id.
    unacknowledged: RefCell<BTreeMap<(LockName, [u8; 16]), Unacknowledged>>,
}

#[derive(Debug, Default)]
struct Progress {
    all: Cell<usize>,
    /// How much of the work process exit waits for too.
    until_exit: Cell<usize>,
    /// How much of it still sends commands to the engine.
    with_commands: Cell<usize>,
    done: Notify,
}

/// Counts work as in progress until it is dropped.
#[derive(Debug)]
pub(crate) struct Tracked {
    progress: Rc<Progress>,
    until_exit: bool,
    with_commands: bool,
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.progress.all.update(|count| count - 1);
        self.progress.until_exit.update(|count| count - usize::from(self.until_exit));
        self.progress.with_commands.update(|count| count - usize::from(self.with_commands));
        self.progress.done.notify_waiters();
    }
}

/// A claim whose release the store has not acknowledged.
#[derive(Debug)]
pub(crate) struct Unacknowledged {
    pub(crate) ttl: Duration,
    /// When the claim expires in the store, or `None` if it lasts as long as its session.
    pub(crate) expires: Option<BootTime>,
}

impl Unacknowledged {
    fn remaining(&self, now: BootTime) -> Duration {
        self.expires.map_or(self.ttl, |expires| expires.since(now))
    }
}

fn claims_of(name: &LockName) -> RangeInclusive<(LockName, [u8; 16])> {
    (name.clone(), [0; 16])..=(name.clone(), [u8::MAX; 16])
}

impl CleanupTracker {
    /// Makes closing wait.
    pub(crate) fn track(&self) -> Tracked {
        self.progress.all.update(|count| count + 1);
        Tracked { progress: self.progress.clone(), until_exit: false, with_commands: false }
    }

    /// Makes closing and process exit wait.
    pub(crate) fn track_until_exit(&self) -> Tracked {
        let mut tracked = self.track();
        self.progress.until_exit.update(|count| count + 1);
        tracked.until_exit = true;
        tracked
    }

    /// Like [`track_until_exit`](Self::track_until_exit), and keeps a closing engine open for the work's commands.
    pub(crate) fn track_with_commands(&self) -> Tracked {
        let mut tracked = self.track_until_exit();
        self.progress.with_commands.update(|count| count + 1);
        tracked.with_commands = true;
        tracked
    }

    pub(crate) fn track_release(&self, name: &LockName, id: ClaimId, claim: Unacknowledged) -> Tracked {
        self.unacknowledged.borrow_mut().insert((name.clone(), id.to_bytes()), claim);
        self.track_until_exit()
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.progress.done.notified().await;
        }
    }

    /// Waits until no work is in progress.
    pub(crate) async fn idle(&self) {
        self.until(|| self.progress.all.get() == 0).await;
    }

    /// Waits until no release is in progress.
    pub(crate) async fn releases_done(&self) {
        self.until(|| self.progress.until_exit.get() == 0).await;
    }

    /// Returns whether work is in progress that sends commands to the engine.
    pub(crate) fn expects_commands(&self) -> bool {
        self.progress.with_commands.get() > 0
    }

    /// Waits until no such work is left.
    pub(crate) async fn commands_done(&self) {
        self.until(|| !self.expects_commands()).await;
    }

    /// Returns whether the store has yet to acknowledge a release of this lock.
    pub(crate) fn is_releasing(&self, name: &LockName) -> bool {
        self.unacknowledged.borrow().range(claims_of(name)).next().is_some()
    }

    /// Waits until the store has acknowledged the releases of this lock that are in progress now.
    pub(crate) async fn released(&self, name: &LockName) {
        let ids: Vec<_> =
            self.unacknowledged.borrow().range(claims_of(name)).map(|(key, _)| key.clone()).collect();
        self.until(|| !ids.iter().any(|id| self.unacknowledged.borrow().contains_key(id))).await;
    }

    /// Returns the locks that this client may leave behind if it ends now, and for how long.
    pub(crate) fn leftovers(&self, now: BootTime) -> BTreeMap<LockName, Duration> {
        let mut locks = BTreeMap::<LockName, Duration>::new();
        for ((name, _), claim) in &*self.unacknowledged.borrow() {
            let longest = locks.entry(name.clone()).or_default();
            *longest = claim.remaining(now).max(*longest);
        }
        locks.retain(|_, remaining| !remaining.is_zero());
        locks
    }

    pub(crate) fn acknowledged(&self, name: &LockName, id: ClaimId) {
        self.unacknowledged.borrow_mut().remove(&(name.clone(), id.to_bytes()));
    }

    /// Records that a release was abandoned. The claim stays tracked until it expires, and expired claims are
    /// pruned occasionally.
    pub(crate) fn gave_up(&self, name: &LockName, id: ClaimId, now: BootTime) {
        let mut claims = self.unacknowledged.borrow_mut();
        let Some(claim) =
            claims.remove(&(name.clone(), id.to_bytes())).filter(|claim| !claim.remaining(now).is_zero())
        else {
            return;
        };
        if claims.len() >= MIN_PRUNED && claims.len().is_power_of_two() {
            claims.retain(|_, claim| !claim.remaining(now).is_zero());
        }
        let expires = Some(now.after(claim.remaining(now)));
        claims.insert((name.clone(), id.to_bytes()), Unacknowledged { expires, ..claim });
    }
}
