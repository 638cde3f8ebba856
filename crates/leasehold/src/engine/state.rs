//! The state that a lease shares with the engine: its expiry and its status.

mod deadline;
pub(crate) mod heartbeat;
mod mode;
pub(crate) mod status;
pub(crate) mod terms;

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, LockMode, LockName, Lost, LostReason, Tenure, Token, fault};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::deadlock::nesting::{Caller, Nesting, TaskId};
use crate::engine::options::AcquireOptions;
use crate::engine::state::deadline::Deadline;
use crate::engine::state::heartbeat::Heartbeat;
use crate::engine::state::mode::ModeState;
use crate::engine::state::status::{LeaseState, PendingNotification, Status, StatusCell};
use crate::engine::state::terms::Terms;
use crate::engine::wait_queue::WaitQueue;

/// The id of the next tenure.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// The shared state of one tenure of a lease. A client may hold a million, so it is kept small.
#[derive(Debug)]
pub(crate) struct LeaseInner {
    /// The tenure's unique id.
    pub(crate) id: u64,
    /// The id of the claim's first tenure.
    pub(crate) renewal_id: u64,
    /// The claim's slot in the watchdog's table.
    pub(super) slot: AtomicU32,
    pub(crate) name: LockName,
    pub(crate) terms: Arc<Terms>,
    /// The number of this tenure within its claim, from 1.
    pub(crate) count: u32,
    token: AtomicU64,
    pub(crate) since: BootTime,
    /// The expiry, in nanoseconds on the boot clock. Permanently 0 once the lease has ended.
    until: AtomicU64,
    /// Set once the acquire has returned the lease. Until then it is not renewed.
    received: AtomicBool,
    /// Set once a task listens for the loss of the lease.
    listened_to: AtomicBool,
    /// Set if the holder marked the lease as unused, so that releasing it skips the `at_least` cooldown.
    unused: AtomicBool,
    /// The fingerprint of the task that acquired the lease, or 0.
    task: AtomicU64,
    status_cell: StatusCell,
    extras: OnceLock<Box<Extras>>,
}

/// The state that most leases never need.
#[derive(Debug, Default)]
struct Extras {
    gathering: Mutex<Option<Gathering>>,
    /// The scope and runs that enclosed the acquire.
    nesting: OnceLock<Arc<Nesting>>,
    mode_state: OnceLock<ModeState>,
    deadline: Deadline,
}

/// The progress of an acquire of several locks, which this lease is part of.
#[derive(Debug, Clone)]
enum Gathering {
    /// The future that holds this lease still waits for other locks.
    Waiting(Arc<Heartbeat>),
    /// All locks have been held since this time.
    Complete(BootTime),
}

impl LeaseInner {
    /// Creates the first tenure of a claim in this client, from the number of the tenure and its token.
    pub(crate) fn first(
        name: LockName,
        terms: Arc<Terms>,
        tenure: (u32, Token),
        until: BootTime,
    ) -> Arc<Self> {
        let since = terms.clock.now();
        Arc::new(Self::new(name, terms, tenure, (since, until)))
    }

    /// Creates the next tenure of the same claim, with the same expiry, for a holder with these options.
    pub(crate) fn next(&self, options: &AcquireOptions, token: Token, since: BootTime) -> Arc<Self> {
        let (terms, tenure) = (self.terms.for_holder(options), (self.count + 1, token));
        let next = Self::new(self.name.clone(), terms, tenure, (since, self.until()));
        Arc::new(Self { renewal_id: self.renewal_id, slot: self.slot.load(Ordering::SeqCst).into(), ..next })
    }

    fn new(
        name: LockName,
        terms: Arc<Terms>,
        (count, token): (u32, Token),
        (since, until): (BootTime, BootTime),
    ) -> Self {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Self {
            id,
            renewal_id: id,
            slot: AtomicU32::new(u32::MAX),
            name,
            terms,
            count,
            token: AtomicU64::new(token.get()),
            since,
            until: AtomicU64::new(until.as_nanos()),
            received: AtomicBool::new(false),
            listened_to: AtomicBool::new(false),
            unused: AtomicBool::new(false),
            task: AtomicU64::new(0),
            status_cell: StatusCell::new(),
            extras: OnceLock::new(),
        }
    }

    fn extras(&self) -> &Extras {
        self.extras.get_or_init(Box::default)
    }

    /// Returns the local queue that the lease can be handed off to, if there is one.
    pub(crate) fn queue(&self) -> Option<Arc<WaitQueue>> {
        self.terms.queue.upgrade()
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.terms.clock
    }

    /// Returns the requested TTL.
    pub(crate) fn ttl(&self) -> Duration {
        self.terms.claim.ttl
    }

    pub(crate) fn tenure(&self) -> Tenure {
        Tenure { count: self.count, token: self.token(), note: self.terms.note.clone() }
    }

    /// Returns the current mode.
    pub(crate) fn mode(&self) -> LockMode {
        let converted = self.extras.get().and_then(|extras| extras.mode_state.get());
        converted.map_or(self.terms.claim.share, ModeState::mode)
    }

    /// Returns the state of the lease's conversions.
    pub(crate) fn mode_state(&self) -> &ModeState {
        self.extras().mode_state.get_or_init(|| ModeState::new(self.terms.claim.share))
    }

    /// Sets the mode and, for an upgrade, the new token.
    pub(crate) fn set_mode(&self, mode: LockMode, token: Option<Token>) {
        self.mode_state().set(mode);
        if let Some(token) = token.filter(|_| !fault!("upgrade_keeps_token")) {
            self.token.store(token.get(), Ordering::SeqCst);
        }
    }

    /// Returns the expiry, or time zero once the lease has ended.
    pub(crate) fn until(&self) -> BootTime {
        BootTime::from_nanos(self.until.load(Ordering::SeqCst))
    }

    /// Returns the expiry, or the deadline if that is earlier.
    pub(crate) fn valid_until(&self) -> BootTime {
        let until = self.until();
        self.deadline().map_or(until, |deadline| deadline.min(until))
    }

    pub(crate) fn remaining(&self) -> Duration {
        if self.is_forked() { Duration::ZERO } else { self.valid_until().since(self.clock().now()) }
    }

    /// Returns when the lease is to be released, if its holder has set that.
    pub(crate) fn deadline(&self) -> Option<BootTime> {
        self.extras.get()?.deadline.get()
    }

    pub(crate) fn is_past_deadline(&self) -> bool {
        self.extras.get().is_some_and(|extras| extras.deadline.has_passed(self.clock()))
    }

    /// Moves the deadline to `after` from now, or removes it. The caller must notify the watchdog.
    pub(crate) fn set_deadline(&self, after: Option<Duration>) -> Result<(), Lost> {
        self.check()?;
        let moved = self.extras().deadline.set(self.clock(), after);
        if moved { Ok(()) } else { Err(self.end(LostReason::HeldTooLong)) }
    }

    pub(crate) fn is_forked(&self) -> bool {
        !self.terms.process.is_this()
    }

    /// Returns the token if the lease is valid now. A failure is permanent, because the caller may have acted
    /// on it.
    pub(crate) fn check(&self) -> Result<Token, Lost> {
        if self.is_forked() {
            return Err(Lost::new(LostReason::Forked));
        }
        if self.is_past_deadline() && self.deadline() <= Some(self.until()) {
            return Err(self.end(LostReason::HeldTooLong));
        }
        if self.clock().now() >= self.until() {
            // If the lease already ended for another reason, that reason is kept.
            return Err(self.end(LostReason::Expired));
        }
        Ok(self.token())
    }

    /// Returns the current token. It increases on an upgrade.
    pub(crate) fn token(&self) -> Token {
        // Only valid tokens are stored, so the fallback is never used.
        Token::new(self.token.load(Ordering::SeqCst)).unwrap_or(const { Token::new(1).unwrap() })
    }

    /// Extends the lease unless it has ended or expired. A lost lease is never revived, even if the store
    /// kept it a little longer.
    pub(crate) fn extend(&self, until: BootTime) -> Extended {
        let now = self.clock().now().as_nanos();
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

    pub(crate) fn is_listened_to(&self) -> bool {
        self.listened_to.load(Ordering::SeqCst)
    }

    /// Records the caller that acquired the lease.
    pub(crate) fn set_caller(&self, caller: &Caller) {
        self.task.store(caller.task.fingerprint(), Ordering::SeqCst);
        if let Some(nesting) = &caller.nesting {
            // A lease is acquired only once.
            drop(self.extras().nesting.set(nesting.clone()));
        }
    }

    pub(crate) fn was_acquired_by(&self, task: TaskId) -> bool {
        self.task.load(Ordering::SeqCst) == task.fingerprint()
    }

    /// Returns the scope and runs that enclosed the acquire, if there were any.
    pub(crate) fn nesting(&self) -> Option<&Nesting> {
        self.extras.get()?.nesting.get().map(Arc::as_ref)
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
        self.set_gathering(Gathering::Waiting(heartbeat.clone()));
    }

    /// Unties the lease from that future once all locks are held, and starts its hold time.
    pub(crate) fn begin(&self) {
        self.set_gathering(Gathering::Complete(self.clock().now()));
    }

    fn set_gathering(&self, gathering: Gathering) {
        *self.extras().gathering.lock().unwrap_or_else(PoisonError::into_inner) = Some(gathering);
    }

    fn gathering(&self) -> Option<Gathering> {
        self.extras.get()?.gathering.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns when the lease reaches its maximum hold time, if it has one. Time spent waiting for the other locks of
    /// a set does not count.
    pub(crate) fn max_hold_end(&self) -> Option<BootTime> {
        let max_hold = self.terms.limits.max_hold?;
        match self.gathering() {
            None => Some(self.since.after(max_hold)),
            Some(Gathering::Waiting(_)) => None,
            Some(Gathering::Complete(since)) => Some(since.after(max_hold)),
        }
    }

    /// Returns whether the lease should be renewed: it was received, and any future that it is tied to was
    /// polled in the last `within`.
    pub(crate) fn should_renew(&self, within: Duration) -> bool {
        self.is_received()
            && match self.gathering() {
                Some(Gathering::Waiting(heartbeat)) => heartbeat.is_polled(within),
                Some(Gathering::Complete(_)) | None => true,
            }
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
