//! Converting a held lease to another share: upgrades and downgrades.

use super::claims::{Minted, mint};
use super::{Moment, Queue, QueueEntry, Rejection};
use crate::{BootTime, Claim, Counter, Grant, LockMode, QueuePolicy, State, Verdict, admit};

impl Queue {
    /// Handles a claim that already holds the lock: a repeat or a conversion.
    pub(super) fn restate(
        &mut self,
        at: Moment,
        index: usize,
        claim: &Claim,
        counter: &mut Counter,
    ) -> Result<State, Rejection> {
        let member = &mut self.members[index];
        let held = member.share;
        // Otherwise a delayed earlier request could downgrade the current writer without its knowledge.
        if claim.reshape < member.reshape && !crate::fault!("old_statement_counts") {
            return Err(Rejection::Outdated);
        }
        if held.disagrees(claim.share) {
            return Err(Rejection::Disagrees { theirs: held });
        }
        // A smaller amount under a different limit may still conflict, such as two of three permits alongside
        // five readers.
        if held.of() != claim.share.of() {
            return Err(Rejection::OtherKind { held });
        }
        if claim.share.take() > held.take() {
            if !held.excludes(held) && !crate::fault!("readers_upgrade") {
                return Err(Rejection::CannotGrow { held });
            }
            return self.grow(at, index, claim, counter);
        }
        member.reshape = claim.reshape;
        // Cancel any pending upgrade, which may unblock the waiters behind it.
        let gave_up = member.wanted.take().is_some();
        if gave_up || claim.share != held {
            member.share = claim.share;
            self.version += 1;
        }
        Ok(self.repeat(at, index, claim, counter))
    }

    /// Upgrades a lease. Waits only for the other holders, because queued waiters may be waiting for this
    /// lease.
    fn grow(
        &mut self,
        at: Moment,
        index: usize,
        claim: &Claim,
        counter: &mut Counter,
    ) -> Result<State, Rejection> {
        let others = self.other_holders(index, |_| true);
        let in_the_way = if let Some(shut) = &self.shut {
            // A reader that is presumed dead may still be reading, so an upgrade waits like a new
            // acquisition.
            Some(State::Closed(shut.closure(at.boot)))
        } else if admit(&others, claim.share) != Verdict::Admit {
            let retry_after = self.first_holder_to_lapse(index).map(|until| until.since(at.boot));
            Some(State::Waiting { ahead: u32::try_from(others.len()).ok(), retry_after })
        } else {
            None
        };
        if let Some(state) = in_the_way {
            // A try leaves no pending upgrade, and cancels an earlier one: the latest request wins.
            let wanted = (claim.turn != QueuePolicy::Now).then_some(claim.share);
            let member = &mut self.members[index];
            member.reshape = claim.reshape;
            if std::mem::replace(&mut member.wanted, wanted) != wanted {
                self.version += 1;
            }
            return Ok(state);
        }
        // Writes get a new token, so that they are fenced from a reader that was paused under an older one.
        let token = match mint(at, claim, 1, counter)? {
            Minted::Run(token, _) => token,
            Minted::Refused(state) => return Ok(state),
        };
        let member = &mut self.members[index];
        (member.share, member.wanted, member.reshape) = (claim.share, None, claim.reshape);
        if let Some(held) = &mut member.held {
            (held.token, held.first, held.run) = (token, token, 1);
        }
        self.version += 1;
        let ttl = self.members[index].until.since(at.boot);
        Ok(State::Granted(Grant { token, tokens: 1, ttl }))
    }

    /// Returns the shares of the other holders for which `counts` is true.
    pub(super) fn other_holders(&self, index: usize, counts: impl Fn(&QueueEntry) -> bool) -> Vec<LockMode> {
        let members = self.members.iter().enumerate();
        let others = members.filter(|(other, member)| *other != index && member.held.is_some());
        others.filter(|(_, member)| counts(member)).map(|(_, member)| member.share).collect()
    }

    fn first_holder_to_lapse(&self, index: usize) -> Option<BootTime> {
        let members = self.members.iter().enumerate();
        let others = members.filter(|(other, member)| *other != index && member.held.is_some());
        others.map(|(_, member)| member.until).min()
    }
}
