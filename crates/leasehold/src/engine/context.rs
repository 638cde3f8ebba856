//! The state of a client that lives on the engine's thread.

pub(crate) mod admission;
pub(crate) mod cleanup;
mod latency;
pub(crate) mod outbox;
mod sleeps;
pub(super) mod stops;
pub(crate) mod wake_batch;
pub(crate) mod watchdog;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::FutureExt as _;
use leasehold_core::{BootTime, Clock, Lost, LostReason, Store, StoreError};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use self::admission::Admission;
use self::cleanup::{CleanupTracker, PendingRelease};
use self::latency::Latency;
use self::outbox::Outbox;
use self::sleeps::Sleeps;
use self::stops::Stops;
use self::wake_batch::WakeBatch;
use self::watchdog::{Key, Watchdog};
use crate::engine::claim::policy::Timing;
use crate::engine::shared::Shared;
use crate::engine::shared::waiter::{Admitted, Waiter};
use crate::engine::state::LeaseInner;
use crate::engine::{errors, panics};
use crate::telemetry::event::Event;

/// The most claims in flight. Renewals and releases have no limit, so they overtake the claims that wait here.
const MAX_CLAIMS_IN_FLIGHT: usize = 1024;
/// The most losses whose cause is looked up at once. A store that has lost its data ends all leases together.
const MAX_LOSS_LOOKUPS: usize = 64;

#[derive(Debug)]
pub(crate) struct Engine {
    pub(crate) store: Arc<dyn Store>,
    /// The store's name for errors.
    pub(crate) store_name: String,
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared>,
    pub(super) first_attempts: Outbox<Admitted>,
    pub(super) settled_releases: Outbox<PendingRelease>,
    pub(super) claim_permits: Semaphore,
    pub(super) ledger_requests: Admission,
    pub(super) loss_lookups: Semaphore,
    /// The waiters whose claims wait in the store, by sequence number.
    pub(super) blocked: RefCell<BTreeMap<u64, Arc<Waiter>>>,
    pub(crate) watchdog: Watchdog,
    pub(super) sleeps: Sleeps,
    pub(super) cleanup: CleanupTracker,
    pub(super) wakeups: Rc<WakeBatch>,
    /// Cancelled when the client starts closing, so that tasks stop waiting for the store.
    pub(crate) closing: CancellationToken,
    /// Cancelled when the client or the process is about to end, and its releases are done.
    pub(super) ending: CancellationToken,
    /// Locked for as long as the client may sweep.
    pub(super) sweeping: Mutex<()>,
    pub(super) latency: Latency,
    /// The latest unrecognized error, and when it arrived.
    pub(super) last_unrecognized: RefCell<Option<(BootTime, StoreError)>>,
    pub(super) stops: Stops,
}

impl Engine {
    pub(super) fn new(shared: Arc<Shared>, store: Arc<dyn Store>) -> Self {
        Self {
            store_name: store.to_string(),
            store,
            clock: shared.clock.clone(),
            first_attempts: Outbox::new(),
            settled_releases: Outbox::new(),
            claim_permits: Semaphore::new(MAX_CLAIMS_IN_FLIGHT),
            ledger_requests: Admission::new(shared.timeout),
            loss_lookups: Semaphore::new(MAX_LOSS_LOOKUPS),
            blocked: RefCell::default(),
            watchdog: Watchdog::new(shared.clock.clone(), shared.queues.clone()),
            sleeps: Sleeps::new(shared.clock.clone()),
            cleanup: CleanupTracker::default(),
            wakeups: WakeBatch::new(),
            closing: CancellationToken::new(),
            ending: CancellationToken::new(),
            sweeping: Mutex::new(()),
            latency: Latency::new(shared.timeout),
            last_unrecognized: RefCell::default(),
            stops: Stops::new(shared.clock.clone()),
            shared,
        }
    }

    pub(super) fn timing(&self) -> Timing {
        Timing {
            timeout: self.shared.timeout,
            attempt: self.latency.first_attempt(),
            shortest: self.latency.lookup(),
            extra: self.store.extra_time(),
            last_response: self.latency.last_response(),
            resumed_at: self.stops.resumed_at(),
        }
    }

    /// Sleeps until the boot clock reaches `until`, even if the machine is suspended meanwhile.
    pub(crate) fn sleep_until(&self, until: BootTime) -> impl Future<Output = ()> {
        self.sleeps.until(until, &self.watchdog.changed)
    }

    pub(super) fn emit(&self, event: &Event) {
        self.shared.events.emit(event);
    }

    /// Emits an event about a lease, unless no caller has received it.
    pub(super) fn emit_for(&self, lease: &LeaseInner, event: &Event) {
        if lease.is_received() {
            self.emit(event);
        }
    }

    pub(super) fn emit_endangered(&self, lease: &LeaseInner) {
        let name = lease.name.clone();
        let token = lease.token();
        let remaining = lease.remaining();
        self.emit_for(lease, &Event::Endangered { name, token, remaining });
    }

    /// Spawns an essential task. If it panics, the client [stops](Self::stop).
    pub(crate) fn spawn(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
        let engine = Rc::downgrade(self);
        tokio::task::spawn_local(AssertUnwindSafe(task).catch_unwind().map(move |outcome| {
            if let (Err(_), Some(engine)) = (outcome, engine.upgrade()) {
                engine.stop();
            }
        }))
    }

    /// Like [`spawn`](Self::spawn), for a task that closing waits for.
    pub(crate) fn spawn_tracked(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        let tracked = self.cleanup.track();
        self.spawn(task.map(|()| drop(tracked)));
    }

    /// Like [`spawn_tracked`](Self::spawn_tracked), for a task that process exit waits for too.
    pub(crate) fn spawn_until_exit(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        let tracked = self.cleanup.track_until_exit();
        self.spawn(task.map(|()| drop(tracked)));
    }

    /// Like [`spawn_until_exit`](Self::spawn_until_exit), for a task that sends commands to this engine.
    pub(crate) fn spawn_with_commands(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        let tracked = self.cleanup.track_with_commands();
        self.spawn(task.map(|()| drop(tracked)));
    }

    /// Ends a lease for this reason, and notifies its holder, the observers and its local queue.
    pub(super) fn lose(&self, key: Key, reason: LostReason) {
        let Some((lease, occupied)) = self.watchdog.mark_lost(key) else { return };
        let Lost { reason, .. } = lease.end(reason);
        // Reply only after `end`, so that a caller that gets this error cannot still find the lease valid.
        self.watchdog.reply_to_ensure(key, &Err(Lost::new(reason).into()));
        self.emit_for(&lease, &Event::Lost { name: lease.name.clone(), token: lease.token(), reason });
        if occupied {
            self.shared.queues.vacate(&lease.name);
        }
    }

    /// Does that for every lease.
    pub(crate) fn lose_all(&self, reason: LostReason) {
        for lease in self.watchdog.unfinished() {
            self.lose(Key::of(&lease), reason);
        }
    }

    /// Moves the leases of the inbox to the watchdog.
    pub(crate) fn empty_inbox(&self) {
        self.shared.inbox.take().into_iter().for_each(|(lease, renewal)| self.watchdog.add(lease, renewal));
    }

    /// Ends every wait with this error, and refuses new ones.
    pub(super) fn refuse_waiters(&self, error: leasehold_core::Error) {
        self.shared.queues.close(error);
        self.closing.cancel();
        self.shared.inbox.close();
        self.empty_inbox();
    }

    /// Ends every lease and every wait after a panic. Releases are still sent.
    pub(super) fn stop(&self) {
        let error = errors::stopped(&self.store_name);
        panics::contain(|| tracing::error!(%error, "all leases of this client are lost"));
        self.refuse_waiters(error);
        self.lose_all(LostReason::Expired);
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.refuse_waiters(errors::client_closed());
        // No task is left to renew these leases or to report their expiry.
        for lease in self.watchdog.unfinished() {
            lease.end(LostReason::Expired);
        }
        self.shared.expiry.stop();
        self.shared.events.stop();
    }
}
