//! Local state of this client's claims: their nodes, their sessions, and the ids that have ended.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId, LockMode, Note, Token, WAITER_TTL};

use crate::conn::Session;
use crate::schema::value::ClaimValue;

/// The maximum number of ended ids to remember. Beyond it, the oldest are forgotten.
const MAX_ENDED: usize = 100_000;

/// The local state of one claim.
#[derive(Debug, Clone)]
pub(crate) struct LocalClaim {
    pub(crate) session: Arc<Session>,
    /// The previous session, while the outcome of a move is unknown.
    pub(crate) from: Option<Arc<Session>>,
    /// The session for its TTL, which a waiter that is next in line keeps open. The server may be full by its turn.
    pub(crate) reserved: Option<Arc<Session>>,
    /// The directory of the lock's queue.
    pub(crate) queue: String,
    pub(crate) mode: LockMode,
    /// The node, once it is known to exist.
    pub(crate) node: Option<Node>,
    /// The session and path to which a short grant is moving, while the outcome is unknown.
    pub(crate) moving: Option<(Arc<Session>, String)>,
    /// The name of the node that blocked the claim when it was last submitted, if one node did.
    pub(crate) blocker: Option<String>,
    /// The node's data, if this client submitted the claim.
    pub(crate) value: Option<ClaimValue>,
    /// The node's token, if this exclusive claim was seen first in the queue with no cooldown active. That
    /// cannot change: no claim can be inserted ahead of it, and none behind it can acquire the lock and start
    /// a cooldown.
    pub(crate) first: Option<Token>,
    /// The grant, if the claim holds the lock.
    pub(crate) granted: Option<LocalGrant>,
    /// When to confirm the grant, if its node still has a provisional value.
    pub(crate) confirm_at: Option<BootTime>,
    /// When the claim was last submitted.
    pub(crate) submitted_at: BootTime,
    /// How long the queue entry lasts after that.
    pub(crate) entry_ttl: Duration,
    /// Whether a node may exist, even if `node` is `None`.
    pub(crate) sent: bool,
    /// Whether a deferred cooldown node may exist.
    pub(crate) has_deferred: bool,
    /// Cloned by each task that is submitting or waiting on the claim, which keeps its queue entry from
    /// expiring.
    pub(crate) position_guard: Arc<()>,
}

impl LocalClaim {
    /// Creates the state of a claim for which nothing has been sent yet.
    pub(crate) fn new(session: Arc<Session>, queue: String, mode: LockMode, submitted_at: BootTime) -> Self {
        Self {
            session,
            from: None,
            queue,
            mode,
            node: None,
            value: None,
            reserved: None,
            moving: None,
            blocker: None,
            first: None,
            granted: None,
            confirm_at: None,
            submitted_at,
            entry_ttl: WAITER_TTL,
            sent: false,
            has_deferred: false,
            position_guard: Arc::default(),
        }
    }

    /// Returns the paths that the node may have. Delete them in this order: once the first is gone, no move in
    /// flight can create the second.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &String> {
        self.node.iter().map(|node| &node.path).chain(self.moving.iter().map(|(_, path)| path))
    }

    /// Returns a session that may own the node and has not ended. There can be two during a move.
    pub(crate) fn live_session(&self) -> Option<&Arc<Session>> {
        let to = self.moving.as_ref().map(|(to, _)| to);
        [Some(&self.session), self.from.as_ref(), to]
            .into_iter()
            .flatten()
            .find(|session| !session.has_ended())
    }

    /// Returns whether the lease or the queue entry has expired.
    fn has_expired(&self, now: BootTime) -> bool {
        match &self.granted {
            Some(granted) => granted.until <= now,
            // The map itself holds one reference.
            None => {
                Arc::strong_count(&self.position_guard) == 1 && now.since(self.submitted_at) > self.entry_ttl
            }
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
pub(crate) struct LocalGrant {
    /// When the lease expires unless it is renewed.
    pub(crate) until: BootTime,
    /// The tenure count stored in the node.
    pub(crate) tenure: u32,
    /// The stored note, or `None` while a write of the count and the note has an unknown outcome.
    pub(crate) note: Option<Note>,
}

#[derive(Debug, Default)]
struct Table {
    active: HashMap<ClaimId, LocalClaim>,
    /// Expired claims whose nodes are being deleted.
    expiring: HashMap<ClaimId, LocalClaim>,
    ended: HashMap<ClaimId, BootTime>,
    /// The ended ids, roughly in order of when they may be forgotten.
    order: VecDeque<(BootTime, ClaimId)>,
}

#[derive(Debug, Default)]
pub(crate) struct LocalClaims(Mutex<Table>);

impl LocalClaims {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().ignore_poison()
    }

    pub(crate) fn get(&self, id: ClaimId) -> Option<LocalClaim> {
        self.lock().active.get(&id).cloned()
    }

    pub(crate) fn session(&self, id: ClaimId) -> Option<Arc<Session>> {
        self.lock().active.get(&id).map(|local| local.session.clone())
    }

    /// Returns the claims whose grants are to be confirmed by this time.
    pub(crate) fn to_confirm(&self, by: BootTime) -> Vec<(ClaimId, LocalClaim)> {
        let table = self.lock();
        let due = table.active.iter().filter(|(_, local)| local.confirm_at.is_some_and(|at| at <= by));
        due.map(|(id, local)| (*id, local.clone())).collect()
    }

    /// Sets a claim's state.
    pub(crate) fn insert(&self, id: ClaimId, local: LocalClaim) {
        self.lock().active.insert(id, local);
    }

    /// Records a lease that was taken over from another session. It replaces this client's expired record of
    /// it.
    pub(crate) fn adopt(&self, id: ClaimId, local: LocalClaim) {
        let mut table = self.lock();
        table.expiring.remove(&id);
        table.active.insert(id, local);
    }

    /// Updates a claim's state. Returns `false` if the claim has been released or has expired.
    #[must_use]
    pub(crate) fn update(&self, id: ClaimId, change: impl FnOnce(&mut LocalClaim)) -> bool {
        self.lock().active.get_mut(&id).map(change).is_some()
    }

    /// Records a grant. Returns `false` if the claim has been released or has expired, in which case the
    /// grant is void.
    #[must_use]
    pub(crate) fn grant(&self, id: ClaimId, granted: LocalGrant) -> bool {
        self.update(id, |local| local.granted = Some(granted))
    }

    /// Records that a granted claim's data is about to be rewritten.
    pub(crate) fn begin_rewrite(&self, id: ClaimId) {
        if let Some(LocalClaim { granted: Some(granted), .. }) = self.lock().active.get_mut(&id) {
            granted.note = None;
        }
    }

    /// Restarts the timer of a claim's queue entry.
    pub(crate) fn refresh(&self, id: ClaimId, now: BootTime) {
        let _ = self.update(id, |local| local.submitted_at = now);
    }

    /// Sets how long the timer of a claim's queue entry runs: the usual time, or the allowance if that is longer.
    pub(crate) fn set_allowance(&self, id: ClaimId, allowance: Duration) {
        let _ = self.update(id, |local| local.entry_ttl = allowance.max(WAITER_TTL));
    }

    /// Returns a guard that keeps the claim's queue entry from expiring.
    pub(crate) fn keep_position(&self, id: ClaimId) -> Option<Arc<()>> {
        self.lock().active.get(&id).map(|local| local.position_guard.clone())
    }

    /// Returns the expired claims, including those whose nodes could not be deleted earlier. They cannot be
    /// granted until their cleanup is [done](Self::finish_expiry).
    pub(crate) fn expired(&self, now: BootTime) -> Vec<(ClaimId, LocalClaim)> {
        let mut table = self.lock();
        let Table { active, expiring, .. } = &mut *table;
        expiring.extend(active.extract_if(|_, local| local.has_expired(now)));
        expiring.iter().map(|(id, local)| (*id, local.clone())).collect()
    }

    /// Returns `Some` if the claim has expired and its node may still exist. The inner value is its grant, if
    /// it had one.
    pub(crate) fn expiring(&self, id: ClaimId) -> Option<Option<LocalGrant>> {
        self.lock().expiring.get(&id).map(|local| local.granted.clone())
    }

    pub(crate) fn finish_expiry(&self, id: ClaimId) {
        self.lock().expiring.remove(&id);
    }

    pub(crate) fn forget(&self, id: ClaimId) -> Option<LocalClaim> {
        self.lock().active.remove(&id)
    }

    /// Marks an id as ended, so that it is not granted again, and forgets ids that have been remembered long
    /// enough.
    pub(crate) fn end(&self, id: ClaimId, now: BootTime, retention: Duration) {
        let mut table = self.lock();
        table.active.remove(&id);
        let until = now.after(retention);
        table.ended.insert(id, until);
        table.order.push_back((until, id));
        while let Some((until, oldest)) = table.order.front().copied()
            && (until <= now || table.order.len() > MAX_ENDED)
        {
            table.order.pop_front();
            if table.ended.get(&oldest).is_some_and(|other| *other == until) {
                table.ended.remove(&oldest);
            }
        }
    }

    pub(crate) fn has_ended(&self, id: ClaimId) -> bool {
        self.lock().ended.contains_key(&id)
    }
}
