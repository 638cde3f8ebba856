//! Releases claims in the background, by id: those that were released, dropped, cancelled or left with an
//! unknown outcome.
//!
//! Each release is retried until the store acknowledges it or the claim has expired. A claim that is tied to
//! a live session never expires.

pub(crate) mod local;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{
    Backoff, BootTime, Claim, ClaimId, Error, Expiry, LockName, Op, Release, ReleaseMode, Result, fault,
};
use tokio::sync::{Notify, oneshot};

use crate::engine::Engine;
use crate::engine::options::JITTER;
use crate::telemetry::event::Event;

/// The delays between attempts to release a claim.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2)).with_jitter(JITTER);
/// The map capacity that is kept after a burst of releases.
const SPARE_CAPACITY: usize = 1024;

/// The result of a release.
#[derive(Debug)]
pub(crate) struct ReleaseOutcome {
    pub(crate) release: Release,
    /// Whether the release was retried. If so, `NotHeld` may mean that an earlier attempt succeeded.
    pub(crate) repeated: bool,
}

/// Tracks the background work in progress.
#[derive(Debug, Default)]
pub(crate) struct CleanupTracker {
    in_progress: Cell<usize>,
    /// How many of the `in_progress` operations are releases.
    releases: Cell<usize>,
    done: Notify,
    unacknowledged: RefCell<HashMap<ClaimId, Unacknowledged>>,
}

/// A claim whose release the store has not acknowledged.
#[derive(Debug)]
struct Unacknowledged {
    name: LockName,
    ttl: Duration,
    /// When the claim expires in the store, or `None` if it lasts as long as its session.
    expires: Option<BootTime>,
}

impl Unacknowledged {
    fn remaining(&self, now: BootTime) -> Duration {
        self.expires.map_or(self.ttl, |expires| expires.since(now))
    }
}

impl CleanupTracker {
    /// Runs `work`, counting it as in progress so that closing waits for it.
    pub(crate) async fn track<T>(&self, work: impl Future<Output = T>) -> T {
        self.in_progress.set(self.in_progress.get() + 1);
        let done = work.await;
        self.in_progress.set(self.in_progress.get() - 1);
        self.done.notify_waiters();
        done
    }

    /// Waits until no work is in progress.
    pub(crate) async fn idle(&self) {
        while self.in_progress.get() > 0 {
            self.done.notified().await;
        }
    }

    /// Waits until no release is in progress.
    pub(crate) async fn releases_done(&self) {
        while self.releases.get() > 0 {
            self.done.notified().await;
        }
    }

    /// Returns the locks that this client may leave behind if it ends now, and for how long.
    pub(crate) fn leftovers(&self, now: BootTime) -> BTreeMap<LockName, Duration> {
        let mut locks = BTreeMap::<LockName, Duration>::new();
        for claim in self.unacknowledged.borrow().values() {
            let longest = locks.entry(claim.name.clone()).or_default();
            *longest = claim.remaining(now).max(*longest);
        }
        locks.retain(|_, remaining| !remaining.is_zero());
        locks
    }

    fn acknowledged(&self, id: ClaimId) {
        let mut claims = self.unacknowledged.borrow_mut();
        claims.remove(&id);
        if claims.is_empty() {
            claims.shrink_to(SPARE_CAPACITY);
        }
    }

    /// Records that a release was abandoned. The claim stays tracked until it expires, and expired claims are
    /// pruned occasionally.
    fn gave_up(&self, id: ClaimId, now: BootTime) {
        let mut claims = self.unacknowledged.borrow_mut();
        let Some(claim) = claims.remove(&id).filter(|claim| !claim.remaining(now).is_zero()) else { return };
        if claims.len() >= SPARE_CAPACITY && claims.len().is_power_of_two() {
            claims.retain(|_, claim| !claim.remaining(now).is_zero());
        }
        let expires = Some(now.after(claim.remaining(now)));
        claims.insert(id, Unacknowledged { expires, ..claim });
    }
}

/// Releases a claim. The receiver gets the result, as described for [`start_with`].
pub(crate) fn start(
    engine: &Rc<Engine>,
    claim: &Claim,
    mode: ReleaseMode,
    expires: BootTime,
) -> oneshot::Receiver<Result<ReleaseOutcome>> {
    let (reply, receiver) = oneshot::channel();
    // The receiver may be gone: a dropped lease is released anyway.
    start_with(engine, claim, mode, expires, |outcome| drop(reply.send(outcome)));
    receiver
}

/// Releases a claim in the background. Calls `on_result` with the result, or with an error if the store keeps
/// failing until the timeout.
///
/// Retries continue until `expires`, when the store has dropped the claim itself. If claims end only with
/// their session, retries continue indefinitely, because the session may carry other claims and last for
/// days. A permanent error stops the retries.
pub(crate) fn start_with(
    engine: &Rc<Engine>,
    claim: &Claim,
    mode: ReleaseMode,
    expires: BootTime,
    on_result: impl FnOnce(Result<ReleaseOutcome>) + 'static,
) {
    let (engine, name, id) = (engine.clone(), claim.name.clone(), claim.id);
    engine.cleanup.in_progress.set(engine.cleanup.in_progress.get() + 1);
    engine.cleanup.releases.update(|count| count + 1);
    let expires_itself =
        engine.store.capabilities().expiry == Expiry::PerClaim || fault!("session_claim_left_to_itself");
    let pending =
        Unacknowledged { name: name.clone(), ttl: claim.ttl, expires: expires_itself.then_some(expires) };
    engine.cleanup.unacknowledged.borrow_mut().insert(id, pending);
    engine.clone().spawn(async move {
        let report_by = engine.clock.now().after(engine.settings.timeout);
        let mut on_result = Some(on_result);
        let mut tries = 0_u32;
        loop {
            let timeout = engine.settings.timeout;
            let request = engine.store.release(&name, id, mode.clone());
            match engine.call(Op::Release, Some(&name), timeout, request).await {
                Ok(release) => {
                    engine.cleanup.acknowledged(id);
                    let outcome = ReleaseOutcome { release, repeated: tries > 0 };
                    if let Some(on_result) = on_result.take() {
                        on_result(Ok(outcome));
                    }
                    break;
                }
                Err(error) => {
                    if tries == 0 {
                        engine.emit(&Event::ReleaseFailed { name: name.clone(), error: error.clone() });
                    }
                    let now = engine.clock.now();
                    let permanent = !error.is_retryable() && !error.outcome_unknown();
                    // The TTL may be shorter than the timeout. In that case, report the store's error at
                    // expiry.
                    if (now >= report_by || now >= expires || permanent)
                        && let Some(on_result) = on_result.take()
                    {
                        on_result(Err(error));
                    }
                    if permanent || (expires_itself && now >= expires) {
                        engine.cleanup.gave_up(id, now);
                        break;
                    }
                }
            }
            let delay = BACKOFF.delay(tries);
            tries += 1;
            Box::pin(engine.clock.sleep_until(engine.clock.now().after(delay))).await;
        }
        engine.cleanup.in_progress.set(engine.cleanup.in_progress.get() - 1);
        engine.cleanup.releases.update(|count| count - 1);
        engine.cleanup.done.notify_waiters();
    });
}

/// Returns the error for a request that got no reply because the engine has shut down.
pub(crate) fn client_closed() -> Error {
    leasehold_core::ConfigError::new("the client was closed")
        .help("keep it open while leases are held")
        .into()
}
