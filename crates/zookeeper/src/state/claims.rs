//! Local state of this client's claims: their nodes, their sessions, and the ids that have ended.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, LockMode, Token, WAITER_TTL};

use crate::session::Session;
use crate::value::Value;

/// The maximum number of ended ids to remember. Beyond it, the oldest are forgotten.
const MOST_ENDED: usize = 100_000;

/// The local state of one claim.
#[derive(Debug, Clone)]
pub(crate) struct Hold {
    pub(crate) session: Arc<Session>,
    /// The previous session, while the outcome of a move is unknown.
    pub(crate) from: Option<Arc<Session>>,
    /// The directory of the lock's queue.
    pub(crate) line: String,
    pub(crate) share: LockMode,
    /// The node, once it is known to exist.
    pub(crate) node: Option<Node>,
    /// The node's data, if this client submitted the claim.
    pub(crate) value: Option<Value>,
    /// The node's token, if this exclusive claim was seen first in the queue with no cooldown active. That
    /// cannot change: no claim can be inserted ahead of it, and none behind it can acquire the lock and start
    /// a cooldown.
    pub(crate) first: Option<Token>,
    /// The grant, if the claim holds the lock.
    pub(crate) granted: Option<Granted>,
    /// When the claim was last submitted.
    pub(crate) stated: BootTime,
    /// Whether a node may exist, even if `node` is `None`.
    pub(crate) sent: bool,
    /// Whether a deferred cooldown node may exist.
    pub(crate) leaves: bool,
    /// Cloned by each task that is submitting or waiting on the claim, which keeps its queue entry from
    /// expiring.
    pub(crate) waits: Arc<()>,
}

impl Hold {
    /// Creates the state of a claim for which nothing has been sent yet.
    pub(crate) fn new(session: Arc<Session>, line: String, share: LockMode, stated: BootTime) -> Self {
        let (from, node, value, granted, waits) = (None, None, None, None, Arc::default());
        Self {
            session,
            from,
            line,
            share,
            node,
            value,
            first: None,
            granted,
            stated,
            sent: false,
            leaves: false,
            waits,
        }
    }

    /// Returns whether the lease or the queue entry has expired.
    fn has_lapsed(&self, now: BootTime) -> bool {
        match &self.granted {
            Some(granted) => granted.until <= now,
            // The map itself holds one reference.
            None => Arc::strong_count(&self.waits) == 1 && now.since(self.stated) > WAITER_TTL,
        }
    }
}

/// A claim's node in a queue.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) path: String,
    /// The czxid of the claim's first node.
    pub(crate) token: Token,
}

/// A granted lease.
#[derive(Debug, Clone)]
pub(crate) struct Granted {
    /// When the lease expires unless it is renewed.
    pub(crate) until: BootTime,
    /// The tenure count stored in the node. `note` is likewise the stored note.
    pub(crate) tenure: u32,
    pub(crate) note: leasehold_core::Note,
}

#[derive(Debug, Default)]
struct Known {
    holds: HashMap<ClaimId, Hold>,
    /// Expired claims whose nodes are being deleted.
    lapsing: HashMap<ClaimId, Hold>,
    ended: HashMap<ClaimId, BootTime>,
    /// The ended ids, roughly in order of when they may be forgotten.
    order: VecDeque<(BootTime, ClaimId)>,
}

#[derive(Debug, Default)]
pub(crate) struct Holds(Mutex<Known>);

impl Holds {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self, id: ClaimId) -> Option<Hold> {
        self.lock().holds.get(&id).cloned()
    }

    /// Sets a claim's state.
    pub(crate) fn note(&self, id: ClaimId, hold: Hold) {
        self.lock().holds.insert(id, hold);
    }

    /// Records a lease that was taken over from another session. It replaces this client's expired record of it.
    pub(crate) fn adopt(&self, id: ClaimId, hold: Hold) {
        let mut known = self.lock();
        known.lapsing.remove(&id);
        known.holds.insert(id, hold);
    }

    /// Updates a claim's state. Returns `false` if the claim has been released or has expired.
    #[must_use]
    pub(crate) fn change(&self, id: ClaimId, change: impl FnOnce(&mut Hold)) -> bool {
        self.lock().holds.get_mut(&id).map(change).is_some()
    }

    /// Records a grant. Returns `false` if the claim has been released or has expired, in which case the
    /// grant is void.
    #[must_use]
    pub(crate) fn grant(&self, id: ClaimId, granted: Granted) -> bool {
        self.change(id, |hold| hold.granted = Some(granted))
    }

    /// Restarts the timer of a claim's queue entry.
    pub(crate) fn refresh(&self, id: ClaimId, now: BootTime) {
        let _ = self.change(id, |hold| hold.stated = now);
    }

    /// Returns a guard that keeps the claim's queue entry from expiring.
    pub(crate) fn stays(&self, id: ClaimId) -> Option<Arc<()>> {
        self.lock().holds.get(&id).map(|hold| hold.waits.clone())
    }

    /// Returns the expired claims, including those whose nodes could not be deleted earlier. They cannot be
    /// granted until their cleanup is [done](Self::lapse_done).
    pub(crate) fn lapsed(&self, now: BootTime) -> Vec<(ClaimId, Hold)> {
        let mut known = self.lock();
        let Known { holds, lapsing, .. } = &mut *known;
        lapsing.extend(holds.extract_if(|_, hold| hold.has_lapsed(now)));
        lapsing.iter().map(|(id, hold)| (*id, hold.clone())).collect()
    }

    /// Returns `Some` if the claim has expired and its node may still exist. The inner value is its grant, if
    /// it had one.
    pub(crate) fn lapsing(&self, id: ClaimId) -> Option<Option<Granted>> {
        self.lock().lapsing.get(&id).map(|hold| hold.granted.clone())
    }

    pub(crate) fn lapse_done(&self, id: ClaimId) {
        self.lock().lapsing.remove(&id);
    }

    pub(crate) fn forget(&self, id: ClaimId) -> Option<Hold> {
        self.lock().holds.remove(&id)
    }

    /// Marks an id as ended, so that it is not granted again, and forgets ids that have been remembered long
    /// enough.
    pub(crate) fn end(&self, id: ClaimId, now: BootTime, remembered: Duration) {
        let mut known = self.lock();
        known.holds.remove(&id);
        let until = now.after(remembered);
        known.ended.insert(id, until);
        known.order.push_back((until, id));
        while let Some((until, oldest)) = known.order.front().copied()
            && (until <= now || known.order.len() > MOST_ENDED)
        {
            known.order.pop_front();
            if known.ended.get(&oldest).is_some_and(|other| *other == until) {
                known.ended.remove(&oldest);
            }
        }
    }

    pub(crate) fn has_ended(&self, id: ClaimId) -> bool {
        self.lock().ended.contains_key(&id)
    }
}
