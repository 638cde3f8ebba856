//! The watchdog's table of a client's leases, and its schedule. The renewal task works through it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, Clock, Error, LockMode, MAX_HANDOFF_TIME, Result, Tenure, Token, fault,
};
use slab::Slab;
use tokio::sync::{Notify, oneshot};

use crate::engine::claim::Record;
use crate::engine::shared::handoff::HANDOFF_TIMEOUT;
use crate::engine::shared::queues::LocalQueues;
use crate::engine::state::renewal::RenewalState;
use crate::engine::state::{Extended, LeaseInner};
use crate::engine::{errors, options, panics};

/// Checks that are due within this window share one wake-up.
pub(crate) const BATCH_WINDOW: Duration = Duration::from_millis(10);
/// The maximum number of renewals per request, so that one request does not block the store for long.
pub(crate) const MAX_BATCH: usize = 100;
/// A lease is renewed early by up to its TTL divided by this, to share a request with others.
const EARLY_RENEWAL_DIVISOR: u32 = 30;
/// The number of leases to scan before yielding to other tasks.
const SCAN_CHUNK: usize = 1024;

/// A lease in the watchdog's table.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) lease: Arc<LeaseInner>,
    pub(crate) renewal: RenewalState,
    /// When the next renewal is due.
    pub(crate) renew_at: BootTime,
    /// The time under which the lease was last put in the schedule.
    check_at: BootTime,
    /// Whether the lease is lost but its holder has not released it yet.
    pub(crate) lost: bool,
    pub(crate) in_flight: bool,
    /// Whether data loss was suspected after the last renewal was sent, so that its response may be stale.
    pub(crate) loss_suspected: bool,
    /// Whether the lease is no longer renewed, although its holder may still release it.
    pub(crate) expiring: bool,
}

/// Identifies an entry. Slots are reused, so the id keeps a late response from extending the slot's next lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key {
    slot: u32,
    renewal_id: u64,
}

impl Key {
    pub(crate) fn of(lease: &LeaseInner) -> Self {
        Self { slot: lease.slot.load(Ordering::SeqCst), renewal_id: lease.renewal_id }
    }
}

/// Replies to a caller that requested a renewal and may have stopped waiting.
fn send_reply(reply: oneshot::Sender<Result<()>>, result: Result<()>) {
    panics::contain(|| drop(reply.send(result)));
}

/// The table of a client's leases.
#[derive(Debug)]
pub(crate) struct Watchdog {
    clock: Clock,
    queues: Arc<LocalQueues>,
    pub(crate) inner: RefCell<Inner>,
    /// When the watchdog's timer fires next.
    pub(crate) alarm: Cell<Option<BootTime>>,
    pub(crate) changed: Notify,
}

#[derive(Debug, Default)]
pub(crate) struct Inner {
    queues: Arc<LocalQueues>,
    entries: Slab<Entry>,
    schedule: Schedule,
    /// The callers that wait for the result of a lease's next renewal, by renewal id.
    ensuring: BTreeMap<u64, Vec<oneshot::Sender<Result<()>>>>,
}

/// The slots of the leases to check, ordered by time.
#[derive(Debug, Default)]
pub(crate) struct Schedule(BTreeSet<(BootTime, u32)>);

impl Schedule {
    /// Moves a lease's next check to `at`, or cancels it.
    pub(crate) fn plan(&mut self, entry: &mut Entry, at: Option<BootTime>) {
        let slot = Key::of(&entry.lease).slot;
        self.0.remove(&(entry.check_at, slot));
        if let Some(at) = at {
            entry.check_at = at;
            self.0.insert((at, slot));
        }
    }
}

impl Entry {
    /// Updates the entry to the current holder. Local handoffs happen without notifying the watchdog.
    fn catch_up(&mut self, queues: &LocalQueues) {
        if let Some(current) = queues.with_handoff(&self.lease, |handoff| handoff.lease.clone()) {
            self.lease = current;
        }
    }

    /// Stops local handoffs, so that the entry's holder is final.
    pub(crate) fn stop_handoffs(&mut self, queues: &LocalQueues) {
        if let Some(last) = queues.disable_handoffs(&self.lease) {
            self.lease = last;
        }
    }

    /// Extends the current holder's lease.
    pub(crate) fn extend(&self, queues: &LocalQueues, until: BootTime, granted: Duration) -> Extended {
        let extended = queues.with_handoff(&self.lease, |handoff| {
            handoff.granted = granted;
            handoff.failing = false;
            handoff.lease.extend(until)
        });
        extended.unwrap_or_else(|| self.lease.extend(until))
    }

    /// Returns whether the lease's next check is a regular renewal, as opposed to a retry or a deadline.
    fn awaits_renewal(&self) -> bool {
        self.check_at == self.renew_at && self.renewal.failures == 0 && !self.in_flight && !self.expiring
    }

    /// Returns `at`, or the first time before it at which the lease may have to end.
    pub(crate) fn limit(&self, at: BootTime, now: BootTime) -> BootTime {
        let lease = &self.lease;
        // Any handoff may go to a task that does not receive it.
        let may_be_handed_off =
            lease.has_spare_tokens() && now.since(self.renewal.since) < MAX_HANDOFF_TIME + HANDOFF_TIMEOUT;
        let handoff = may_be_handed_off.then(|| now.after(HANDOFF_TIMEOUT));
        [lease.max_hold_end(), lease.deadline(), lease.offer_ends(), handoff]
            .into_iter()
            .flatten()
            .fold(at, BootTime::min)
    }
}

impl Inner {
    /// Returns a claim's entry, updated to the current holder, and the schedule.
    pub(crate) fn entry(&mut self, key: Key) -> Option<(&mut Entry, &mut Schedule)> {
        let entry = self
            .entries
            .get_mut(key.slot as usize)
            .filter(|entry| entry.lease.renewal_id == key.renewal_id)?;
        entry.catch_up(&self.queues);
        Some((entry, &mut self.schedule))
    }

    /// Returns the entry only if `lease` is still its current tenure, that is, has not been handed off.
    fn entry_of(&mut self, lease: &LeaseInner) -> Option<(&mut Entry, &mut Schedule)> {
        self.entry(Key::of(lease)).filter(|(entry, _)| entry.lease.id == lease.id)
    }
}

impl Watchdog {
    pub(crate) fn new(clock: Clock, queues: Arc<LocalQueues>) -> Self {
        let inner = RefCell::new(Inner { queues: queues.clone(), ..Inner::default() });
        Self { clock, queues, inner, alarm: Cell::default(), changed: Notify::new() }
    }

    /// Registers a lease for renewal.
    pub(crate) fn add(&self, lease: Arc<LeaseInner>, renewal: RenewalState) {
        let renew_at = renewal.sent.after(options::renew_after(renewal.granted)).max(lease.since);
        let mut entry = Entry {
            lease,
            renewal,
            renew_at,
            check_at: renew_at,
            lost: false,
            in_flight: false,
            loss_suspected: false,
            expiring: false,
        };
        entry.check_at = entry.limit(renew_at, entry.lease.since);
        let Inner { entries, schedule, .. } = &mut *self.inner.borrow_mut();
        // Memory runs out long before the slots do.
        let slot = u32::try_from(entries.vacant_key()).unwrap_or(u32::MAX);
        entry.lease.slot.store(slot, Ordering::SeqCst);
        schedule.0.insert((entry.check_at, slot));
        self.wake_for(entry.check_at);
        entries.insert(entry);
    }

    /// Wakes the watchdog if its timer would fire after `check`. A timer that fires too early is left alone: it is
    /// harmless, and resetting it costs a system call.
    pub(crate) fn wake_for(&self, check: BootTime) {
        if self.alarm.get().is_none_or(|alarm| check < alarm) {
            self.changed.notify_one();
        }
    }

    /// Schedules an immediate check of these leases or their successors, because their state has changed.
    pub(crate) fn recheck(&self, leases: &[Arc<LeaseInner>]) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        for lease in leases {
            if let Some((entry, schedule)) = inner.entry(Key::of(lease)).filter(|(entry, _)| !entry.lost) {
                schedule.plan(entry, Some(now));
            }
        }
        self.changed.notify_one();
    }

    /// Runs `work` on the state of a lease, unless it has been released or handed off.
    pub(crate) fn update<T>(
        &self,
        lease: &LeaseInner,
        work: impl FnOnce(&mut RenewalState) -> T,
    ) -> Option<T> {
        self.inner.borrow_mut().entry_of(lease).map(|(entry, _)| work(&mut entry.renewal))
    }

    /// Returns the current claim of a lease.
    pub(crate) fn claim_of(&self, lease: &LeaseInner) -> Option<Claim> {
        self.update(lease, |renewal| lease.to_claim(renewal))
    }

    /// Returns the lease's claim with the next sequence number. Among requests that change the mode, the
    /// highest number wins, whichever arrives first. The claim is about to be resent, so it is no longer fresh.
    pub(crate) fn next_claim(&self, lease: &LeaseInner) -> Option<(Claim, Record)> {
        self.update(lease, |renewal| {
            renewal.mode_sequence += u32::from(!fault!("cancelled_downgrade_applied"));
            if renewal.record == Record::Fresh {
                renewal.record = Record::Missing;
            }
            (lease.to_claim(renewal), renewal.record)
        })
    }

    /// Records a lease's new mode and, for an upgrade, its new token. Returns whether the caller must vacate the
    /// lease's name, whose local waiters want the old mode.
    pub(crate) fn set_mode(&self, lease: &LeaseInner, mode: LockMode, token: Option<Token>) -> bool {
        let mut inner = self.inner.borrow_mut();
        let Some((entry, _)) = inner.entry_of(lease) else { return false };
        entry.stop_handoffs(&self.queues);
        entry.lease.set_mode(mode, token);
        std::mem::take(&mut entry.renewal.occupies_name)
    }

    /// Returns the claim and tenure that another process needs to continue the lease.
    pub(crate) fn credentials(&self, lease: &LeaseInner) -> Option<(Claim, Tenure)> {
        Some((self.claim_of(lease)?, lease.tenure()))
    }

    /// Returns the live leases for which `wanted` is true. Yields during a long scan so
    /// that renewals continue.
    pub(crate) async fn leases(&self, wanted: impl Fn(&LeaseInner) -> bool) -> Vec<Arc<LeaseInner>> {
        let mut found = Vec::new();
        let slots = self.inner.borrow().entries.capacity();
        for slot in 0..slots {
            if let Some(entry) =
                self.inner.borrow_mut().entries.get_mut(slot).filter(|entry| wanted(&entry.lease))
            {
                entry.catch_up(&self.queues);
                found.push(entry.lease.clone());
            }
            if slot % SCAN_CHUNK == SCAN_CHUNK - 1 {
                tokio::task::yield_now().await;
            }
        }
        found.retain(|lease| lease.reason().is_none());
        found
    }

    /// Returns every lease that has not been reported lost.
    pub(crate) fn unfinished(&self) -> Vec<Arc<LeaseInner>> {
        let mut inner = self.inner.borrow_mut();
        let leases = inner.entries.iter_mut().filter(|(_, entry)| !entry.lost).map(|(_, entry)| {
            entry.catch_up(&self.queues);
            entry.lease.clone()
        });
        leases.collect()
    }

    /// Returns the leases for which `wanted` is true, also those that are lost, and stops their handoffs.
    pub(crate) fn final_holders(
        &self,
        wanted: impl Fn(&LeaseInner, &RenewalState) -> bool,
    ) -> Vec<Arc<LeaseInner>> {
        let mut found = Vec::new();
        for (_, entry) in &mut self.inner.borrow_mut().entries {
            if wanted(&entry.lease, &entry.renewal) {
                entry.stop_handoffs(&self.queues);
                found.push(entry.lease.clone());
            }
        }
        found
    }

    /// Unregisters a lease. The result of any renewal in flight is ignored.
    pub(crate) fn remove(&self, lease: &LeaseInner) -> Option<RenewalState> {
        let mut inner = self.inner.borrow_mut();
        let (entry, schedule) = inner.entry_of(lease)?;
        entry.stop_handoffs(&self.queues);
        schedule.plan(entry, None);
        inner.ensuring.remove(&lease.renewal_id);
        let entry = inner.entries.try_remove(Key::of(lease).slot as usize)?;
        if inner.entries.is_empty() && inner.entries.capacity() > SCAN_CHUNK {
            inner.entries = Slab::new();
        }
        Some(entry.renewal)
    }

    /// Schedules an immediate renewal of every lease and, if `warn` is set, marks them endangered. Returns
    /// the leases that became endangered.
    ///
    /// Leases whose renewals are already failing keep their backoff, because each failed retry may raise a
    /// new suspicion.
    pub(crate) fn renew_all_now(&self, now: BootTime, warn: bool) -> Vec<Arc<LeaseInner>> {
        let Inner { entries, schedule, .. } = &mut *self.inner.borrow_mut();
        let mut warned = Vec::new();
        for (_, entry) in entries.iter_mut().filter(|(_, entry)| !entry.lost) {
            entry.catch_up(&self.queues);
            if warn && entry.lease.endanger() {
                warned.push(entry.lease.clone());
            }
            entry.loss_suspected = true;
            if entry.renewal.failures == 0 {
                entry.renew_at = now;
                schedule.plan(entry, Some(now));
            }
        }
        self.changed.notify_one();
        warned
    }

    /// Stops renewing a lease that is lost. Returns it, and whether the caller must vacate its name.
    pub(super) fn mark_lost(&self, key: Key) -> Option<(Arc<LeaseInner>, bool)> {
        let mut inner = self.inner.borrow_mut();
        let (entry, schedule) = inner.entry(key).filter(|(entry, _)| !entry.lost)?;
        schedule.plan(entry, None);
        entry.lost = true;
        entry.stop_handoffs(&self.queues);
        Some((entry.lease.clone(), std::mem::take(&mut entry.renewal.occupies_name)))
    }

    /// Stops renewing a lease of a closed client. Returns whether it was being renewed.
    pub(crate) fn let_expire(&self, lease: &LeaseInner) -> bool {
        let mut inner = self.inner.borrow_mut();
        let entry = inner.entry_of(lease).filter(|(entry, _)| !entry.lost);
        let was_renewed = entry.is_some_and(|(entry, _)| !std::mem::replace(&mut entry.expiring, true));
        drop(inner);
        if was_renewed {
            self.reply_to_ensure(Key::of(lease), &Err(errors::client_closed()));
        }
        was_renewed
    }

    /// Renews a lease now, and sends the result to `reply`.
    pub(crate) fn ensure(&self, lease: &LeaseInner, reply: oneshot::Sender<Result<()>>) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        let Some((entry, schedule)) = inner.entry_of(lease).filter(|(entry, _)| !entry.lost) else {
            send_reply(reply, lease.check().map(drop).map_err(Error::from));
            return;
        };
        if entry.expiring {
            send_reply(reply, Err(errors::client_closed()));
            return;
        }
        entry.renew_at = now;
        schedule.plan(entry, Some(now));
        inner.ensuring.entry(lease.renewal_id).or_default().push(reply);
        self.changed.notify_one();
    }

    /// Sends a result to the callers that wait for a lease's renewal.
    pub(crate) fn reply_to_ensure(&self, key: Key, result: &Result<()>) {
        let replies = self.inner.borrow_mut().ensuring.remove(&key.renewal_id);
        replies.into_iter().flatten().for_each(|reply| send_reply(reply, result.clone()));
    }

    pub(crate) fn next_check(&self) -> Option<BootTime> {
        self.inner.borrow().schedule.0.first().map(|(at, _)| *at)
    }

    /// Removes and returns the checks that are due now. If they include renewals, those that are due soon fill up the
    /// last batch.
    pub(crate) fn due(&self, now: BootTime) -> Vec<Key> {
        let Inner { entries, schedule: Schedule(schedule), .. } = &mut *self.inner.borrow_mut();
        let mut due = Vec::new();
        let mut renewals = 0_usize;
        while let Some(&(at, slot)) = schedule.first() {
            let entry = entries.get_mut(slot as usize);
            let is_due = at <= now.after(BATCH_WINDOW);
            let is_renewal = entry.as_deref().is_some_and(Entry::awaits_renewal);
            match entry {
                Some(entry) if is_due => due.push(Key::of(&entry.lease)),
                None => {}
                Some(entry) => {
                    let has_room = !renewals.is_multiple_of(MAX_BATCH);
                    let is_near = at <= now.after(entry.renewal.granted / EARLY_RENEWAL_DIVISOR);
                    if !(is_renewal && has_room && is_near) {
                        break;
                    }
                    entry.renew_at = now;
                    due.push(Key::of(&entry.lease));
                }
            }
            renewals += usize::from(is_renewal);
            schedule.pop_first();
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With the name and the two indexes, these make up the memory of a held lease.
    #[test]
    fn leases_are_small() {
        let sizes = [size_of::<Entry>(), size_of::<LeaseInner>(), size_of::<crate::Lease>()];
        assert!(sizes.iter().zip([96, 136, 32]).all(|(size, limit)| *size <= limit), "{sizes:?}");
    }
}
