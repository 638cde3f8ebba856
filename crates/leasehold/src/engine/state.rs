//! The state that a lease shares with the engine: its expiry and its status.

pub(crate) mod heartbeat;
mod mode;
pub(crate) mod status;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, Clock, LockName, Lost, LostReason, Owner, Process, Token, fault};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::deadlock::nesting::Caller;
use crate::engine::state::heartbeat::Heartbeat;
use crate::engine::state::mode::ModeState;
use crate::engine::state::status::{LeaseState, PendingNotification, Status, StatusCell};
use crate::engine::wait_queue::WaitQueue;

/// The id of the next tenure.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// The shared state of one tenure of a lease.
#[derive(Debug)]
pub(crate) struct LeaseInner {
    /// The tenure's unique id.
    pub(crate) id: u64,
    /// The watchdog's id for the claim, which is the id of its first tenure.
    pub(crate) renewal_id: u64,
    pub(crate) name: LockName,
    /// The current mode and token.
    pub(crate) mode_state: ModeState,
    pub(crate) ttl: Duration,
    owner: Arc<Owner>,
    owner_id: OnceLock<String>,
    pub(crate) since: BootTime,
    pub(crate) clock: Clock,
    /// The process that was granted the lease. A forked child does not inherit it.
    process: Process,
    /// The expiry, in nanoseconds on the boot clock. Permanently 0 once the lease has ended.
    until: AtomicU64,
    /// Set once the acquire has returned the lease. Until then it is not renewed.
    received: AtomicBool,
    /// Set once a task listens for the loss of the lease.
    listened_to: AtomicBool,
    /// The liveness of the future that holds this lease while it waits for other locks, if there is one.
    heartbeat: Mutex<Option<Arc<Heartbeat>>>,
    /// When the holder could start work. Time spent waiting for the other locks of a set does not count.
    begun: AtomicU64,
    /// Set if the holder marked the lease as unused, so that releasing it skips the `at_least` cooldown.
    unused: AtomicBool,
    /// The caller, if the lease came from an acquire.
    caller: OnceLock<Caller>,
    status_cell: StatusCell,
    /// The local queue that the lease can be handed off to.
    queue: Weak<WaitQueue>,
}

impl LeaseInner {
    /// Creates the first tenure of a claim.
    pub(crate) fn first(
        claim: &Claim,
        token: Token,
        (since, until): (BootTime, BootTime),
        clock: &Clock,
        queue: Weak<WaitQueue>,
    ) -> Self {
        let Claim { name, ttl, owner, share: mode, .. } = claim;
        let owned = (name.clone(), owner.clone(), clock.clone());
        Self::new(None, owned, *ttl, Process::this(), ModeState::new(*mode, token), (since, until), queue)
    }

    /// Creates the next tenure of the same claim, with the same expiry.
    pub(crate) fn next(&self, token: Token, since: BootTime) -> Self {
        let owned = (self.name.clone(), self.owner.clone(), self.clock.clone());
        let mode_state = ModeState::new(self.mode_state.mode(), token);
        let queue = self.queue.clone();
        Self::new(
            Some(self.renewal_id),
            owned,
            self.ttl,
            self.process,
            mode_state,
            (since, self.until()),
            queue,
        )
    }

    fn new(
        renewal_id: Option<u64>,
        (name, owner, clock): (LockName, Arc<Owner>, Clock),
        ttl: Duration,
        process: Process,
        mode_state: ModeState,
        (since, until): (BootTime, BootTime),
        queue: Weak<WaitQueue>,
    ) -> Self {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Self {
            id,
            renewal_id: renewal_id.unwrap_or(id),
            name,
            mode_state,
            ttl,
            owner,
            owner_id: OnceLock::new(),
            since,
            clock,
            process,
            until: AtomicU64::new(until.as_nanos()),
            received: AtomicBool::new(false),
            listened_to: AtomicBool::new(false),
            heartbeat: Mutex::default(),
            begun: AtomicU64::new(since.as_nanos()),
            unused: AtomicBool::new(false),
            caller: OnceLock::new(),
            status_cell: StatusCell::new(),
            queue,
        }
    }

    /// Returns the local queue that the lease can be handed off to, if there is one.
    pub(crate) fn queue(&self) -> Option<Arc<WaitQueue>> {
        self.queue.upgrade()
    }

    /// Returns the owner's public id, `host/pid/tag`.
    pub(crate) fn owner_id(&self) -> &str {
        self.owner_id.get_or_init(|| self.owner.id())
    }

    /// Returns the expiry, or time zero once the lease has ended.
    pub(crate) fn until(&self) -> BootTime {
        BootTime::from_nanos(self.until.load(Ordering::SeqCst))
    }

    pub(crate) fn remaining(&self) -> Duration {
        if self.is_forked() { Duration::ZERO } else { self.until().since(self.clock.now()) }
    }

    pub(crate) fn is_forked(&self) -> bool {
        !self.process.is_this()
    }

    /// Returns the token if the lease is valid now. A failure is permanent, because the caller may have acted
    /// on it.
    pub(crate) fn check(&self) -> Result<Token, Lost> {
        if self.is_forked() {
            return Err(Lost::new(LostReason::Forked));
        }
        if self.clock.now() >= self.until() {
            // If the lease already ended for another reason, that reason is kept.
            return Err(self.end(LostReason::Expired));
        }
        Ok(self.token())
    }

    /// Returns the current token. It increases on an upgrade.
    pub(crate) fn token(&self) -> Token {
        self.mode_state.token()
    }

    /// Extends the lease unless it has ended or expired. A lost lease is never revived, even if the store
    /// kept it a little longer.
    pub(crate) fn extend(&self, until: BootTime) -> Extended {
        let now = self.clock.now().as_nanos();
        let extended = self.until.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |end| {
            let alive = end != 0 && now < end;
            (alive || fault!("lost_comes_back")).then(|| end.max(until.as_nanos()))
        });
        let notification = extended.ok().and_then(|_| {
            self.status_cell.write(|status| {
                let effective = status.reason.is_none() || fault!("lost_comes_back");
                if effective {
                    (status.state, status.reason) = (LeaseState::Held, None);
                }
                effective
            })
        });
        Extended { valid: extended.is_ok(), notification }
    }

    /// Marks the lease as endangered and notifies its listeners. Returns `false` if it was already endangered
    /// or lost.
    pub(crate) fn endanger(&self) -> bool {
        let warned = self.status_cell.write(|status| {
            let warn = status.state == LeaseState::Held;
            if warn {
                status.state = LeaseState::Endangered;
            }
            warn
        });
        let changed = warned.is_some();
        warned.into_iter().for_each(PendingNotification::send);
        changed
    }

    /// Ends the lease and notifies its listeners. Returns this reason, or the earlier one if it had already
    /// ended.
    pub(crate) fn end(&self, reason: LostReason) -> Lost {
        let (lost, notification) = self.end_deferred(reason);
        notification.into_iter().for_each(PendingNotification::send);
        lost
    }

    /// Like `end`, but returns the notification, for a caller that must release its locks before sending it.
    pub(crate) fn end_deferred(&self, reason: LostReason) -> (Lost, Option<PendingNotification>) {
        let mut effective = reason;
        let notification = self.status_cell.write(|status| {
            // Set under the status lock, so that a reader that sees the end blocks until the reason is set.
            self.until.store(0, Ordering::SeqCst);
            match status.reason {
                Some(earlier) => {
                    effective = earlier;
                    false
                }
                None => {
                    (status.state, status.reason) = (LeaseState::Lost, Some(reason));
                    true
                }
            }
        });
        (Lost::new(effective), notification)
    }

    /// Returns why the lease ended, if it has.
    pub(crate) fn reason(&self) -> Option<LostReason> {
        self.with_status_cell(|status_cell| status_cell.read().reason)
    }

    pub(crate) fn state(&self) -> LeaseState {
        match self.check() {
            Ok(_) => self.status_cell.read().state,
            Err(_) => LeaseState::Lost,
        }
    }

    pub(crate) fn status(&self) -> watch::Receiver<Status> {
        self.with_status_cell(StatusCell::listen)
    }

    pub(crate) fn cancelled(&self) -> CancellationToken {
        self.with_status_cell(StatusCell::cancelled)
    }

    /// Reads the status. A forked child must not use its copy, which is never updated and may be locked
    /// forever.
    fn with_status_cell<T>(&self, read: impl FnOnce(&StatusCell) -> T) -> T {
        if self.is_forked() { read(&StatusCell::lost(LostReason::Forked)) } else { read(&self.status_cell) }
    }

    /// Records that a task listens for the loss of the lease, and returns whether it is the first.
    pub(crate) fn first_listener(&self) -> bool {
        !self.listened_to.swap(true, Ordering::SeqCst)
    }

    /// Records the caller that acquired the lease.
    pub(crate) fn set_caller(&self, caller: Caller) {
        // A lease is acquired only once.
        drop(self.caller.set(caller));
    }

    /// Returns the caller, if the lease came from an acquire.
    pub(crate) fn caller(&self) -> Option<&Caller> {
        self.caller.get()
    }

    pub(crate) fn mark_received(&self) {
        self.received.store(true, Ordering::SeqCst);
    }

    pub(crate) fn mark_unused(&self) {
        self.unused.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_unused(&self) -> bool {
        self.unused.load(Ordering::SeqCst)
    }

    pub(crate) fn is_received(&self) -> bool {
        self.received.load(Ordering::SeqCst)
    }

    /// Ties the lease to a future that is still waiting for other locks. It is renewed only while that future
    /// is polled.
    pub(crate) fn tie_to(&self, heartbeat: &Arc<Heartbeat>) {
        self.begun.store(u64::MAX, Ordering::SeqCst);
        *self.heartbeat.lock().unwrap_or_else(PoisonError::into_inner) = Some(heartbeat.clone());
    }

    /// Unties the lease from that future once all locks are held, and starts its hold time.
    pub(crate) fn begin(&self) {
        self.begun.store(self.clock.now().as_nanos(), Ordering::SeqCst);
        *self.heartbeat.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the start of the hold time, or `None` while other locks are still being acquired.
    pub(crate) fn begun(&self) -> Option<BootTime> {
        Some(self.begun.load(Ordering::SeqCst)).filter(|begun| *begun != u64::MAX).map(BootTime::from_nanos)
    }

    /// Returns whether the lease should be renewed: it was received, and any future that it is tied to was
    /// polled in the last `within`.
    pub(crate) fn should_renew(&self, within: Duration) -> bool {
        let heartbeat = self.heartbeat.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.is_received() && heartbeat.is_none_or(|heartbeat| heartbeat.is_polled(within))
    }
}

/// The result of extending a lease.
#[must_use = "listeners are not notified until this is sent"]
pub(crate) struct Extended {
    /// Whether the lease is still valid, and so was extended.
    pub(crate) valid: bool,
    notification: Option<PendingNotification>,
}

impl Extended {
    pub(crate) fn send(self) {
        self.notification.into_iter().for_each(PendingNotification::send);
    }
}
