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
    Backoff, BootTime, Claim, ClaimId, DirectReply, Error, Expiry, LockName, OnResult, Op, Release,
    ReleaseMode, Result, fault,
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

    /// Like [`track`](Self::track), for work that process exit also waits for, as it does for releases.
    pub(crate) async fn track_until_exit(&self, work: impl Future<Output = ()>) {
        self.releases.update(|count| count + 1);
        self.track(work).await;
        self.releases.update(|count| count - 1);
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

/// Releases a claim in the background. The receiver gets the result.
pub(crate) fn start(
    engine: &Rc<Engine>,
    claim: &Claim,
    mode: ReleaseMode,
    expires: BootTime,
) -> oneshot::Receiver<Result<ReleaseOutcome>> {
    let (reply, receiver) = oneshot::channel();
    start_by_id(engine, (&claim.name, claim.id, claim.ttl), (mode, expires), reply);
    receiver
}

/// Like [`start`], for the claim with this name, id and TTL.
pub(crate) fn start_by_id(
    engine: &Rc<Engine>,
    claim: (&LockName, ClaimId, Duration),
    (mode, expires): (ReleaseMode, BootTime),
    reply: oneshot::Sender<Result<ReleaseOutcome>>,
) {
    // The receiver may be gone: a dropped lease is released anyway.
    let pending = PendingRelease::new(engine, claim, expires, |_, outcome| drop(reply.send(outcome)));
    engine.spawn(pending.send(engine.clone(), mode));
}

/// Receives the result of a release, or an error if the store keeps failing until the timeout.
type OnOutcome = Box<dyn FnOnce(&Rc<Engine>, Result<ReleaseOutcome>)>;

/// A release that the store has not acknowledged yet.
///
/// It is retried until `expires`, when the store has dropped the claim itself. If claims end only with their session,
/// retries continue indefinitely, because the session may carry other claims and last for days. A permanent error stops
/// the retries.
pub(crate) struct PendingRelease {
    name: LockName,
    id: ClaimId,
    expires: BootTime,
    expires_itself: bool,
    /// When to report an error if the release is still failing.
    report_by: BootTime,
    failures: u32,
    on_outcome: Option<OnOutcome>,
}

impl PendingRelease {
    /// Starts to track the release of the claim with this name, id and TTL.
    fn new(
        engine: &Engine,
        (name, id, ttl): (&LockName, ClaimId, Duration),
        expires: BootTime,
        on_outcome: impl FnOnce(&Rc<Engine>, Result<ReleaseOutcome>) + 'static,
    ) -> Self {
        engine.cleanup.in_progress.update(|count| count + 1);
        engine.cleanup.releases.update(|count| count + 1);
        let expires_itself =
            engine.store.capabilities().expiry == Expiry::PerClaim || fault!("session_claim_left_to_itself");
        let pending = Unacknowledged { name: name.clone(), ttl, expires: expires_itself.then_some(expires) };
        engine.cleanup.unacknowledged.borrow_mut().insert(id, pending);
        let (name, report_by) = (name.clone(), engine.clock.now().after(engine.settings.timeout));
        Self {
            name,
            id,
            expires,
            expires_itself,
            report_by,
            failures: 0,
            on_outcome: Some(Box::new(on_outcome)),
        }
    }

    /// Sends the release by itself, and retries it.
    async fn send(mut self, engine: Rc<Engine>, mode: ReleaseMode) {
        loop {
            if let Some(retries) = self.failures.checked_sub(1) {
                Box::pin(engine.clock.sleep_until(engine.clock.now().after(BACKOFF.delay(retries)))).await;
            }
            let request = engine.store.release(&self.name, self.id, mode.clone());
            let response = engine.call(Op::Release, Some(&self.name), engine.settings.timeout, request).await;
            if self.finish(&engine, response) {
                return;
            }
        }
    }

    /// Awaits the reply to a release that its caller has written, and then sends it again if necessary.
    async fn finish_early(mut self, engine: Rc<Engine>, reply: DirectReply<Release>) {
        let reply = async { reply.await.transpose() };
        let response = engine.call(Op::Release, Some(&self.name), engine.settings.timeout, reply).await;
        if !response.transpose().is_some_and(|response| self.finish(&engine, response)) {
            Box::pin(self.send(engine, ReleaseMode::Open)).await;
        }
    }

    /// Handles the response to one attempt. Returns `false` if another is needed.
    fn finish(&mut self, engine: &Rc<Engine>, response: Result<Release>) -> bool {
        match response {
            Ok(release) => {
                engine.cleanup.acknowledged(self.id);
                self.report(engine, Ok(ReleaseOutcome { release, repeated: self.failures > 0 }));
            }
            Err(error) => {
                if self.failures == 0 {
                    engine.emit(&Event::ReleaseFailed { name: self.name.clone(), error: error.clone() });
                }
                self.failures = self.failures.saturating_add(1);
                let now = engine.clock.now();
                let permanent = !error.is_retryable() && !error.outcome_unknown();
                // The TTL may be shorter than the timeout. In that case, report the store's error at expiry.
                if now >= self.report_by || now >= self.expires || permanent {
                    self.report(engine, Err(error));
                }
                if !(permanent || self.expires_itself && now >= self.expires) {
                    return false;
                }
                engine.cleanup.gave_up(self.id, now);
            }
        }
        engine.cleanup.in_progress.update(|count| count - 1);
        engine.cleanup.releases.update(|count| count - 1);
        engine.cleanup.done.notify_waiters();
        true
    }

    fn report(&mut self, engine: &Rc<Engine>, outcome: Result<ReleaseOutcome>) {
        if let Some(on_outcome) = self.on_outcome.take() {
            on_outcome(engine, outcome);
        }
    }
}

/// Sends one batch of releases that need no tombstone. Each one that fails is retried by itself.
pub(super) async fn send_settled(engine: Rc<Engine>, batch: Vec<PendingRelease>) {
    let leases: Vec<_> = batch.iter().map(|pending| (pending.name.clone(), pending.id)).collect();
    let mut batch: Vec<_> = batch.into_iter().map(Some).collect();
    let on_result = |index: usize, response| {
        if let Some(mut pending) = batch[index].take()
            && !pending.finish(&engine, response)
        {
            engine.spawn(pending.send(engine.clone(), ReleaseMode::Open));
        }
    };
    let call =
        async |on_result: OnResult<'_, Release>| engine.store.release_settled(&leases, on_result).await;
    engine.call_batch(Op::Release, (&leases, |(name, _)| name), call, on_result).await;
}

/// Returns the error for a request that got no reply because the engine has shut down.
pub(crate) fn client_closed() -> Error {
    leasehold_core::ConfigError::new("the client was closed")
        .help("keep it open while leases are held")
        .into()
}
