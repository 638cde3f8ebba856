//! An in-memory history recorder for one client, written by both its task and its engine thread.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold::{Clock, Event, Lease, LockMode, LockName, Observer, Token};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, QueuePolicy};
use leasehold_history::{DELIVERED_LOST, EventKind, Record};

/// The history recorder of a client that acquires one lock at a time.
#[derive(Debug)]
pub struct MemoryRecorder {
    clock: Clock,
    clock_rate: f64,
    process: u32,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    records: Vec<Record>,
    claim: u64,
    /// The token and deadline of the lease that the client believes it holds.
    held: Option<(Token, BootTime)>,
    endangered: u64,
}

impl Inner {
    fn write(&mut self, at: BootTime, process: u32, what: EventKind) {
        let claim = self.claim;
        self.records.push(Record { at, process, claim, what });
    }
}

impl MemoryRecorder {
    /// Creates a recorder for `process` that uses the system clock.
    #[must_use]
    pub fn new(process: u32) -> Self {
        Self::with_clock(Clock::system(), 1.0, process)
    }

    /// Creates a recorder that uses a clock shared by all recorders. The client's own clock runs `clock_rate` times
    /// as fast.
    #[must_use]
    pub fn with_clock(clock: Clock, clock_rate: f64, process: u32) -> Self {
        Self { clock, clock_rate, process, inner: Mutex::default() }
    }

    /// Converts a lease's remaining time on the client's clock to a deadline on the shared clock.
    fn until(&self, now: BootTime, remaining: Duration) -> BootTime {
        now.after(remaining.div_f64(self.clock_rate))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().ignore_poison()
    }

    /// Records the start of an acquire.
    pub fn record_acquire(&self, name: &LockName) {
        let mut inner = self.lock();
        inner.claim += 1;
        let name = name.clone();
        let lock_mode = LockMode::EXCLUSIVE;
        inner.write(
            self.clock.now(),
            self.process,
            EventKind::Asked { name, attempt: 1, queue_policy: QueuePolicy::Any, lock_mode },
        );
    }

    /// Records that the acquire was abandoned.
    pub fn record_abandon(&self) {
        self.lock().write(self.clock.now(), self.process, EventKind::GaveUp);
    }

    /// Records a grant.
    pub fn record_grant(&self, lease: &Lease) {
        self.granted(lease, false);
    }

    /// Records a grant, and whether it was lost before its delivery.
    pub(crate) fn granted(&self, lease: &Lease, was_lost: bool) {
        let mut inner = self.lock();
        let at = self.clock.now();
        let token = lease.token();
        let valid_until = if was_lost { DELIVERED_LOST } else { self.until(at, lease.remaining()) };
        inner.held = Some((token, valid_until));
        inner.write(at, self.process, EventKind::Granted { token, valid_until });
    }

    /// Records the loss of the lease, unless it is already recorded.
    pub fn record_loss(&self) {
        let mut inner = self.lock();
        if inner.held.take().is_some() {
            inner.write(self.clock.now(), self.process, EventKind::Lost);
        }
    }

    /// Records the start of a release. Returns `false`, and records nothing, if the lease is already known to
    /// be lost.
    pub fn record_release(&self) -> bool {
        let mut inner = self.lock();
        let held = inner.held.take().is_some();
        if held {
            inner.write(self.clock.now(), self.process, EventKind::ReleaseCalled);
        }
        held
    }

    /// Records that the store acknowledged the release.
    pub fn record_release_ack(&self) {
        self.lock().write(self.clock.now(), self.process, EventKind::Released);
    }

    /// Returns the time from `moment` to the first grant after it.
    #[must_use]
    pub fn granted_after(&self, moment: BootTime) -> Option<Duration> {
        let inner = self.lock();
        let later = inner.records.iter().rev().take_while(|record| record.at >= moment);
        let mut grants: Vec<BootTime> = Vec::new();
        for record in later {
            if matches!(record.what, EventKind::Granted { .. }) {
                grants.push(record.at);
            }
        }
        grants.last().map(|at| at.since(moment))
    }

    /// Returns how often a lease was reported as endangered.
    #[must_use]
    pub fn endangered(&self) -> u64 {
        self.lock().endangered
    }

    /// Takes all records.
    #[must_use]
    pub fn take(&self) -> Vec<Record> {
        std::mem::take(&mut self.lock().records)
    }
}

impl Observer for MemoryRecorder {
    fn on(&self, event: &Event) {
        let mut inner = self.lock();
        let now = self.clock.now();
        let Some((held, until)) = inner.held else { return };
        match event {
            // Ignore renewals of a lease that is already being released.
            Event::Renewed { token, left, remaining, .. } if *token == held => {
                let valid_until = self.until(now, *remaining);
                inner.held = Some((held, valid_until));
                // If any time was left, the renewal was timely, however late this thread reports it.
                let at = if left.is_zero() { now } else { now.min(until) };
                inner.write(at, self.process, EventKind::Renewed { valid_until });
            }
            Event::Lost { token, .. } if *token == held => {
                inner.held = None;
                inner.write(now, self.process, EventKind::Lost);
            }
            Event::Endangered { .. } => inner.endangered += 1,
            _ => {}
        }
    }
}
