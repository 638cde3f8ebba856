//! Converting a held lease to another share: upgrades and downgrades.

use super::claims::{Allocation, allocate_tokens};
use super::{Moment, Queue, QueueEntry, Rejection};
use crate::{BootTime, Claim, Counter, Grant, LockMode, QueuePolicy, State, Verdict, admit};

impl Queue {
    /// Handles a claim that already holds the lock: a repeat or a conversion.
    pub(super) fn repeat_or_convert(
        &mut self,
        at: Moment,
        index: usize,
        claim: &Claim,
        counter: &mut Counter,
    ) -> Result<State, Rejection> {
        let entry = &mut self.members[index];
        let held = entry.lock_mode;
        // Otherwise a delayed earlier request could downgrade the current writer without its knowledge.
        if claim.mode_sequence < entry.mode_sequence && !crate::fault!("stale_conversion_applied") {
            return Err(Rejection::Outdated);
        }
        // A smaller amount under a different limit may still conflict, such as two of three permits alongside
        // five readers.
        if held.of() != claim.lock_mode.of() {
            return Err(Rejection::OtherKind { held });
        }
        if claim.lock_mode.take() > held.take() {
            if !held.excludes(held) && !crate::fault!("plain_reader_can_upgrade") {
                return Err(Rejection::CannotGrow { held });
            }
            return self.upgrade(at, index, claim, counter);
        }
        entry.mode_sequence = claim.mode_sequence;
        // Cancel any pending upgrade, which may unblock the waiters behind it.
        let cancelled_upgrade = entry.upgrade_to.take().is_some();
        if cancelled_upgrade || claim.lock_mode != held {
            entry.lock_mode = claim.lock_mode;
            self.version += 1;
        }
        Ok(self.repeat(at, index, claim, counter))
    }

    /// Upgrades a lease. Waits only for the other holders, because queued waiters may be waiting for this
    /// lease.
    fn upgrade(
        &mut self,
        at: Moment,
        index: usize,
        claim: &Claim,
        counter: &mut Counter,
    ) -> Result<State, Rejection> {
        let others = self.other_holders(index, |_| true);
        let blocked = if let Some(cooldown) = &self.cooldown {
            // A reader that is presumed dead may still be reading, so an upgrade waits like a new
            // acquisition.
            Some(State::Closed(cooldown.to_cooldown(at.boot)))
        } else if admit(&others, claim.lock_mode) != Verdict::Admit {
            let retry_after = self.first_holder_expiry(index).map(|until| until.since(at.boot));
            Some(State::Waiting { ahead: u32::try_from(others.len()).ok(), retry_after })
        } else {
            None
        };
        if let Some(state) = blocked {
            // A try leaves no pending upgrade, and cancels an earlier one: the latest request wins.
            let wanted = (claim.queue_policy != QueuePolicy::Now).then_some(claim.lock_mode);
            let entry = &mut self.members[index];
            entry.mode_sequence = claim.mode_sequence;
            if std::mem::replace(&mut entry.upgrade_to, wanted) != wanted {
                self.version += 1;
            }
            return Ok(state);
        }
        // Writes get a new token, so that they are fenced from a reader that was paused under an older one.
        let token = match allocate_tokens(at, claim, 1, counter)? {
            Allocation::Range(token, _) => token,
            Allocation::Refused(state) => return Ok(state),
        };
        let entry = &mut self.members[index];
        entry.lock_mode = claim.lock_mode;
        entry.upgrade_to = None;
        entry.mode_sequence = claim.mode_sequence;
        if let Some(held) = &mut entry.held {
            held.token = token;
            held.first = token;
            held.tokens = 1;
        }
        self.version += 1;
        let ttl = self.members[index].until.since(at.boot);
        Ok(State::Granted(Grant { token, tokens: 1, ttl }))
    }

    /// Returns the shares of the other holders for which `counts` is true.
    pub(super) fn other_holders(&self, index: usize, counts: impl Fn(&QueueEntry) -> bool) -> Vec<LockMode> {
        let members = self.members.iter().enumerate();
        let others = members.filter(|(other, entry)| *other != index && entry.held.is_some());
        others.filter(|(_, entry)| counts(entry)).map(|(_, entry)| entry.lock_mode).collect()
    }

    fn first_holder_expiry(&self, index: usize) -> Option<BootTime> {
        let members = self.members.iter().enumerate();
        let others = members.filter(|(other, entry)| *other != index && entry.held.is_some());
        others.map(|(_, entry)| entry.until).min()
    }
}
