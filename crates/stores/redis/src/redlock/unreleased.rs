//! Tracks releases that individual nodes have not acknowledged, so that `close` can report which locks may
//! remain held.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Claim, ClaimId, LockName};

use super::claim::id_lifetime;
use super::prune;

#[derive(Debug, Default)]
pub(super) struct Unreleased {
    claims: Mutex<HashMap<ClaimId, Entry>>,
    /// The TTL of each claim that was recently sent or renewed, and when to forget it. A release names only the id.
    ttls: Mutex<HashMap<ClaimId, (Duration, BootTime)>>,
}

#[derive(Debug)]
struct Entry {
    name: LockName,
    expires: BootTime,
    /// The node of each release in flight. A node may appear more than once.
    nodes: Vec<usize>,
}

/// One release on one node. Dropping it means that the node has acknowledged it, or that the claim has expired.
pub(super) struct Pending {
    all: Arc<Unreleased>,
    id: ClaimId,
    node: usize,
}

impl Unreleased {
    fn claims(&self) -> MutexGuard<'_, HashMap<ClaimId, Entry>> {
        self.claims.lock().ignore_poison()
    }

    /// Records the TTL of a claim that is about to be sent or renewed.
    pub(super) fn sending(&self, claim: &Claim, now: BootTime) {
        let mut ttls = self.ttls.lock().ignore_poison();
        prune(&mut ttls, |(_, until)| *until > now);
        ttls.insert(claim.id, (claim.ttl, now.after(id_lifetime(claim.ttl))));
    }

    /// Returns the TTL of a claim, if this client has sent it.
    pub(super) fn ttl(&self, id: ClaimId) -> Option<Duration> {
        self.ttls.lock().ignore_poison().get(&id).map(|(ttl, _)| *ttl)
    }

    /// Forgets the TTL of a claim that a majority has released.
    pub(super) fn forget(&self, id: ClaimId) {
        self.ttls.lock().ignore_poison().remove(&id);
    }

    pub(super) fn track(
        self: &Arc<Self>,
        name: &LockName,
        id: ClaimId,
        node: usize,
        expires: BootTime,
    ) -> Pending {
        let new = || Entry { name: name.clone(), expires, nodes: Vec::new() };
        self.claims().entry(id).or_insert_with(new).nodes.push(node);
        Pending { all: self.clone(), id, node }
    }

    /// The locks with a claim that may remain on at least `nodes` nodes, and for how long.
    pub(super) fn on_at_least(&self, nodes: usize, now: BootTime) -> BTreeMap<LockName, Duration> {
        let mut locks = BTreeMap::<LockName, Duration>::new();
        for entry in self.claims().values_mut() {
            entry.nodes.sort_unstable();
            entry.nodes.dedup();
            if entry.nodes.len() >= nodes && entry.expires > now {
                let longest = locks.entry(entry.name.clone()).or_default();
                *longest = entry.expires.since(now).max(*longest);
            }
        }
        locks
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let mut claims = self.all.claims();
        let Some(entry) = claims.get_mut(&self.id) else { return };
        entry.nodes.retain(|node| *node != self.node);
        if entry.nodes.is_empty() {
            claims.remove(&self.id);
        }
    }
}
