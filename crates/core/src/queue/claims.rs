//! Granting, renewing and releasing claims.

use std::sync::Arc;
use std::time::Duration;

use super::{
    Held, LONG_WAIT, Moment, Queue, QueueEntry, Rejection, SHORT_GRANT, StoredCooldown, TOMBSTONE_TTL,
    WAITER_TTL,
};
use crate::{
    BootTime, Claim, ClaimId, Counter, Grant, LockDelay, LockMode, Owner, QueuePolicy, Release, ReleaseMode,
    Renewal, State, Tenure, Token, Verdict, admit,
};

impl Queue {
    /// Grants, queues or refreshes a claim. The queue must have been [swept](Self::sweep) at the same time
    /// `at`.
    ///
    /// # Errors
    ///
    /// Fails if the claim is rejected. Nothing has changed in that case.
    pub fn claim(
        &mut self,
        at: Moment,
        claim: &Claim,
        counter: &mut Counter,
        life: Option<Arc<str>>,
    ) -> Result<State, Rejection> {
        if claim.not_after.is_some_and(|last| at.wall > last) {
            return Err(Rejection::Late);
        }
        if self.tombstones.contains(claim.id) {
            return Ok(State::Spent);
        }
        let mine = self.members.iter().position(|entry| entry.id == claim.id);
        if let Some(index) = mine.filter(|index| self.members[*index].held.is_some()) {
            return self.repeat_or_convert(at, index, claim, counter);
        }
        if let Some(old) = claim.succeeds {
            return self.transfer(at, old, claim, counter, life);
        }
        if let Some(index) = mine {
            let current_mode = self.members[index].lock_mode;
            if current_mode != claim.lock_mode {
                return Err(Rejection::OtherShare { stands: current_mode });
            }
            self.members[index].until = at.boot.after(WAITER_TTL);
            self.members[index].renewed = at.boot;
        }
        if let Some(cooldown) = &self.cooldown {
            let remaining = cooldown.to_cooldown(at.boot);
            if mine.is_none() {
                self.join(at.boot, claim, life);
            }
            return Ok(State::Closed(remaining));
        }
        let ahead = match mine {
            Some(index) => self.ahead_of(index),
            None => self.ahead_of_newcomer(at.boot, claim.queue_policy),
        };
        if admit(&ahead, claim.lock_mode) != Verdict::Admit {
            let retry_after = self.first_expiry_ahead(mine).map(|until| until.since(at.boot));
            let mine = mine.or_else(|| self.join(at.boot, claim, life));
            let ahead = mine.map_or(ahead.len(), |index| self.ahead_of(index).len());
            return Ok(State::Waiting { ahead: u32::try_from(ahead).ok(), retry_after });
        }
        self.grant(at, claim, mine, counter, life)
    }

    /// Like [`claim`](Self::claim), but a queue entry or a new grant lasts at least `allowance`. No grant exceeds the
    /// claim's TTL, and a repeated grant is not extended.
    pub(crate) fn claim_with_allowance(
        &mut self,
        at: Moment,
        claim: &Claim,
        allowance: Duration,
        counter: &mut Counter,
        life: Option<Arc<str>>,
    ) -> Result<State, Rejection> {
        let was_held = self.is_held_by(claim.id);
        let mut state = self.claim(at, claim, counter, life)?;
        if !was_held {
            let lifetime = match &mut state {
                State::Granted(grant) => {
                    grant.ttl = grant.ttl.max(allowance.min(claim.ttl));
                    grant.ttl
                }
                _ => allowance,
            };
            self.keep_until(claim.id, at.boot.after(lifetime));
        }
        Ok(state)
    }

    /// Like [`claim`](Self::claim), but a new grant has the claim's full TTL, even after a wait. A queue entry and a
    /// repeated grant last no longer than usual.
    pub(crate) fn claim_when_woken(
        &mut self,
        at: Moment,
        claim: &Claim,
        counter: &mut Counter,
        life: Option<Arc<str>>,
    ) -> Result<State, Rejection> {
        let was_held = self.is_held_by(claim.id);
        let mut state = self.claim(at, claim, counter, life)?;
        if !was_held && let State::Granted(grant) = &mut state {
            grant.ttl = claim.ttl;
            self.keep_until(claim.id, at.boot.after(claim.ttl));
        }
        Ok(state)
    }

    fn is_held_by(&self, id: ClaimId) -> bool {
        self.members.iter().any(|entry| entry.id == id && entry.held.is_some())
    }

    /// Makes an entry last at least until this time.
    fn keep_until(&mut self, id: ClaimId, until: BootTime) {
        if let Some(entry) = self.members.iter_mut().find(|entry| entry.id == id) {
            entry.until = entry.until.max(until);
        }
    }

    fn grant(
        &mut self,
        at: Moment,
        claim: &Claim,
        mine: Option<usize>,
        counter: &mut Counter,
        life: Option<Arc<str>>,
    ) -> Result<State, Rejection> {
        let (token, tokens) = match allocate_tokens(at, claim, claim.tokens, counter)? {
            Allocation::Range(token, tokens) => (token, tokens),
            Allocation::Refused(state) => return Ok(state),
        };
        // Only a claim that has waited may belong to a process that died unnoticed.
        let waited = mine.is_some() && !crate::fault!("waiter_granted_full_ttl");
        let ttl = if waited { claim.ttl.min(SHORT_GRANT) } else { claim.ttl };
        let index = mine.unwrap_or_else(|| self.push(at.boot, claim, life));
        let entry = &mut self.members[index];
        entry.until = at.boot.after(ttl);
        entry.renewed = at.boot;
        let since = at.boot;
        entry.held = Some(Held { token, first: token, tokens, since, renewals: 0, tenure: 1 });
        self.version += 1;
        Ok(State::Granted(Grant { token, tokens, ttl }))
    }

    /// Repeats the grant with its remaining time. On a quorum node, raises the token to the proposed one.
    pub(super) fn repeat(&mut self, at: Moment, index: usize, claim: &Claim, counter: &mut Counter) -> State {
        let entry = &mut self.members[index];
        let Some(held) = &mut entry.held else { return State::Spent };
        if let Some(proposed) = claim.proposed {
            let raised = proposed > held.token && counter.accept(at.wall.as_micros(), proposed);
            if !raised && proposed != held.token {
                return State::Refused { counter: counter.token().unwrap_or(held.token) };
            }
            held.token = proposed;
            held.first = proposed;
            entry.until = at.boot.after(claim.ttl);
        }
        if crate::fault!("retry_extends_lease") {
            entry.until = at.boot.after(claim.ttl);
        }
        let ttl = entry.until.since(at.boot);
        State::Granted(Grant { token: held.first, tokens: held.tokens, ttl })
    }

    fn join(&mut self, now: BootTime, claim: &Claim, life: Option<Arc<str>>) -> Option<usize> {
        let joins = claim.queue_policy != QueuePolicy::Now || crate::fault!("failed_try_stays_queued");
        joins.then(|| self.push(now, claim, life))
    }

    fn push(&mut self, now: BootTime, claim: &Claim, life: Option<Arc<str>>) -> usize {
        let place = self.members.iter().map(|entry| entry.position + 1).max().unwrap_or(1);
        self.members.push(QueueEntry::waiting(now, claim, place, life));
        self.version += 1;
        self.members.len() - 1
    }

    /// Returns whether the entry at `other` is ahead of the one at `index`: it holds the lock or arrived
    /// earlier.
    pub(super) fn is_ahead(&self, other: usize, index: usize) -> bool {
        let holds = self.members[other].held.is_some();
        if crate::fault!("admission_ignores_queue") {
            return holds && other != index;
        }
        other < index || (other > index && holds)
    }

    fn ahead_of(&self, index: usize) -> Vec<LockMode> {
        let members = self.members.iter().enumerate();
        members
            .filter(|(other, _)| self.is_ahead(*other, index))
            .map(|(_, entry)| entry.reserved_mode())
            .collect()
    }

    /// Returns the shares that a claim must leave room for if it is not yet queued.
    fn ahead_of_newcomer(&self, now: BootTime, queue_policy: QueuePolicy) -> Vec<LockMode> {
        let counts = |entry: &&QueueEntry| {
            let long = now.since(entry.since) >= LONG_WAIT;
            let queued = queue_policy == QueuePolicy::Fifo || entry.queue_policy == QueuePolicy::Fifo || long;
            entry.held.is_some() || (queued && !crate::fault!("admission_ignores_queue"))
        };
        self.members.iter().filter(counts).map(QueueEntry::reserved_mode).collect()
    }

    /// Returns the earliest expiry among the entries ahead.
    pub(super) fn first_expiry_ahead(&self, mine: Option<usize>) -> Option<BootTime> {
        let index = mine.unwrap_or(self.members.len());
        let members = self.members.iter().enumerate();
        members.filter(|(other, _)| self.is_ahead(*other, index)).map(|(_, entry)| entry.until).min()
    }

    /// Renews a held claim. The queue must have been [swept](Self::sweep) at the same time `at`.
    pub fn renew(&mut self, at: Moment, id: ClaimId, tenure: &Tenure) -> Renewal {
        let now = at.boot;
        let entry = self.members.iter_mut().find(|entry| entry.id == id);
        let Some(QueueEntry { held: Some(held), until, renewed, ttl, note, .. }) = entry else {
            if crate::fault!("renew_recreates_lease") {
                return self.recreate_lease(at, id, tenure);
            }
            if crate::fault!("renew_skips_holder_check") {
                return Renewal::Kept { ttl: TOMBSTONE_TTL, server_time: Some(at.wall) };
            }
            return Renewal::Lost;
        };
        *until = now.after(*ttl);
        *renewed = now;
        *note = tenure.note.clone();
        held.renewals = held.renewals.saturating_add(1);
        held.tenure = tenure.count;
        // A renewal sent before an upgrade still carries the old token.
        held.token = held.token.max(tenure.token);
        Renewal::Kept { ttl: *ttl, server_time: Some(at.wall) }
    }

    /// Recreates a lease that is gone, as a renewal implemented by "set with a TTL" would. Only a
    /// [mutant](mod@crate::fault) calls this.
    fn recreate_lease(&mut self, at: Moment, id: ClaimId, tenure: &Tenure) -> Renewal {
        let now = at.boot;
        self.members.push(QueueEntry {
            id,
            owner: Owner::default(),
            lock_mode: LockMode::EXCLUSIVE,
            upgrade_to: None,
            mode_sequence: 0,
            queue_policy: QueuePolicy::Any,
            ttl: TOMBSTONE_TTL,
            lock_delay: LockDelay::NONE,
            note: tenure.note.clone(),
            position: self.members.iter().map(|entry| entry.position + 1).max().unwrap_or(1),
            since: now,
            until: now.after(TOMBSTONE_TTL),
            renewed: now,
            anchored: false,
            held: Some(Held {
                token: tenure.token,
                first: tenure.token,
                tokens: 1,
                since: now,
                renewals: 1,
                tenure: tenure.count,
            }),
            liveness_id: None,
        });
        Renewal::Kept { ttl: TOMBSTONE_TTL, server_time: Some(at.wall) }
    }

    /// Ends a claim, whether it is held, waiting or unknown. The queue must have been [swept](Self::sweep).
    pub fn release(&mut self, now: BootTime, id: ClaimId, mode: ReleaseMode) -> Release {
        let mine = |entry: &QueueEntry| {
            entry.id == id || (crate::fault!("release_ignores_id") && entry.held.is_some())
        };
        if !crate::fault!("release_without_tombstone") {
            self.add_tombstone(id, now.after(TOMBSTONE_TTL));
        }
        let Some(index) = self.members.iter().position(mine) else { return Release::NotHeld };
        let entry = self.members.remove(index);
        self.version += 1;
        if entry.held.is_none() {
            return Release::Withdrawn;
        }
        if let ReleaseMode::Closed { lasting, note } = mode {
            let cooldown = StoredCooldown { until: now.after(lasting), by: entry.owner, note };
            let cooldown = if lasting.is_zero() { None } else { Some(cooldown) };
            self.cooldown = self.cooldown.take().into_iter().chain(cooldown).reduce(StoredCooldown::longer);
        }
        Release::Released
    }

    /// Ends the cooldown if `by` started it, and returns whether it did. The queue must have been
    /// [swept](Self::sweep).
    pub fn end_cooldown(&mut self, by: &Owner) -> bool {
        let ended = self.cooldown.take_if(|cooldown| cooldown.by.id() == by.id()).is_some();
        self.version += u64::from(ended);
        ended
    }
}

impl QueueEntry {
    /// Creates the entry of a claim that joins the queue at `position`.
    pub(super) fn waiting(
        now: BootTime,
        claim: &Claim,
        position: u64,
        liveness_id: Option<Arc<str>>,
    ) -> Self {
        let Claim {
            name: _,
            id,
            owner,
            lock_mode,
            mode_sequence,
            queue_policy,
            ttl,
            note,
            anchored,
            lock_delay,
            succeeds: _,
            tokens: _,
            seen: _,
            proposed: _,
            not_after: _,
        } = claim;
        Self {
            id: *id,
            owner: Owner::clone(owner),
            lock_mode: *lock_mode,
            upgrade_to: None,
            mode_sequence: *mode_sequence,
            queue_policy: *queue_policy,
            ttl: *ttl,
            lock_delay: *lock_delay,
            note: note.clone(),
            position,
            since: now,
            until: now.after(WAITER_TTL),
            renewed: now,
            held: None,
            anchored: *anchored,
            liveness_id,
        }
    }
}

/// The result of allocating tokens for a new tenure.
pub(super) enum Allocation {
    /// The first token and the number of tokens.
    Range(Token, u32),
    /// The counter refused the proposed token.
    Refused(State),
}

/// Allocates the tokens for a new tenure.
pub(super) fn allocate_tokens(
    at: Moment,
    claim: &Claim,
    tokens: u32,
    counter: &mut Counter,
) -> Result<Allocation, Rejection> {
    let wall = at.wall.as_micros();
    if let Some(proposed) = claim.proposed {
        return Ok(if counter.accept(wall, proposed) {
            Allocation::Range(proposed, 1)
        } else {
            Allocation::Refused(State::Refused { counter: counter.token().unwrap_or(proposed) })
        });
    }
    let taken = if crate::fault!("token_restarts_at_one") {
        Token::new(1).map(|token| (token, 1))
    } else {
        counter.take(wall, claim.seen, tokens)
    };
    let (token, tokens) = taken.ok_or(Rejection::NoTokenLeft)?;
    Ok(Allocation::Range(token, tokens))
}
