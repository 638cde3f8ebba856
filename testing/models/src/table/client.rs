//! A SQL client. It retries under the same id, counts validity from the send time, and releases by id.

use leasehold_core::{BootTime, ServerTime, TOMBSTONE_TTL, Token, valid_until};

use super::server::{Operation, Reading, Request, Response, Stage};
use super::{Mutant, Table, World};
use crate::claims::Id;
use crate::clock::at_millis;

/// The client's current phase.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No active claim.
    #[default]
    Idle,
    /// Acquiring the lock.
    Claiming {
        /// The claim id.
        id: Id,
        /// Whether the last request was answered.
        answered: bool,
    },
    /// The lock was granted. The lease may have expired unnoticed.
    Holding {
        /// The claim id.
        id: Id,
        /// The fencing token.
        token: Token,
        /// The client's validity deadline.
        until: BootTime,
        /// When the last renewal was sent.
        renewal_sent: u32,
    },
    /// Releasing a claim that may have been granted.
    Releasing {
        /// The claim id.
        id: Id,
        /// Whether to start a cooldown.
        with_cooldown: bool,
    },
}

/// A client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The client's current phase.
    pub phase: Phase,
    /// Number of claims so far.
    pub claims: u8,
    /// Number of renewals so far.
    pub renewals: u8,
    /// The highest token that it has seen.
    pub seen: Option<Token>,
    /// The last reading of the server's clock, and when it was received.
    pub server: Option<(Reading, u32)>,
    /// Whether the current claim was sent only once, and needs no tombstone once it is granted.
    pub is_settled: bool,
}

impl Client {
    /// Returns the current claim id.
    pub(super) fn id(&self) -> Option<Id> {
        match self.phase {
            Phase::Idle => None,
            Phase::Claiming { id, .. } | Phase::Holding { id, .. } | Phase::Releasing { id, .. } => Some(id),
        }
    }

    /// Returns whether the client believes that it holds the lock.
    pub(super) fn holds(&self, time: u32) -> bool {
        matches!(self.phase, Phase::Holding { until, .. } if at_millis(time) < until)
    }

    /// Builds a claim request with its execution deadline.
    fn claim(&self, time: u32, is_woken: bool) -> Operation {
        let Some((server, received)) = self.server else {
            return Operation::Claim { not_after: None, steps: u8::MAX, seen: self.seen, is_woken };
        };
        let now = server.now + u64::from(time.saturating_sub(received));
        let not_after = Some(ServerTime::from_micros(now * 1000).after(TOMBSTONE_TTL / 2));
        Operation::Claim { not_after, steps: server.steps, seen: self.seen, is_woken }
    }
}

impl World {
    fn send(&mut self, id: Id, operation: Operation) {
        self.send_as(id, operation, Stage::Sent);
    }

    fn send_as(&mut self, id: Id, operation: Operation, stage: Stage) {
        let request = Request { id, sent: self.time, operation, stage };
        if !self.requests.contains(&request) {
            self.requests.push(request);
            // Sort, so that equivalent request sets are the same state.
            self.requests.sort_by_key(|request| (request.id, request.sent));
        }
    }

    /// Returns whether the client's current request is still pending.
    pub(super) fn has_pending_request(&self, client: u8) -> bool {
        self.requests.iter().any(|request| match self.clients[usize::from(client)].phase {
            Phase::Idle => false,
            Phase::Claiming { id, .. } => {
                request.id == id && matches!(request.operation, Operation::Claim { .. })
            }
            Phase::Holding { id, .. } => {
                request.id == id && matches!(request.operation, Operation::Renew { .. })
            }
            Phase::Releasing { id, .. } => {
                request.id == id && matches!(request.operation, Operation::Release { .. })
            }
        })
    }
}

impl Table {
    pub(super) fn acquire(&self, world: &mut World, client: u8) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        me.claims += 1;
        let id = (client, me.claims);
        me.phase = Phase::Claiming { id, answered: false };
        me.is_settled = self.uses_shortcuts(client);
        let claim = me.claim(time, false);
        let stage = if me.is_settled { Stage::Fresh } else { Stage::Sent };
        world.send_as(id, claim, stage);
    }

    /// Retries a request that was not answered or not yet granted.
    pub(super) fn retry(&self, world: &mut World, client: u8, is_woken: bool) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        match &mut me.phase {
            Phase::Claiming { answered: false, .. } if self.is(Mutant::NewId) => self.acquire(world, client),
            Phase::Claiming { id, answered } => {
                *answered = false;
                let id = *id;
                me.is_settled &= self.is(Mutant::SettledAfterRetry);
                let claim = me.claim(time, is_woken);
                world.send(id, claim);
            }
            Phase::Releasing { id, with_cooldown } => {
                let id = *id;
                let with_cooldown = *with_cooldown;
                world.send(id, Operation::Release { with_cooldown, is_settled: false });
            }
            Phase::Idle | Phase::Holding { .. } => {}
        }
    }

    pub(super) fn send_renewal(&self, world: &mut World, client: u8) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        if let Phase::Holding { id, token, renewal_sent, .. } = &mut me.phase {
            me.renewals += 1;
            *renewal_sent = time;
            let id = *id;
            let token = *token;
            world.send(id, Operation::Renew { token });
        }
    }

    /// Releases or cancels the client's claim.
    pub(super) fn send_release(&self, world: &mut World, client: u8, with_cooldown: bool) {
        let me = &mut world.clients[usize::from(client)];
        if let Some(id) = me.id() {
            let is_settled = me.is_settled && !with_cooldown && matches!(me.phase, Phase::Holding { .. });
            me.phase = Phase::Releasing { id, with_cooldown };
            me.is_settled = false;
            world.send(id, Operation::Release { with_cooldown, is_settled });
        }
    }

    /// Crashes and restarts a client with a new connection. Its in-flight requests still arrive.
    pub(super) fn die(&self, world: &mut World, client: u8) {
        let time = world.time;
        let read = world.read();
        let me = &mut world.clients[usize::from(client)];
        world.dead.extend(me.id());
        match &mut me.phase {
            // The mutant reads from a file that it holds the lock, but not since when.
            Phase::Holding { until, .. } if self.is(Mutant::BelievesItsFile) => {
                *until = self.until(time, time, self.ttl);
            }
            _ => *me = Client { claims: me.claims, server: Some((read, time)), ..Client::default() },
        }
    }

    /// Writes to the protected resource, which rejects tokens below the highest it has seen.
    pub(super) fn write(&self, world: &mut World, client: u8) {
        let Phase::Holding { token, .. } = world.clients[usize::from(client)].phase else { return };
        let when = world.granted.iter().rposition(|granted| *granted == token);
        if world.fence.is_some_and(|(highest, _)| token < highest) && !self.is(Mutant::Unfenced) {
            world.coverage.write_fenced = true;
            return;
        }
        world.overwritten |= !world.tokens_restarted && world.fence.is_some_and(|(_, last)| when < last);
        world.fence = Some((token, when));
    }

    /// Handles a response.
    pub(super) fn handle_response(&self, world: &mut World, index: usize) {
        let time = world.time;
        let Request { id, sent, operation: _, stage } = world.requests.remove(index);
        let Stage::Answered(read, response) = stage else { return };
        let me = &mut world.clients[usize::from(id.0)];
        // `Late` means that the server's clock has stepped, so discard the cached reading.
        me.server = (response != Response::Late).then_some((read, time));
        if me.id() != Some(id) {
            return;
        }
        match (&mut me.phase, response) {
            (Phase::Claiming { .. }, Response::Granted { token, ttl, already_held }) => {
                me.seen = me.seen.max(Some(token));
                let until = self.until(sent, time, ttl);
                me.phase = Phase::Holding { id, token, until, renewal_sent: time };
                world.coverage.found |= already_held;
                world.coverage.granted_after_crash |= !world.dead.is_empty();
                if at_millis(time) >= until {
                    self.send_release(world, id.0, false);
                }
            }
            (Phase::Claiming { answered, .. }, Response::Waiting) => {
                *answered = true;
                me.is_settled = false;
            }
            (Phase::Claiming { answered, .. }, Response::Late) => *answered = true,
            (Phase::Claiming { .. }, Response::Spent)
            | (Phase::Holding { .. }, Response::Lost)
            | (Phase::Releasing { .. }, Response::Released) => me.phase = Phase::Idle,
            (Phase::Holding { until, renewal_sent, .. }, Response::Renewed(ttl)) => {
                let expired = at_millis(time) >= *until;
                let sent = if self.is(Mutant::CountsForLast) { *renewal_sent } else { sent };
                let then = self.until(sent, time, ttl);
                // A lost lease must stay lost, because its holder may have acted on the loss.
                if !expired || self.is(Mutant::ComesBack) {
                    world.revived |= expired && at_millis(time) < then;
                    world.coverage.renewed |= *until < then;
                    *until = then.max(*until);
                }
            }
            _ => {}
        }
    }

    /// Returns a lease's validity deadline.
    pub(super) fn until(&self, sent: u32, received: u32, ttl: std::time::Duration) -> BootTime {
        if self.is(Mutant::NoMargin) {
            return at_millis(sent).after(ttl);
        }
        valid_until(at_millis(if self.is(Mutant::CountsFromReply) { received } else { sent }), ttl)
    }
}
