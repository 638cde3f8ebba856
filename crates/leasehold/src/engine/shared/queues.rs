//! All local queues of a client. Tasks join and leave them from any thread. The engine collects the waiters that have
//! been admitted or have timed out.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Busy, Error, LockName, LostReason, Result, fault};
use tokio::sync::Notify;

use crate::engine::errors;
use crate::engine::options::AcquireOptions;
use crate::engine::shared::handoff::Handoff;
use crate::engine::shared::queue::{Class, Key, Queue, Status};
use crate::engine::shared::waiter::{Admitted, Waiter};
use crate::engine::state::LeaseInner;
use crate::engine::state::status::PendingNotification;

#[derive(Debug, Default)]
pub(crate) struct LocalQueues {
    inner: Mutex<Inner>,
    /// Notified when [`take_due`](Self::take_due) must be called before its next timer.
    pub(crate) due: Notify,
    /// Notified when a task starts to wait.
    pub(crate) waiter_added: Notify,
}

/// The maps are B-trees, because rehashing a million entries would delay renewals by a third of a second or more.
#[derive(Debug, Default)]
struct Inner {
    /// The mutexes with one admitted task and no queue, and the renewal id of its lease while it holds the lock.
    uncontended: BTreeMap<LockName, Option<NonZeroU64>>,
    queues: BTreeMap<Key, Queue>,
    /// The queue of each waiter that has a deadline, by time and sequence number.
    timers: BTreeMap<(BootTime, u64), Key>,
    due: Due,
    /// The error for new waiters, once the client is closed.
    rejection: Option<Error>,
}

/// The waiters that have left their queues, for the engine to serve.
#[derive(Debug, Default)]
pub(crate) struct Due {
    pub(crate) admitted: Vec<Admitted>,
    pub(crate) timed_out: Vec<TimedOut>,
    /// When the next wait ends.
    pub(crate) next: Option<BootTime>,
}

/// A waiter whose wait has ended without a response to a claim of its own, and what was known at that time.
#[derive(Debug)]
pub(crate) struct TimedOut {
    pub(crate) waiter: Admitted,
    pub(crate) ahead: Option<u32>,
    pub(crate) status: Status,
}

impl LocalQueues {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().ignore_poison()
    }

    /// Changes a queue, and then lets its waiters proceed as far as they can.
    fn update(&self, mut inner: MutexGuard<'_, Inner>, key: &Key, change: impl FnOnce(&mut Queue)) {
        change(inner.queue(key));
        inner.settle(key);
        let is_due = !inner.due.admitted.is_empty() || !inner.due.timed_out.is_empty();
        drop(inner);
        if is_due {
            self.due.notify_one();
        }
    }

    /// Fails once the client is closed.
    pub(crate) fn check_open(&self) -> Result<()> {
        self.lock().rejection.clone().map_or(Ok(()), Err)
    }

    /// Admits a waiter at once, or queues it. A set is never queued, and fails as busy instead.
    pub(crate) fn join(&self, waiter: &Arc<Waiter>) -> Result<Option<Admitted>> {
        let mut inner = self.lock();
        if let Some(error) = &inner.rejection {
            return Err(error.clone());
        }
        let keys = || waiter.request.locks.iter().filter_map(|options| Key::of(options));
        if waiter.is_set()
            && let Some(key) = keys().find(|key| !inner.has_room(key))
        {
            return Err(Error::Busy(Box::new(Busy::unknown(key.name, None))));
        }
        let Some(key) = keys().find(|key| !inner.try_admit(key, waiter.seq)) else {
            return Ok(Some(Admitted(waiter.clone())));
        };
        let deadline = waiter.deadline();
        let queue = inner.queue(&key);
        if matches!(queue.status, Status::Blocked(_) | Status::Held(_)) {
            waiter.mark_reached();
        }
        queue.waiters.insert(waiter.seq, (waiter.clone(), deadline));
        if let Some(deadline) = deadline {
            inner.timers.insert((deadline, waiter.seq), key);
            if inner.due.next.is_none_or(|next| deadline < next) {
                self.due.notify_one();
            }
        }
        self.waiter_added.notify_one();
        Ok(None)
    }

    /// Removes a waiter from its queue, if it is in one.
    pub(crate) fn leave(&self, waiter: &Waiter) {
        let Some(key) = Key::of(waiter.options()) else { return };
        let mut inner = self.lock();
        if inner.remove(&key, waiter.seq).is_some() {
            self.update(inner, &key, |_| {});
        }
    }

    /// Records what an admitted waiter has found.
    pub(crate) fn report(&self, options: &AcquireOptions, seq: u64, status: Status) {
        let Some(key) = Key::of(options) else { return };
        self.update(self.lock(), &key, |queue| {
            queue.submitting.take_if(|other| *other == seq && matches!(status, Status::Blocked(_)));
            queue.status = status;
            queue.grants = 0;
        });
    }

    /// Records that the occupant of a mutex holds it, so that a short wait ends as busy.
    pub(crate) fn mark_held(&self, lease: &LeaseInner) {
        let mut inner = self.lock();
        match inner.uncontended.get_mut(&lease.name) {
            Some(holder) => *holder = NonZeroU64::new(lease.renewal_id),
            None => self.update(inner, &Key::mutex(&lease.name), |queue| {
                queue.status = Status::Held(lease.renewal_id)
            }),
        }
    }

    /// Undoes that if this lease is the occupant, so that a short wait goes on until the release is over.
    pub(crate) fn mark_releasing(&self, lease: &LeaseInner) {
        let mut inner = self.lock();
        if let Some(holder) = inner.uncontended.get_mut(&lease.name) {
            holder.take_if(|id| id.get() == lease.renewal_id);
        } else if let Some(queue) = inner.queues.get_mut(&Key::mutex(&lease.name))
            && matches!(queue.status, Status::Held(id) if id == lease.renewal_id)
        {
            queue.status = Status::Unknown;
        }
    }

    /// Lets the next waiter proceed in place of an admitted one.
    pub(crate) fn finish(&self, options: &AcquireOptions, seq: u64, is_granted: bool) {
        Key::of(options).inspect(|key| self.admit_next(key, Some(seq), is_granted));
    }

    /// Lets the next waiter proceed in place of the lease that occupies a mutex.
    pub(crate) fn vacate(&self, name: &LockName) {
        self.admit_next(&Key::mutex(name), None, false);
    }

    fn admit_next(&self, key: &Key, seq: Option<u64>, is_granted: bool) {
        let mut inner = self.lock();
        if key.class == Class::Mutex && inner.uncontended.remove(&key.name).is_some() {
            return;
        }
        self.update(inner, key, |queue| {
            queue.submitting.take_if(|other| Some(*other) == seq);
            queue.grants = queue.grants.wrapping_add(is_granted.into());
            queue.admitted = queue.admitted.saturating_sub(1);
            queue.status = Status::Unknown;
        });
    }

    /// Like [`finish`](Self::finish), but only if the next waiter can continue a claim with these options.
    pub(crate) fn take_successor(&self, options: &AcquireOptions) -> Option<Admitted> {
        let key = Key::of(options).filter(|key| key.class == Class::Mutex)?;
        let mut inner = self.lock();
        let seq = inner.queues.get(&key)?.head().filter(|head| head.options().is_compatible(options))?.seq;
        inner.remove(&key, seq).map(Admitted)
    }

    /// Removes and returns those waiters of a queue for which `wanted` is true.
    pub(crate) fn take_if(
        &self,
        options: &AcquireOptions,
        wanted: impl Fn(&Waiter) -> bool,
    ) -> Vec<Arc<Waiter>> {
        let (Some(key), mut inner) = (Key::of(options), self.lock()) else { return Vec::new() };
        let waiters = inner.queues.get(&key).into_iter().flat_map(|queue| queue.waiters.values());
        let taken: Vec<u64> =
            waiters.filter(|(waiter, _)| wanted(waiter)).map(|(waiter, _)| waiter.seq).collect();
        taken.into_iter().filter_map(|seq| inner.remove(&key, seq)).collect()
    }

    /// Returns the waiters that have been admitted or have timed out. While a lock may be free, a wait is extended
    /// to `extended`, and again for as long as the tasks ahead are being granted it or the process `has_just_resumed`.
    pub(crate) fn take_due(&self, now: BootTime, extended: BootTime, has_just_resumed: bool) -> Due {
        let inner = &mut *self.lock();
        while let Some(timer) = inner.timers.first_entry().filter(|timer| timer.key().0 <= now) {
            let ((_, seq), key) = timer.remove_entry();
            let queue = inner.queue(&key);
            if let (Status::Unknown, Some((_, timer))) = (&queue.status, queue.waiters.get_mut(&seq))
                && (queue.overdue.insert(seq, queue.grants) != Some(queue.grants) || has_just_resumed)
            {
                *timer = Some(extended);
                inner.timers.insert((extended, seq), key);
            } else {
                inner.time_out(&key, seq);
                inner.settle(&key);
            }
        }
        let next = inner.timers.first_key_value().map(|((at, _), _)| *at);
        Due { next, ..std::mem::replace(&mut inner.due, Due { next, ..Due::default() }) }
    }

    /// Returns the tasks that have not been admitted.
    pub(crate) fn waiting(&self) -> Vec<Arc<Waiter>> {
        let inner = self.lock();
        inner
            .queues
            .values()
            .flat_map(|queue| queue.waiters.values())
            .map(|(waiter, _)| waiter.clone())
            .collect()
    }

    /// Returns how many of them want this lock.
    pub(crate) fn len_of(&self, name: &LockName) -> usize {
        let inner = self.lock();
        let queues = inner.queues.range(Key::mutex(name)..).take_while(|(key, _)| key.name == *name);
        queues.map(|(_, queue)| queue.waiters.len()).sum()
    }

    /// Rejects further waiters with this error, unless one is set already, and fails the current ones.
    pub(crate) fn close(&self, error: Error) {
        let mut inner = self.lock();
        let error = inner.rejection.get_or_insert(error).clone();
        let Due { admitted: mut waiters, timed_out, .. } = std::mem::take(&mut inner.due);
        waiters.extend(timed_out.into_iter().map(|timed_out| timed_out.waiter));
        inner.timers.clear();
        for queue in inner.queues.values_mut() {
            queue.overdue.clear();
            waiters
                .extend(std::mem::take(&mut queue.waiters).into_values().map(|(waiter, _)| Admitted(waiter)));
        }
        drop(inner);
        waiters.iter().for_each(|waiter| waiter.reply.fail(error.clone()));
    }

    /// Returns whether the client has begun to close.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().rejection.is_some()
    }

    /// Returns the error for an acquire after [`close`](Self::close).
    pub(crate) fn rejection(&self) -> Error {
        self.lock().rejection.clone().unwrap_or_else(errors::client_closed)
    }

    /// If other tasks wait for a mutex, returns how many tokens to reserve and whether there have been handoffs.
    pub(crate) fn reservation(&self, name: &LockName) -> Option<(u32, bool)> {
        let inner = self.lock();
        let queue = inner.queues.get(&Key::mutex(name)).filter(|queue| !queue.waiters.is_empty())?;
        Some((queue.reserve, queue.had_handoffs))
    }

    pub(crate) fn enable_handoffs(&self, handoff: Handoff) {
        let key = Key::mutex(&handoff.lease.name);
        self.lock().queue(&key).handoff = Some(Box::new(handoff));
    }

    /// Disables handoffs for the claim of `lease`, and returns its last tenure.
    pub(crate) fn disable_handoffs(&self, lease: &LeaseInner) -> Option<Arc<LeaseInner>> {
        let mut inner = lease.has_spare_tokens().then(|| self.lock())?;
        let queue = inner.queues.get_mut(&Key::mutex(&lease.name))?;
        let handoff = queue.handoff.take_if(|handoff| handoff.lease.renewal_id == lease.renewal_id)?;
        queue.had_handoffs = true;
        queue.reserve = handoff.next_reserve(queue.reserve);
        Some(handoff.lease)
    }

    /// Runs `work` on the handoff state of the claim of `lease`. No handoff happens meanwhile.
    pub(crate) fn with_handoff<T>(
        &self,
        lease: &LeaseInner,
        work: impl FnOnce(&mut Handoff) -> T,
    ) -> Option<T> {
        let mut inner = lease.has_spare_tokens().then(|| self.lock())?;
        let handoff = inner.queues.get_mut(&Key::mutex(&lease.name))?.handoff.as_deref_mut();
        handoff.filter(|handoff| handoff.lease.renewal_id == lease.renewal_id).map(work)
    }

    /// Ends a tenure and starts one for the first waiter. Returns that waiter, its lease, and the notification of the
    /// previous holder.
    pub(super) fn hand_off(
        &self,
        from: &LeaseInner,
        now: BootTime,
    ) -> Option<(Arc<Waiter>, Arc<LeaseInner>, Option<PendingNotification>)> {
        let key = Key::mutex(&from.name);
        let mut inner = self.lock();
        let queue = inner.queues.get_mut(&key)?;
        let waiter = queue.head()?.clone();
        let next = queue.handoff.as_mut()?.advance(from, &waiter, now)?;
        queue.status = Status::Held(next.renewal_id);
        inner.remove(&key, waiter.seq);
        Some((waiter, next, from.end_deferred(LostReason::Released).1))
    }

    /// Returns the number of queues, of occupied names without a queue, and of timers.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> [usize; 3] {
        let inner = self.lock();
        [inner.queues.len(), inner.uncontended.len(), inner.timers.len()]
    }
}

impl Inner {
    /// Returns a queue, and creates it if necessary.
    fn queue(&mut self, key: &Key) -> &mut Queue {
        self.queues.entry(key.clone()).or_insert_with(|| {
            let occupant = (key.class == Class::Mutex).then(|| self.uncontended.remove(&key.name)).flatten();
            Queue::new(
                occupant.is_some().into(),
                occupant.flatten().map_or(Status::Unknown, |id| Status::Held(id.get())),
            )
        })
    }

    fn has_room(&self, key: &Key) -> bool {
        match self.queues.get(key) {
            Some(queue) => queue.has_room(key.class),
            None => key.class != Class::Mutex || !self.uncontended.contains_key(&key.name),
        }
    }

    fn try_admit(&mut self, key: &Key, seq: u64) -> bool {
        if key.class == Class::Mutex
            && !self.queues.contains_key(key)
            && let Entry::Vacant(vacant) = self.uncontended.entry(key.name.clone())
        {
            vacant.insert(None);
            return true;
        }
        let queue = self.queue(key);
        queue.has_room(key.class).then(|| queue.admit(key.class, seq)).is_some()
    }

    fn remove(&mut self, key: &Key, seq: u64) -> Option<Arc<Waiter>> {
        let queue = self.queues.get_mut(key)?;
        let (waiter, timer) = queue.waiters.remove(&seq)?;
        queue.overdue.remove(&seq);
        timer.and_then(|at| self.timers.remove(&(at, seq)));
        Some(waiter)
    }

    fn time_out(&mut self, key: &Key, seq: u64) {
        let queue = self.queue(key);
        let ahead = queue.ahead_of(seq);
        let status = queue.status.clone();
        let timed_out =
            self.remove(key, seq).map(|waiter| TimedOut { waiter: Admitted(waiter), ahead, status });
        self.due.timed_out.extend(timed_out);
    }

    /// Applies a queue's status to its waiters, admits those that have room, and removes it if it is not needed.
    fn settle(&mut self, key: &Key) {
        let queue = self.queue(key);
        if matches!(queue.status, Status::Blocked(_) | Status::Held(_)) {
            for (seq, (waiter, _)) in queue.waiters.range(queue.reached..) {
                waiter.mark_reached();
                queue.reached = seq + 1;
            }
        }
        if !matches!(queue.status, Status::Unknown) {
            std::mem::take(&mut queue.overdue).into_keys().for_each(|seq| self.time_out(key, seq));
        }
        while let Some(seq) = self.queue(key).head().map(|head| head.seq) {
            if !self.try_admit(key, seq) {
                return;
            }
            let admitted = self.remove(key, seq).map(Admitted);
            self.due.admitted.extend(admitted);
        }
        let queue = self.queue(key);
        if let (&Status::Held(id), None) = (&queue.status, &queue.handoff) {
            self.uncontended.insert(key.name.clone(), NonZeroU64::new(id));
        } else if queue.admitted > 0 || fault!("empty_local_queue_leaks") {
            return;
        }
        self.queues.remove(key);
    }
}
