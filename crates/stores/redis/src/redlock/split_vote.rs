//! Distinguishes a held lock from a split vote, in which each contender won some nodes and none won a
//! majority.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_core::{
    Backoff, Claim, ClaimId, Code, Op, QueuePolicy, Result, Snapshot, State, StoreError, StoreErrorKind,
};

use super::Quorum;
use super::inspect;

/// Maximum consecutive split votes before a non-waiting acquire fails.
const MAX_SPLITS: u32 = 12;
/// The intervals for polling a minority claim that may belong to a contender.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::MAX);

/// The reason a claim lost its vote.
enum Obstacle {
    /// A lease or cooldown that has, or may have, a majority.
    Holder,
    /// Contenders that have withdrawn, or a holder that has left.
    Gone,
    /// Leftover claims that persist although none can have a majority.
    Leftovers,
}

impl Quorum {
    /// Returns the state of a claim that lost its vote and was withdrawn: `Waiting` if there is a holder, or
    /// `Spent` after a split vote, which makes the caller retry with a new ID. `silent` is the number of
    /// nodes that failed in the vote.
    pub(super) async fn after_defeat(&self, claim: &Claim, silent: usize) -> Result<State> {
        let obstacle = self.obstacle(claim, silent).await;
        let mut splits = 0;
        self.update_cache(&claim.name, |cache| {
            let again = matches!(obstacle, Ok(Obstacle::Gone)) && cache.splits < MAX_SPLITS;
            cache.splits = if again { cache.splits + 1 } else { 0 };
            splits = cache.splits;
            cache.behind_holder = matches!(obstacle, Ok(Obstacle::Holder)).then_some(claim.id);
        });
        if splits > 0 {
            self.mark_spent(claim);
            self.back_off(splits).await;
            return Ok(State::Spent);
        }
        // A waiter retries anyway, so it needs no error.
        if claim.queue_policy != QueuePolicy::Now || matches!(obstacle?, Obstacle::Holder) {
            return Ok(State::Waiting { ahead: None, retry_after: None });
        }
        Err(StoreError::new(StoreErrorKind::Unavailable, Op::Claim, self)
            .about(&claim.name)
            .with_message("the vote is split: no client holds a majority of the nodes, and too few are free")
            .code(Code::QUORUM)
            .help("try again: abandoned claims expire with their TTL")
            .into())
    }

    /// Whether this is a waiter that has already found a holder.
    pub(super) fn waits_behind_holder(&self, claim: &Claim) -> bool {
        let behind = self.cache().get(&claim.name).and_then(|cache| cache.behind_holder);
        claim.queue_policy != QueuePolicy::Now && behind == Some(claim.id)
    }

    async fn obstacle(&self, claim: &Claim, silent: usize) -> Result<Obstacle> {
        let clock = &self.0.clock;
        let nodes = self.0.nodes.len();
        let needed = self.majority_size();
        // After this long, a contender has received every response and has withdrawn.
        let settled = self.timeout_for(claim.ttl) * 2;
        let started = clock.now();
        let mut backoff = POLL_BACKOFF;
        let mut before = None;
        loop {
            let snapshots = self.snapshots(&claim.name, nodes - silent).await?;
            let claims = others(&snapshots, claim.id);
            let cooldowns = snapshots.iter().filter(|(_, snapshot)| snapshot.closed.is_some()).count();
            if cooldowns >= needed || claims.values().any(|(count, _)| *count >= needed) {
                return Ok(Obstacle::Holder);
            }
            let ids: Vec<ClaimId> = claims.keys().copied().collect();
            if (ids.is_empty() && cooldowns == 0) || *before.get_or_insert_with(|| ids.clone()) != ids {
                return Ok(Obstacle::Gone);
            }
            // The nodes that do not answer may complete a majority.
            let possible = |count: usize| count > 0 && count + nodes - snapshots.len() >= needed;
            let watched = clock.now().since(started);
            let stays = |(count, age): &(usize, Duration)| possible(*count) && watched.max(*age) >= settled;
            if possible(cooldowns) || claims.values().any(stays) {
                return Ok(Obstacle::Holder);
            }
            if watched >= settled {
                return Ok(Obstacle::Leftovers);
            }
            clock.sleep_until(clock.now().after(backoff.next_delay().min(settled - watched))).await;
        }
    }
}

/// Returns the node count and age of each claim other than `own`.
fn others(snapshots: &[(usize, Snapshot)], own: ClaimId) -> BTreeMap<ClaimId, (usize, Duration)> {
    let holders = inspect::holders(snapshots).into_iter().filter(|(id, _)| *id != own);
    let summary = holders.map(|(id, entries)| {
        (id, (entries.len(), entries.iter().map(|entry| entry.age).max().unwrap_or_default()))
    });
    summary.collect()
}
