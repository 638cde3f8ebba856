//! Lease renewal: the watchdog's table of a client's leases. [`task`] contains the task that renews them.

mod data_loss;
mod task;
mod timer;
mod transfer;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, Clock, Cohort, Error, Grant, LockMode, Result, Tenure, Token, fault};
use tokio::sync::{Notify, oneshot};

use crate::engine::Engine;
use crate::engine::options::{self, AcquireOptions, Limits};
use crate::engine::panics;
use crate::engine::state::{Extended, LeaseInner};
use crate::engine::wait_queue::{Handoff, WaitQueue};

pub(crate) use data_loss::watch_data_loss;
pub(crate) use task::{lose, run};
pub(crate) use transfer::{adopt, begin_transfer};

/// Renewals due within this window are batched into one wake-up and one round trip.
const BATCH_WINDOW: Duration = Duration::from_millis(10);
/// The number of leases to scan before yielding to other tasks.
const SCAN_CHUNK: usize = 1024;

/// The renewal state of a lease: its claim, its grant and its current tenure.
#[derive(Debug, Clone)]
pub(crate) struct RenewalState {
    pub(crate) claim: Arc<Claim>,
    pub(crate) limits: Limits,
    /// The first token of the reserved range.
    pub(crate) first: Token,
    /// The number of tokens in the range.
    pub(crate) reserved: u32,
    pub(crate) tenure: Tenure,
    /// When the granted claim was sent.
    pub(crate) since: BootTime,
    /// The TTL of the last grant or renewal.
    pub(crate) granted: Duration,
    /// When the last successful request was sent.
    pub(crate) sent: BootTime,
    pub(crate) until: BootTime,
    /// The number of successful renewals.
    pub(crate) renewals: u32,
    /// The number of consecutive failed renewals.
    pub(crate) failures: u32,
    /// The local wait queue behind this lease.
    pub(crate) queue: Option<Arc<WaitQueue>>,
    /// Whether the lease is being handed over, so that another owner may take it at any time.
    pub(crate) transferring: bool,
}

impl RenewalState {
    /// Creates the state for a claim that was sent at `sent`, with no local wait queue.
    pub(crate) fn begun(claim: Arc<Claim>, limits: Limits, grant: Grant, sent: BootTime) -> Self {
        let Grant { token, tokens, ttl } = grant;
        Self {
            first: token,
            reserved: tokens,
            tenure: Tenure { count: 1, token, note: claim.note.clone() },
            claim,
            limits,
            since: sent,
            granted: ttl,
            sent,
            until: options::valid_until(sent, ttl),
            renewals: 0,
            failures: 0,
            queue: None,
            transferring: false,
        }
    }

    /// Creates the `LeaseInner` for the current tenure.
    pub(crate) fn create_lease(&self, engine: &Engine) -> Arc<LeaseInner> {
        let Self { claim, tenure, until, queue, .. } = self;
        let queue = queue.as_ref().map_or_else(Weak::new, Arc::downgrade);
        Arc::new(LeaseInner::first(claim, tenure.token, (engine.clock.now(), *until), &engine.clock, queue))
    }

    /// Returns the local queue if handoffs are possible, which takes more than one token.
    fn handoff_queue(&self) -> Option<&Arc<WaitQueue>> {
        self.queue.as_ref().filter(|_| self.reserved > 1)
    }

    /// Creates the handoff state that the tasks of the local queue share.
    fn handoff(&self, lease: &Arc<LeaseInner>, options: &Arc<AcquireOptions>) -> Handoff {
        let Self { first, reserved, tenure, since, granted, failures, .. } = self;
        Handoff {
            lease: lease.clone(),
            tenure: tenure.clone(),
            options: options.clone(),
            cohort: Cohort { first: *first, run: *reserved, since: *since, tenures: tenure.count },
            granted: *granted,
            failing: *failures > 0,
            handed: None,
        }
    }
}

/// A lease in the watchdog's table.
#[derive(Debug)]
struct Entry {
    lease: Arc<LeaseInner>,
    renewal: RenewalState,
    /// When the next renewal is due.
    renew_at: BootTime,
    /// When to check the lease next.
    check_at: Option<BootTime>,
    /// Whether the lease is lost but its holder has not released it yet.
    lost: bool,
    in_flight: bool,
    /// Whether data loss was suspected after the last renewal was sent, so that its response may be stale.
    loss_suspected: bool,
    /// The callers waiting for the result of the next renewal.
    ensuring: Vec<oneshot::Sender<Result<()>>>,
}

/// Replies to a caller that requested a renewal and may have stopped waiting.
fn send_reply(reply: oneshot::Sender<Result<()>>, result: Result<()>) {
    panics::contain(|| drop(reply.send(result)));
}

/// The table of a client's leases.
#[derive(Debug)]
pub(crate) struct Watchdog {
    clock: Clock,
    inner: RefCell<Inner>,
    /// When the watchdog's timer fires next.
    alarm: Cell<Option<BootTime>>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// Entries are boxed because B-tree nodes are about half empty.
    entries: BTreeMap<u64, Box<Entry>>,
    schedule: Schedule,
}

/// The schedule of lease checks, ordered by time.
#[derive(Debug, Default)]
struct Schedule(BTreeSet<(BootTime, u64)>);

impl Schedule {
    fn plan(&mut self, id: u64, entry: &mut Entry, at: Option<BootTime>) {
        if let Some(old) = entry.check_at {
            self.0.remove(&(old, id));
        }
        entry.check_at = at;
        if let Some(at) = at {
            self.0.insert((at, id));
        }
    }
}

impl Entry {
    /// Updates the entry to the current holder. Local handoffs happen without notifying the watchdog.
    fn catch_up(&mut self) {
        let Self { lease, renewal, .. } = self;
        let other = |handoff: &mut Handoff| {
            (handoff.lease.id != lease.id)
                .then(|| (handoff.lease.clone(), handoff.tenure.clone(), handoff.options.limits()))
        };
        if let Some(now) =
            renewal.handoff_queue().and_then(|queue| queue.with_handoff(lease.renewal_id, other)?)
        {
            (*lease, renewal.tenure, renewal.limits) = now;
        }
    }

    /// Stops local handoffs, so that the entry's holder is final. Returns the local queue.
    fn stop_handoffs(&mut self) -> Option<Arc<WaitQueue>> {
        let queue = self.renewal.queue.take()?;
        if let Some(handoff) = queue.disable_handoffs(self.lease.renewal_id) {
            let limits = handoff.options.limits();
            (self.lease, self.renewal.tenure, self.renewal.limits) = (handoff.lease, handoff.tenure, limits);
        }
        Some(queue)
    }

    /// Extends the current holder's lease.
    fn extend(&mut self, until: BootTime, granted: Duration) -> Extended {
        let Self { lease, renewal, .. } = self;
        let extended = renewal.handoff_queue().and_then(|queue| {
            queue.with_handoff(lease.renewal_id, |handoff| {
                (handoff.granted, handoff.failing) = (granted, false);
                handoff.lease.extend(until)
            })
        });
        extended.unwrap_or_else(|| lease.extend(until))
    }
}

impl Inner {
    /// Returns a lease's entry, updated to the current holder.
    fn entry(&mut self, renewal_id: u64) -> Option<&mut Entry> {
        Some(self.entry_and_schedule(renewal_id)?.0)
    }

    /// Like `entry`, but also returns the schedule.
    fn entry_and_schedule(&mut self, renewal_id: u64) -> Option<(&mut Entry, &mut Schedule)> {
        let entry = self.entries.get_mut(&renewal_id)?;
        entry.catch_up();
        Some((entry, &mut self.schedule))
    }

    /// Returns the entry only if `lease` is still its current tenure, that is, has not been handed off.
    fn entry_of(&mut self, lease: &LeaseInner) -> Option<&mut Entry> {
        self.entry(lease.renewal_id).filter(|entry| entry.lease.id == lease.id)
    }

    fn schedule(&mut self, id: u64, at: Option<BootTime>) {
        if let Some(entry) = self.entries.get_mut(&id) {
            self.schedule.plan(id, entry, at);
        }
    }
}

impl Watchdog {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, inner: RefCell::default(), alarm: Cell::default(), changed: Notify::new() }
    }

    /// Registers a lease, and enables local handoffs if it has spare tokens.
    pub(crate) fn add_for(
        &self,
        lease: Arc<LeaseInner>,
        renewal: RenewalState,
        options: &Arc<AcquireOptions>,
    ) {
        if let Some(queue) = renewal.handoff_queue() {
            queue.enable_handoffs(renewal.handoff(&lease, options));
        }
        self.add(lease, renewal);
    }

    /// Registers a lease for renewal.
    pub(crate) fn add(&self, lease: Arc<LeaseInner>, renewal: RenewalState) {
        let id = lease.renewal_id;
        let renew_at = renewal.sent.after(options::renew_after(renewal.granted)).max(self.clock.now());
        let check_at = task::max_hold_end(&lease, &renewal).map_or(renew_at, |end| renew_at.min(end));
        let mut entry = Box::new(Entry {
            lease,
            renewal,
            renew_at,
            check_at: None,
            lost: false,
            in_flight: false,
            loss_suspected: false,
            ensuring: Vec::new(),
        });
        let mut inner = self.inner.borrow_mut();
        inner.schedule.plan(id, &mut entry, Some(check_at));
        inner.entries.insert(id, entry);
        drop(inner);
        self.wake_if_due_earlier();
    }

    /// Wakes the watchdog if its timer would fire too late. A timer that fires too early is left alone: it is
    /// harmless, and resetting it costs a system call.
    fn wake_if_due_earlier(&self) {
        if self.next_check().is_some_and(|next| self.alarm.get().is_none_or(|alarm| next < alarm)) {
            self.changed.notify_one();
        }
    }

    /// Schedules an immediate check of these leases, because their state has changed.
    pub(crate) fn recheck(&self, ids: &[u64]) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        for id in ids {
            if inner.entries.get(id).is_some_and(|entry| !entry.lost) {
                inner.schedule(*id, Some(now));
            }
        }
        self.changed.notify_one();
    }

    /// Returns the current claim of a lease.
    pub(crate) fn claim(&self, lease: &LeaseInner) -> Option<Arc<Claim>> {
        self.inner.borrow_mut().entry_of(lease).map(|entry| entry.renewal.claim.clone())
    }

    /// Returns the lease's claim with the next sequence number. Among requests that change the mode, the
    /// highest number wins, whichever arrives first.
    pub(crate) fn next_claim(&self, lease: &LeaseInner) -> Option<Claim> {
        let mut inner = self.inner.borrow_mut();
        let renewal = &mut inner.entry_of(lease)?.renewal;
        let mut claim = Claim::clone(&renewal.claim);
        if !fault!("shrinks_late") {
            claim.reshape += 1;
        }
        renewal.claim = Arc::new(claim.clone());
        Some(claim)
    }

    /// Records a lease's new mode and, for an upgrade, its new token. Detaches and returns the local queue,
    /// whose waiters want the old mode.
    pub(crate) fn set_mode(
        &self,
        lease: &LeaseInner,
        mode: LockMode,
        token: Option<Token>,
    ) -> Option<Arc<WaitQueue>> {
        let mut inner = self.inner.borrow_mut();
        let entry = inner.entry_of(lease)?;
        let queue = entry.stop_handoffs();
        let renewal = &mut entry.renewal;
        renewal.claim = Arc::new(Claim { share: mode, ..Claim::clone(&renewal.claim) });
        if let Some(token) = token {
            (renewal.tenure.token, renewal.first, renewal.reserved) = (token, token, 1);
        }
        entry.lease.mode_state.set(mode, token);
        queue
    }

    /// Returns the claim and tenure that another process needs to continue the lease.
    pub(crate) fn credentials(&self, lease: &LeaseInner) -> Option<(Claim, Tenure)> {
        let mut inner = self.inner.borrow_mut();
        let renewal = &inner.entry_of(lease)?.renewal;
        Some((Claim::clone(&renewal.claim), renewal.tenure.clone()))
    }

    /// Returns the live leases for which `wanted` is true, with their modes. Yields during a long scan so
    /// that renewals continue.
    pub(crate) async fn leases(
        &self,
        wanted: impl Fn(&LeaseInner) -> bool,
    ) -> Vec<(Arc<LeaseInner>, LockMode)> {
        let (mut found, mut from) = (Vec::new(), 0);
        while let Some(next) = self.scan_chunk(from, &wanted, &mut found) {
            from = next;
            tokio::task::yield_now().await;
        }
        found.retain(|(lease, _)| lease.reason().is_none());
        found
    }

    /// Returns every lease that has not been reported lost.
    pub(crate) fn unfinished(&self) -> Vec<Arc<LeaseInner>> {
        let mut inner = self.inner.borrow_mut();
        let entries = inner.entries.values_mut().filter(|entry| !entry.lost);
        let leases = entries.map(|entry| {
            entry.catch_up();
            entry.lease.clone()
        });
        leases.collect()
    }

    /// Scans one chunk of leases, starting at id `from`. Returns the id to continue from.
    fn scan_chunk(
        &self,
        from: u64,
        wanted: impl Fn(&LeaseInner) -> bool,
        found: &mut Vec<(Arc<LeaseInner>, LockMode)>,
    ) -> Option<u64> {
        let mut inner = self.inner.borrow_mut();
        let mut entries = inner.entries.range_mut(from..);
        for (_, entry) in entries.by_ref().take(SCAN_CHUNK).filter(|(_, entry)| wanted(&entry.lease)) {
            entry.catch_up();
            found.push((entry.lease.clone(), entry.renewal.claim.share));
        }
        entries.next().map(|(next, _)| *next)
    }

    /// Unregisters a lease. The result of any renewal in flight is ignored.
    pub(crate) fn remove(&self, lease: &LeaseInner) -> Option<RenewalState> {
        let mut inner = self.inner.borrow_mut();
        let queue = inner.entry_of(lease)?.stop_handoffs();
        inner.schedule(lease.renewal_id, None);
        let entry = inner.entries.remove(&lease.renewal_id)?;
        let until = entry.lease.until();
        Some(RenewalState { until, queue, ..entry.renewal })
    }

    /// Renews a lease now, and sends the result to `reply`.
    pub(crate) fn ensure(&self, lease: &LeaseInner, reply: oneshot::Sender<Result<()>>) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        let Some(entry) = inner.entry_of(lease).filter(|entry| !entry.lost) else {
            send_reply(reply, lease.check().map(drop).map_err(Error::from));
            return;
        };
        entry.ensuring.push(reply);
        entry.renew_at = now;
        inner.schedule(lease.renewal_id, Some(now));
        self.changed.notify_one();
    }

    fn next_check(&self) -> Option<BootTime> {
        self.inner.borrow().schedule.0.first().map(|(at, _)| *at)
    }

    /// Removes and returns the checks that are due now, or soon enough to join the same batch.
    fn due(&self, now: BootTime) -> Vec<u64> {
        let (soon, mut due) = (now.after(BATCH_WINDOW), Vec::new());
        let Schedule(schedule) = &mut self.inner.borrow_mut().schedule;
        while let Some((_, id)) = schedule.first().filter(|(at, _)| *at <= soon) {
            due.push(*id);
            schedule.pop_first();
        }
        due
    }
}
