//! A queued client: when it polls, how it handles responses, and how long its silence may block others.

use leasehold_core::{
    BootTime, Claim, Grant, LONG_WAIT, Note, QueueEntry, QueuePolicy, Readiness, ReleaseMode, Renewal,
    SHORT_GRANT, State, Tenure, Token, Verdict, WAITER_TTL, Watch, admit, valid_until,
};

use super::config::{UNHEARD, in_millis};
use super::{Mutant, QueueModel, World, millis};
use crate::clock::at_millis;
use crate::claims::{self, Id, claim_id};

/// The client's current phase.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No active claim.
    #[default]
    Idle,
    /// Waiting for the lock.
    Waiting {
        /// The claim id.
        id: Id,
        /// The claim whose lease is being transferred to this one.
        succeeds: Option<Id>,
        /// Whether the store has confirmed a queue position.
        placed: bool,
    },
    /// The lock was granted. The lease may have expired unnoticed.
    Holding {
        /// The claim id.
        id: Id,
        /// The fencing token.
        token: Token,
        /// The client's validity deadline.
        until: BootTime,
        /// When the lease expires in the store.
        ends: u32,
    },
    /// No longer using the lock, but renewing until the successor has the lease.
    Giving {
        /// The claim id.
        id: Id,
        /// The fencing token.
        token: Token,
    },
    /// Crashed permanently.
    Dead,
}

/// A client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The client's current phase.
    pub phase: Phase,
    /// Number of claims so far.
    pub claims: u8,
    /// When the client next acts without a notification.
    pub next: u32,
    /// When the client's pause ends.
    pub wakes: u32,
    /// When the store first saw the client waiting.
    pub since: Option<u32>,
    /// When the store last received the client's claim.
    pub heard: u32,
}

impl Client {
    pub(super) fn is_alive(&self) -> bool {
        !matches!(self.phase, Phase::Idle | Phase::Dead)
    }

    pub(super) fn is_awake(&self, time: u32) -> bool {
        self.phase != Phase::Dead && self.wakes <= time
    }

    /// Returns whether the client believes that it holds the lock.
    pub(super) fn holds(&self, now: BootTime) -> bool {
        now < self.until()
    }

    /// Returns whether the client still has its queue position. A paused client eventually loses it.
    fn stands(&self, time: u32) -> bool {
        self.wakes <= self.heard || time < self.heard + in_millis(WAITER_TTL)
    }

    pub(super) fn until(&self) -> BootTime {
        if let Phase::Holding { until, .. } = self.phase { until } else { BootTime::default() }
    }
}

impl QueueModel {
    /// Returns the store's notification state for a waiter, unless the waiter is paused.
    fn ruling(&self, world: &World, client: &Client) -> Option<Readiness> {
        let Phase::Waiting { id, placed: true, .. } = client.phase else { return None };
        if !client.is_awake(world.time) || self.is(Mutant::WakesNobody) {
            return None;
        }
        Some(world.line.rule(at_millis(world.time), Watch::Turn(claim_id(id))))
    }

    /// Returns when the store next checks whether the waiter's turn has come.
    pub(super) fn looks_at(&self, world: &World, client: &Client) -> Option<u32> {
        match self.ruling(world, client)? {
            Readiness::NotBefore(at) if !self.is(Mutant::LooksOnlyAtReleases) => Some(millis(at)),
            _ => None,
        }
    }

    /// Returns whether the client has an action due now.
    pub(super) fn is_due(&self, world: &World, client: &Client) -> bool {
        let told = || self.ruling(world, client) == Some(Readiness::Ready);
        client.is_alive() && (client.next <= world.time || told())
    }

    pub(super) fn want(&self, world: &mut World, number: u8, succeeds: Option<Id>) {
        let time = world.time;
        let client = &mut world.clients[usize::from(number)];
        client.claims += 1;
        client.phase = Phase::Waiting { id: (number, client.claims), succeeds, placed: false };
        (client.next, client.since) = (time, None);
    }

    /// Executes the client's claim, and delivers the response if `hears` is set.
    pub(super) fn claim(&self, world: &mut World, number: u8, hears: bool) {
        let at = world.now();
        let time = world.time;
        let client = &mut world.clients[usize::from(number)];
        let Phase::Waiting { mut id, succeeds, placed } = client.phase else { return };
        if placed && self.is(Mutant::AsksAnew) {
            client.claims += 1;
            id = (number, client.claims);
        }
        world.line.sweep(at.boot, |_| false);
        if self.is(Mutant::NewcomersFirst) {
            for member in &mut world.line.members {
                (member.since, member.turn) = (at.boot, QueuePolicy::Any);
            }
        }
        let mine = world.line.members.iter().position(|member| member.id == claim_id(id));
        let again = mine.is_some_and(|index| world.line.members[index].held.is_some());
        let (share, turn) = (self.share(number), self.turn(number));
        let succeeds_id = succeeds.map(claim_id);
        let claim = Claim { share, turn, succeeds: succeeds_id, ..claims::claim(id, self.ttl) };
        let answer = world.line.claim(at, &claim, &mut world.counter, None);
        self.prolong(world, id, mine.is_some());
        let client = &mut world.clients[usize::from(number)];
        let since = client.since.filter(|_| client.stands(time)).unwrap_or(time);
        client.heard = time;
        if let Ok(State::Granted(grant)) = &answer
            && !again
        {
            self.note(world, number, grant.token, mine.map(|_| since), succeeds);
        }
        // A granted claim is no longer waiting, even if the response is lost.
        let waits = |member: &QueueEntry| member.id == claim_id(id) && member.held.is_none();
        let waits = world.line.members.iter().any(waits);
        let client = &mut world.clients[usize::from(number)];
        client.since = Some(since).filter(|_| waits);
        client.phase = Phase::Waiting { id, succeeds, placed: placed && hears };
        if !hears {
            client.next = time + UNHEARD;
            world.excuse(UNHEARD);
            return;
        }
        match answer {
            Ok(State::Granted(Grant { token, ttl, .. })) => {
                let short = ttl < self.ttl;
                let believed = if self.is(Mutant::BelievesInTheWhole) { self.ttl } else { ttl };
                let until = valid_until(at.boot, believed);
                client.phase = Phase::Holding { id, token, until, ends: time + in_millis(ttl) };
                // A short grant is renewed immediately.
                let renews = !short || self.is(Mutant::BelievesInTheWhole);
                client.next = time + if renews { in_millis(self.ttl) / 3 } else { 0 };
            }
            // A spent successor claim means the transfer expired. Any other was granted while the client was
            // paused.
            Ok(State::Spent) if succeeds.is_some() => client.phase = Phase::Idle,
            Ok(State::Spent) if client.claims < self.claims => self.want(world, number, None),
            Ok(State::Spent) | Err(_) => client.phase = Phase::Idle,
            Ok(_) => {
                client.phase = Phase::Waiting { id, succeeds, placed: true };
                let refreshes =
                    if self.is(Mutant::RefreshesSeldom) { WAITER_TTL * 2 } else { WAITER_TTL / 3 };
                client.next = time + in_millis(refreshes);
            }
        }
    }

    /// Applies the mutants that extend a queue position, or a waiter's grant, to a full TTL.
    fn prolong(&self, world: &mut World, id: Id, stood: bool) {
        let until = at_millis(world.time).after(self.ttl);
        let Some(member) = world.line.members.iter_mut().find(|member| member.id == claim_id(id)) else {
            return;
        };
        let waits = member.held.is_none();
        if (waits && self.is(Mutant::PlacesLast)) || (!waits && stood && self.is(Mutant::GrantsWhole)) {
            member.until = until;
        }
    }

    /// Records a grant. `waited` is when the client began to wait, if it did.
    fn note(&self, world: &mut World, number: u8, token: Token, waited: Option<u32>, succeeds: Option<Id>) {
        let time = world.time;
        world.fallen |= world.highest >= Some(token);
        world.highest = Some(token);
        if let Some((heir, until)) = world.left_to {
            let excludes = admit(&[self.share(heir)], self.share(number)) != Verdict::Admit;
            world.broken_into |= heir != number && time < until && excludes;
            world.left_to = None;
        }
        if succeeds.is_some() {
            world.seen.inherited = true;
            return;
        }
        let share = self.share(number);
        let since = waited.unwrap_or(time);
        for (other, client) in (0..).zip(&world.clients) {
            let excludes = other != number && admit(&[share], self.share(other)) != Verdict::Admit;
            let earlier = client.since.filter(|other| *other < since && excludes);
            let Some(earlier) = earlier else { continue };
            match client.phase {
                Phase::Waiting { succeeds: None, .. } => {}
                Phase::Dead => {
                    world.seen.passed_over = true;
                    continue;
                }
                _ => continue,
            }
            let stands = client.stands(time);
            let fair = self.turn(number) == QueuePolicy::Fifo || self.turn(other) == QueuePolicy::Fifo;
            let long = time >= earlier + in_millis(LONG_WAIT);
            let first = waited.is_some() || fair || long;
            world.overtaken |= stands && first;
            world.seen.slipped_in |= stands && !first;
        }
        world.seen.served |= waited.is_some();
    }

    pub(super) fn renew(&self, world: &mut World, number: u8) {
        let at = world.now();
        let time = world.time;
        world.line.sweep(at.boot, |_| false);
        let client = &mut world.clients[usize::from(number)];
        let (id, token) = match client.phase {
            Phase::Holding { id, token, until, .. } if at.boot < until => (id, token),
            Phase::Giving { id, token } => (id, token),
            _ => {
                client.phase = Phase::Idle;
                return;
            }
        };
        let tenure = Tenure { count: 1, token, note: Note::NONE };
        let Renewal::Kept { ttl, .. } = world.line.renew(at, claim_id(id), &tenure) else {
            client.phase = Phase::Idle;
            return;
        };
        if let Phase::Holding { until, ends, .. } = &mut client.phase {
            (*until, *ends) = (valid_until(at.boot, ttl), time + in_millis(ttl));
        }
        client.next = time + in_millis(ttl) / 3;
    }

    /// Releases or cancels the client's claim.
    pub(super) fn leave(&self, world: &mut World, number: u8) {
        let now = at_millis(world.time);
        world.line.sweep(now, |_| false);
        let client = &mut world.clients[usize::from(number)];
        if let Phase::Waiting { id, .. } | Phase::Holding { id, .. } | Phase::Giving { id, .. } = client.phase
        {
            if matches!(client.phase, Phase::Giving { .. }) {
                world.left_to = None;
            }
            world.line.release(now, claim_id(id), ReleaseMode::Open);
        }
        client.phase = Phase::Idle;
    }

    /// Transfers the client's lease to `heir`. The client stops treating it as held.
    pub(super) fn give(&self, world: &mut World, number: u8, heir: u8) {
        let client = &mut world.clients[usize::from(number)];
        let Phase::Holding { id, token, until, .. } = client.phase else { return };
        if !self.is(Mutant::GiverBelieves) {
            client.phase = Phase::Giving { id, token };
        }
        let mut succeeds = Some(id);
        if self.is(Mutant::GivesByRelease) {
            self.leave(world, number);
            succeeds = None;
        }
        world.left_to = Some((heir, millis(until)));
        self.want(world, heir, succeeds);
    }

    /// Allows the lock to stay idle for as long as this client's crash or pause can block it.
    pub(super) fn fall_silent(&self, world: &mut World, number: u8) {
        let costs = match world.clients[usize::from(number)].phase {
            Phase::Idle | Phase::Dead => return,
            Phase::Waiting { placed: true, .. } => in_millis(WAITER_TTL.max(SHORT_GRANT)),
            Phase::Holding { ends, .. } => ends.saturating_sub(world.time),
            // A newcomer is granted the full TTL, even if the response was lost.
            Phase::Waiting { placed: false, .. } | Phase::Giving { .. } => in_millis(self.ttl),
        };
        world.excuse(costs);
    }
}
