//! Handles a released or lost lease within the process. If possible, the lease goes to the next local waiter
//! without a round trip; otherwise it is released in the store.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{BootTime, DirectReply, Error, Lost, LostReason, Release, ReleaseMode, Renew, Result};
use tokio::sync::oneshot;

use crate::engine::Engine;
use crate::engine::release::{PendingRelease, ReleaseOutcome};
use crate::engine::renew::{self, Record, RenewalState};
use crate::engine::state::LeaseInner;
use crate::engine::wait_queue::WaitQueue;
use crate::engine::wait_queue::registry::QueueRegistry;
use crate::engine::wake_batch::Wakeup;
use crate::telemetry::event::Event;

/// Releases a lease in the store.
pub(crate) fn release(
    engine: &Rc<Engine>,
    lease: Arc<LeaseInner>,
    mode: ReleaseMode,
    reply: Option<oneshot::Sender<Result<()>>>,
) {
    match engine.watchdog.remove(&lease) {
        Some(renewal) => Ending::new(lease, renewal, &engine.settings.queues).send(engine, mode, reply),
        None => send_reply(engine, reply, Err(Lost::new(LostReason::Released).into())),
    }
}

/// A lease that has ended for its holder, and has yet to be released in the store.
pub(crate) struct Ending {
    lease: Arc<LeaseInner>,
    pub(crate) renewal: RenewalState,
    /// Why the lease had already ended, if it had.
    lost: Option<LostReason>,
    ended_at: BootTime,
    /// Whether an earlier attempt may have released it.
    pub(crate) repeated: bool,
    /// The reply to its release, if the holder has written that.
    pub(crate) early: Option<DirectReply<Release>>,
}

impl Ending {
    /// Ends a lease that is no longer renewed.
    pub(crate) fn new(lease: Arc<LeaseInner>, renewal: RenewalState, queues: &QueueRegistry) -> Self {
        let (lost, ended_at) = (lease.reason(), lease.clock().now());
        lease.end(LostReason::Released);
        if renewal.occupies_name {
            queues.mark_releasing(&lease.name);
        }
        Self { lease, renewal, lost, ended_at, repeated: false, early: None }
    }

    /// Releases the lease in the store, and then lets the next local waiter proceed.
    pub(crate) fn send(
        mut self,
        engine: &Rc<Engine>,
        mode: ReleaseMode,
        reply: Option<oneshot::Sender<Result<()>>>,
    ) {
        let (lease, mode) = (self.lease.clone(), self.with_min_cooldown(mode));
        // The holder may have noticed a loss before the watchdog. Local waiters need not wait for this release.
        if self.lost.is_some() && std::mem::take(&mut self.renewal.occupies_name) {
            engine.vacate(&lease.name);
        }
        let early = self.early.take();
        let settled = self.renewal.record == Record::Fresh && mode == ReleaseMode::Open;
        let (claim, expires) =
            ((&lease.name, self.renewal.claim_id, lease.ttl()), self.ended_at.after(lease.ttl()));
        let pending = PendingRelease::new(engine, claim, expires, move |engine, outcome| {
            send_reply(engine, reply, self.result(outcome, |event| engine.emit(event)));
            if self.renewal.occupies_name {
                engine.vacate(&self.lease.name);
            }
        });
        if let Some(reply) = early {
            engine.spawn(pending.finish_early(engine.clone(), reply));
        } else if settled {
            engine.settled_releases.push(pending);
        } else {
            engine.spawn(pending.send(engine.clone(), mode));
        }
    }

    /// Extends the release's cooldown to cover the rest of the lease's `at_least` time.
    fn with_min_cooldown(&self, mode: ReleaseMode) -> ReleaseMode {
        let terms = &self.lease.terms;
        let left = self.renewal.since.after(terms.claim.aftermath.at_least).since(self.ended_at);
        match mode {
            mode if left.is_zero() || self.lease.is_unused() => mode,
            ReleaseMode::Open => ReleaseMode::Closed { lasting: left, note: terms.note.clone() },
            ReleaseMode::Closed { lasting, note } => ReleaseMode::Closed { lasting: lasting.max(left), note },
        }
    }

    /// Converts the store's result into the result of the holder's release, and emits its event.
    pub(crate) fn result(&self, outcome: Result<ReleaseOutcome>, emit: impl FnOnce(&Event)) -> Result<()> {
        if let Some(reason) = self.lost {
            return Err(Lost::new(reason).into());
        }
        let (ReleaseOutcome { release, repeated }, lease) = (outcome?, &self.lease);
        let held = self.ended_at.since(lease.since);
        emit(&Event::Released { name: lease.name.clone(), token: lease.token(), held, handed_on: false });
        // The lease was valid a moment ago. If no earlier attempt can have released it, something else ended it.
        if release == Release::NotHeld && !repeated && !self.repeated {
            return Err(Lost::new(LostReason::StoreForgot).into());
        }
        Ok(())
    }
}

/// Stops renewing a lease without releasing it. It lasts until its TTL expires, unless another process
/// continues it with its ticket. A short grant is first extended to that TTL.
pub(crate) fn keep(engine: &Rc<Engine>, lease: &LeaseInner) {
    let Some(renewal) = engine.watchdog.remove(lease) else { return };
    lease.end(LostReason::Released);
    let is_short = renewal.is_short_grant(lease);
    if is_short || renewal.record != Record::Kept {
        let (owned, claim, tenure) = (engine.clone(), renewal.to_claim(lease), lease.tenure());
        engine.spawn(async move {
            let finish = async {
                // A failure only makes the lease end sooner, which nobody is left to be told.
                if is_short {
                    drop(renew::once(&owned, &Renew { claim: Arc::new(claim), tenure, renewals: 0 }).await);
                } else {
                    drop(owned.persist(&claim).await);
                }
            };
            owned.cleanup.track_until_exit(finish).await;
        });
    }
    if renewal.occupies_name {
        engine.vacate(&lease.name);
    }
}

fn send_reply(engine: &Engine, reply: Option<oneshot::Sender<Result<()>>>, result: Result<(), Error>) {
    if let Some(reply) = reply {
        engine.wakeups.push(Wakeup::Released(reply, result));
    }
}

/// Watches for unclaimed handoffs while the local queue allows them. Passes such a lease to the next waiter,
/// or releases it.
pub(crate) async fn watch_handoffs(engine: Rc<Engine>, queue: Arc<WaitQueue>) {
    while let Some(next) = queue.next_check(engine.clock.now()) {
        engine.clock.sleep_until(next).await;
        let now = engine.clock.now();
        let Some(lease) = queue.reclaim_handoff(now) else { continue };
        match queue.hand_off(&lease, now, |event| engine.emit(event)) {
            Some(_) => engine.watchdog.recheck(&[lease]),
            None => release(&engine, lease, ReleaseMode::Open, None),
        }
        // The skipped waiter may have timed out, which was not checked while it had the handoff.
        engine.service_queue(&queue);
    }
}
