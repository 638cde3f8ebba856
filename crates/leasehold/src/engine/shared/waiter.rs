//! The state that an acquire future shares with the engine: its request, and a slot for the result.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Error, QueuePolicy};
use smallvec::SmallVec;

use crate::engine::options::AcquireOptions;
use crate::engine::shared::marker_check::MarkerCheck;
use crate::engine::shared::paths::Path;
use crate::engine::state::LeaseInner;
use crate::engine::state::caller::Caller;
use crate::engine::state::status::LeaseState;
use crate::engine::{errors, panics};

/// One item for each lock of a request.
pub(crate) type PerLock<T> = SmallVec<[T; 1]>;

/// What a caller asks for.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// One lock, or several for one atomic attempt. It is never empty.
    pub(crate) locks: PerLock<Arc<AcquireOptions>>,
    pub(crate) wait: Option<Duration>,
    /// Whether a refusal should look up the holder.
    pub(crate) identify_holder: bool,
    /// A try checks for this marker as it claims, and a wait whenever it is woken.
    pub(crate) marker_check: Option<Arc<MarkerCheck>>,
}

/// A task that waits for a lock.
#[derive(Debug)]
pub(crate) struct Waiter {
    /// Identifies the acquire within its client, and orders it in its local queue.
    pub(crate) seq: u64,
    pub(crate) request: Request,
    pub(crate) requested_at: BootTime,
    pub(crate) caller: Caller,
    /// If the caller has missed its turn before, how long to wait for it this time.
    pub(crate) stall_allowance: Option<Duration>,
    /// Whether the store has responded during this wait.
    pub(crate) has_reached: AtomicBool,
    pub(crate) reply: ReplySlot,
}

impl Waiter {
    /// Returns the options of the first lock.
    pub(crate) fn options(&self) -> &Arc<AcquireOptions> {
        &self.request.locks[0]
    }

    pub(crate) fn is_set(&self) -> bool {
        self.request.locks.len() > 1
    }

    /// Returns the check that is sent in one request with the claim. Only a try has one; a wait checks when it is woken.
    pub(crate) fn combined_check(&self) -> Option<&Arc<MarkerCheck>> {
        if self.options().policy != QueuePolicy::Now {
            return None;
        }
        self.request.marker_check.as_ref()
    }

    pub(crate) fn deadline(&self) -> Option<BootTime> {
        Some(self.requested_at.after(self.request.wait?))
    }

    /// Returns how long the caller may stall before it misses its turn, where `usual` applies to the first time.
    pub(crate) fn max_stall(&self, usual: Duration) -> Duration {
        usual.max(self.stall_allowance.unwrap_or_default())
    }

    pub(crate) fn mark_reached(&self) {
        self.has_reached.store(true, Ordering::Relaxed);
    }
}

/// A waiter that may send its claim.
#[derive(Debug)]
pub(crate) struct Admitted(pub(crate) Arc<Waiter>);

impl Deref for Admitted {
    type Target = Arc<Waiter>;

    fn deref(&self) -> &Arc<Waiter> {
        &self.0
    }
}

impl Drop for Admitted {
    /// Fails the waiter if the engine stops first. It would otherwise wait forever.
    fn drop(&mut self) {
        if self.reply.is_waiting() {
            self.reply.fail(errors::client_closed());
        }
    }
}

/// Leases that their caller has yet to receive.
#[derive(Debug)]
#[must_use = "the leases stay held until the watchdog retracts them"]
pub(crate) struct Offer {
    /// Each lease, with the validity that it had when it was offered.
    leases: PerLock<(Arc<LeaseInner>, Duration)>,
    pub(crate) path: Path,
}

impl Offer {
    pub(crate) fn new(leases: impl IntoIterator<Item = Arc<LeaseInner>>, path: Path) -> Self {
        let with_validity = |lease: Arc<LeaseInner>| {
            let validity = lease.until().since(lease.since);
            (lease, validity)
        };
        Self { leases: leases.into_iter().map(with_validity).collect(), path }
    }

    /// Returns when the leases were offered.
    pub(crate) fn since(&self) -> BootTime {
        self.leases[0].0.since
    }

    /// Takes the leases if each is held and has at least half of its offered validity. Otherwise returns those that the
    /// caller must release.
    pub(crate) fn receive(self) -> Result<PerLock<Arc<LeaseInner>>, PerLock<Arc<LeaseInner>>> {
        let is_usable = |(lease, validity): &(Arc<LeaseInner>, Duration)| {
            lease.state() == LeaseState::Held && lease.remaining() >= *validity / 2
        };
        if !self.leases.iter().all(is_usable) {
            return Err(self.retract().collect());
        }
        let offered = self.leases.len();
        let received: PerLock<_> =
            self.leases.into_iter().map(|(lease, _)| lease).filter(|lease| lease.receive()).collect();
        if received.len() == offered {
            return Ok(received);
        }
        received.iter().for_each(|lease| lease.give_back());
        Err(received)
    }

    /// Returns the leases that the caller must release. The watchdog has retracted the others.
    pub(crate) fn retract(self) -> impl Iterator<Item = Arc<LeaseInner>> {
        self.leases.into_iter().map(|(lease, _)| lease).filter(|lease| lease.retract())
    }
}

/// The engine's reply to a waiter.
#[derive(Debug)]
pub(crate) enum Reply {
    Offer(Offer),
    /// The future has not been polled since this time, so its claim was withdrawn. It must join again.
    Stalled(BootTime),
    Failed(Error),
}

/// The result slot of one waiter.
#[derive(Debug, Default)]
pub(crate) struct ReplySlot(Mutex<Slot>);

#[derive(Debug, Default)]
struct Slot {
    /// Whether there has been a reply, or the future was dropped.
    is_over: bool,
    reply: Option<Reply>,
    waker: Option<Waker>,
    /// When the engine woke the future, if it has not been polled since.
    probed: Option<BootTime>,
    /// The engine's task to wake when the wait is over. It keeps the engine's runtime alive, so it must not stay here.
    engine_task: Option<Waker>,
}

impl ReplySlot {
    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.0.lock().ignore_poison()
    }

    /// Takes the reply if there is one. Called by the future.
    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<Reply> {
        let mut slot = self.lock();
        if let Some(reply) = slot.reply.take() {
            return Poll::Ready(reply);
        }
        slot.probed = None;
        slot.waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Ends the wait when the future is dropped. Returns any reply that it has not taken.
    pub(crate) fn abandon(&self) -> Option<Reply> {
        let mut slot = self.lock();
        slot.is_over = true;
        let reply = slot.reply.take();
        let engine_task = slot.engine_task.take();
        let _waker = slot.waker.take();
        drop(slot);
        engine_task.into_iter().for_each(Waker::wake);
        reply
    }

    /// Is ready once the wait is over. Otherwise has this task woken then.
    pub(crate) fn poll_over(&self, context: &Context<'_>) -> Poll<()> {
        let mut slot = self.lock();
        if slot.is_over {
            return Poll::Ready(());
        }
        slot.engine_task = Some(context.waker().clone());
        Poll::Pending
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.lock().is_over
    }

    /// Stores a reply and returns the future's waker, or gives `value` back if the wait is over.
    fn set<T>(&self, value: T, reply: fn(T) -> Reply) -> Result<Option<Waker>, T> {
        let mut slot = self.lock();
        if std::mem::replace(&mut slot.is_over, true) {
            return Err(value);
        }
        slot.reply = Some(reply(value));
        let waker = slot.waker.take();
        let engine_task = slot.engine_task.take();
        drop(slot);
        engine_task.into_iter().for_each(Waker::wake);
        Ok(waker)
    }

    /// Stores leases. The caller must wake the future, or retract the offer if it comes back.
    pub(crate) fn offer(&self, offer: Offer) -> Result<Option<Waker>, Offer> {
        self.set(offer, Reply::Offer)
    }

    /// Stores an error and wakes the future.
    pub(crate) fn fail(&self, error: Error) {
        self.set(error, Reply::Failed).into_iter().flatten().for_each(panics::wake);
    }

    /// Wakes the future to see whether it is still polled. If it has ignored that for `limit`, replies that it has
    /// stalled and returns `false`.
    pub(crate) fn probe(&self, now: BootTime, limit: Duration) -> bool {
        let mut slot = self.lock();
        let since = *slot.probed.get_or_insert(now);
        let waker = slot.waker.clone();
        drop(slot);
        let is_polled = now.since(since) < limit;
        let waker = if is_polled { waker } else { self.set(since, Reply::Stalled).ok().flatten() };
        // Wake outside the lock, because a waker may poll the future inline.
        waker.into_iter().for_each(panics::wake);
        is_polled
    }
}
