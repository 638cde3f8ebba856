//! Passing a lease to another owner without the lock becoming free.

use std::sync::Arc;

use super::claims::{Allocation, allocate_tokens};
use super::{Held, Moment, Queue, QueueEntry, Rejection, TOMBSTONE_TTL};
use crate::{Claim, ClaimId, Counter, Grant, State};

impl Queue {
    /// Replaces the holder `old` with `claim`, which may have been waiting.
    pub(super) fn transfer(
        &mut self,
        at: Moment,
        old: ClaimId,
        claim: &Claim,
        counter: &mut Counter,
        life: Option<Arc<str>>,
    ) -> Result<State, Rejection> {
        let holds = |entry: &QueueEntry| entry.id == old && entry.held.is_some();
        let held = self.members.iter().find(|entry| holds(entry));
        let Some((current_mode, place, old_ttl)) =
            held.map(|entry| (entry.lock_mode, entry.position, entry.ttl))
        else {
            // The result is final: a duplicate of this request must not take over a later grant to the old
            // id.
            self.withdraw(claim.id);
            self.add_tombstone(claim.id, at.boot.after(TOMBSTONE_TTL));
            return Ok(State::Spent);
        };
        // Otherwise a retry after a lost response would change the share.
        if current_mode != claim.lock_mode {
            return Err(Rejection::OtherShare { stands: current_mode });
        }
        let (token, tokens) = match allocate_tokens(at, claim, claim.tokens, counter)? {
            Allocation::Range(token, tokens) => (token, tokens),
            Allocation::Refused(state) => return Ok(state),
        };
        let held = Some(Held { token, first: token, tokens, since: at.boot, renewals: 0, tenure: 1 });
        let until = at.boot.after(claim.ttl);
        let successor = QueueEntry { until, held, ..QueueEntry::waiting(at.boot, claim, place, life) };
        self.withdraw(claim.id);
        let Some(old_index) = self.members.iter().position(holds) else { return Ok(State::Spent) };
        if crate::fault!("transfer_keeps_old_owner") {
            self.members.insert(old_index + 1, successor);
        } else {
            self.members[old_index] = successor;
            self.add_tombstone(old, at.boot.after(old_ttl + TOMBSTONE_TTL));
        }
        self.version += 1;
        Ok(State::Granted(Grant { token, tokens, ttl: claim.ttl }))
    }

    /// Removes the queue entry with this id, if there is one.
    fn withdraw(&mut self, id: ClaimId) {
        let before = self.members.len();
        self.members.retain(|entry| entry.id != id);
        if self.members.len() != before {
            self.version += 1;
        }
    }
}
