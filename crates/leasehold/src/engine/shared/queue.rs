//! One local queue: the tasks of a client that want the same lock in the same way.
//!
//! A queue admits only a few of them to the store, in arrival order. Thousands of entries in the store's queue would
//! each need a refresh three times in two seconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_core::{BootTime, Error, LockMode, LockName, QueuePolicy};

use crate::engine::options::{AcquireOptions, Sharing};
use crate::engine::shared::handoff::{Handoff, INITIAL_RESERVE};
use crate::engine::shared::waiter::Waiter;

/// The most claims of one queue that wait in the store. Only these are ordered among those of other clients.
const MAX_CLAIMS: u32 = 16;
/// The same for fair requests of the HTTP service, which come from many programs.
const MAX_FAIR_DETACHED: u32 = 64;
/// The fewest that the service admits: a detached lease has no handoff, so its successor should be queued already.
const MIN_DETACHED: u32 = 4;
/// While claims are granted without waiting, each grant admits one more at a time, up to this many.
const MAX_WHILE_FREE: u32 = 64;

/// Identifies a queue.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) name: LockName,
    pub(super) class: Class,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// One task at a time is admitted, and stays so until its lease is released.
    Mutex,
    /// Up to `limit` tasks are admitted, each until it is granted. Each mode has its own queue, so that the store orders
    /// readers and writers.
    Other { take: u32, of: u32, in_order: bool, limit: u32 },
}

impl Key {
    pub(super) fn mutex(name: &LockName) -> Self {
        Self { name: name.clone(), class: Class::Mutex }
    }

    /// Returns `None` for a try, and for a claim that is in the store already.
    pub(super) fn of(options: &AcquireOptions) -> Option<Self> {
        if options.occupies_name() {
            return Some(Self::mutex(&options.name));
        }
        if options.policy == QueuePolicy::Now
            || matches!(options.sharing(), Some(Sharing::Listed | Sharing::Held))
        {
            return None;
        }
        let take = options.mode.take();
        let of = options.mode.of();
        let is_fair = options.policy == QueuePolicy::Fifo;
        let limit = match (is_fair, options.detached.is_some()) {
            (true, true) => MAX_FAIR_DETACHED,
            (true, false) => MAX_CLAIMS,
            (false, true) => (of / take).clamp(MIN_DETACHED, MAX_CLAIMS),
            (false, false) => (of / take).min(MAX_CLAIMS),
        };
        // Readers do not exclude each other, so their order among themselves does not matter.
        let in_order = is_fair && options.mode != LockMode::SHARED;
        Some(Self { name: options.name.clone(), class: Class::Other { take, of, in_order, limit } })
    }
}

/// What a queue's admitted tasks have found.
#[derive(Debug, Clone, Default)]
pub(crate) enum Status {
    /// A claim or a release has yet to be answered, so the lock may be free.
    #[default]
    Unknown,
    /// A claim waits in the store, behind this many others.
    Blocked(Option<u32>),
    /// A task of this client holds the mutex, under the claim with this renewal id.
    Held(u64),
    /// The last request failed.
    Failing(Box<Error>),
}

#[derive(Debug)]
pub(super) struct Queue {
    /// The tasks that are not admitted yet, by sequence number, each with the time of its timer.
    pub(super) waiters: BTreeMap<u64, (Arc<Waiter>, Option<BootTime>)>,
    /// Those of them whose wait ends as soon as the status is known, each with the `grants` at its last timer.
    pub(super) overdue: BTreeMap<u64, u32>,
    /// The number of grants since a claim was last blocked or failed.
    pub(super) grants: u32,
    /// The waits with a lower sequence number are known to have reached the store.
    pub(super) reached: u64,
    pub(super) admitted: u32,
    /// The fair task whose claim has yet to reach the store. A claim that is sent meanwhile could overtake it.
    pub(super) submitting: Option<u64>,
    pub(super) status: Status,
    /// The handoff state, while a local task holds the lease and can pass it on.
    pub(super) handoff: Option<Box<Handoff>>,
    /// How many tokens to reserve with the next claim.
    pub(super) reserve: u32,
    /// Whether this queue has already had a lease with local handoffs enabled.
    pub(super) had_handoffs: bool,
}

impl Queue {
    pub(super) fn new(admitted: u32, status: Status) -> Self {
        Self {
            waiters: BTreeMap::new(),
            overdue: BTreeMap::new(),
            reached: 0,
            grants: 0,
            admitted,
            submitting: None,
            status,
            handoff: None,
            reserve: INITIAL_RESERVE,
            had_handoffs: false,
        }
    }

    pub(super) fn has_room(&self, class: Class) -> bool {
        match class {
            Class::Mutex => self.admitted == 0,
            Class::Other { take, of, limit, .. } => {
                let while_free = limit.saturating_add(self.grants).min(MAX_WHILE_FREE).min(of / take);
                self.admitted < limit.max(while_free) && self.submitting.is_none()
            }
        }
    }

    pub(super) fn admit(&mut self, class: Class, seq: u64) {
        self.admitted += 1;
        self.submitting = matches!(class, Class::Other { in_order: true, .. }).then_some(seq);
    }

    pub(super) fn head(&self) -> Option<&Arc<Waiter>> {
        self.waiters.first_key_value().map(|(_, (waiter, _))| waiter)
    }

    /// Returns the number of holders and waiters ahead of a waiter, if known.
    pub(super) fn ahead_of(&self, seq: u64) -> Option<u32> {
        // Counting further would make the timeouts of a long queue quadratic.
        const MAX_COUNTED: usize = 1000;
        let in_store = match self.status {
            Status::Blocked(ahead) => ahead?.saturating_add(1).max(self.admitted),
            Status::Held(_) => 1,
            Status::Unknown | Status::Failing(_) => return None,
        };
        let local = self.waiters.range(..seq).take(MAX_COUNTED).count();
        u32::try_from(local).ok().filter(|_| local < MAX_COUNTED).map(|local| in_store.saturating_add(local))
    }
}
