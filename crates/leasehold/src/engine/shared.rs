//! The state that a client's engine shares with the threads of its callers.

pub(crate) mod breaker;
pub(crate) mod claims;
pub(crate) mod dispatch;
pub(crate) mod expiry;
pub(crate) mod handoff;
pub(crate) mod idle;
pub(crate) mod inbox;
pub(crate) mod marker_check;
pub(crate) mod nesting;
pub(crate) mod paths;
mod queue;
pub(crate) mod queues;
pub(crate) mod sweeps;
pub(crate) mod waiter;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use leasehold_core::{BootTime, Clock, Error, LockName, Op, Owner};

use self::breaker::Breaker;
use self::claims::ClaimFactory;
use self::dispatch::Dispatcher;
use self::expiry::ExpiryTimer;
use self::idle::IdleCounter;
use self::inbox::Inbox;
use self::paths::{Path, PathCounters};
pub(crate) use self::queue::Status;
use self::queues::LocalQueues;
use self::sweeps::Sweeps;
use self::waiter::Offer;
use crate::config::Enclosing;
use crate::engine::panics;
use crate::engine::state::LeaseInner;
use crate::engine::state::status::{LeaseState, PendingNotification};
use crate::telemetry::event::Event;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) clock: Clock,
    pub(crate) owner: Arc<Owner>,
    pub(crate) namespace: Arc<str>,
    pub(crate) timeout: Duration,
    /// Whether the user has chosen the timeout. It then ends a wait during an outage too.
    pub(crate) is_timeout_explicit: bool,
    /// Whether a mistake in the program is an error.
    pub(crate) is_strict: bool,
    /// Whether the client's leases outlive its process.
    pub(crate) is_detached: bool,
    pub(crate) enclosing: Enclosing,
    pub(crate) events: Dispatcher,
    pub(crate) claims: ClaimFactory,
    pub(crate) inbox: Inbox,
    pub(crate) queues: Arc<LocalQueues>,
    pub(crate) expiry: Arc<ExpiryTimer>,
    pub(crate) paths: PathCounters,
    pub(crate) sweeps: Sweeps,
    /// When the last marker that had to wait for its turn was sent, in nanoseconds on the boot clock.
    pub(crate) backlog_moved_at: AtomicU64,
    /// Until when the store is taken to evict no markers, in the same unit.
    pub(crate) keeps_markers_until: AtomicU64,
    pub(crate) breaker: Option<Breaker>,
    /// Whether the engine runs as a task on the current thread instead of on a thread of its own.
    pub(crate) on_local_set: bool,
    /// Notified when the thread goes idle, which a simulation waits for.
    pub(crate) idle: Option<IdleCounter>,
}

impl Shared {
    /// Reports a request to the observers, the circuit breaker and the count toward the next sweep.
    pub(crate) fn report_request(
        &self,
        op: Op,
        name: Option<&LockName>,
        sent: BootTime,
        error: Option<&Error>,
    ) {
        if error.is_none() && matches!(op, Op::Claim | Op::Release) {
            self.sweeps.count_write();
        }
        // A read proves too little: a server without a quorum or a primary may answer it.
        if let (Some(breaker), None, Op::Claim | Op::Renew | Op::Release) = (&self.breaker, error, op) {
            breaker.close();
        }
        if self.events.is_observed() {
            let took = self.clock.now().since(sent);
            self.events.emit(&Event::Request { op, name: name.cloned(), took, error: error.cloned() });
        }
    }

    /// Passes a lease to the next local waiter without contacting the store, and returns the new tenure. On `None`,
    /// the lease is unchanged. The caller must release a tenure that it gets as an error: its waiter has just left.
    pub(crate) fn hand_off(&self, from: &LeaseInner) -> Option<Result<Arc<LeaseInner>, Arc<LeaseInner>>> {
        if !from.has_spare_tokens() || from.state() != LeaseState::Held {
            return None;
        }
        let now = self.clock.now();
        let (waiter, next, notification) = self.queues.hand_off(from, now)?;
        notification.into_iter().for_each(PendingNotification::send);
        if from.is_received() {
            let name = from.name.clone();
            let token = from.token();
            let held = now.since(from.since);
            self.events.emit_on_caller(&Event::Released { name, token, held, handed_on: true });
        }
        match waiter.reply.offer(Offer::new([next.clone()], Path::HandedOff)) {
            Ok(waker) => waker.into_iter().for_each(panics::wake),
            Err(offer) => return Some(offer.retract().next().map_or(Ok(next), Err)),
        }
        Some(Ok(next))
    }
}
