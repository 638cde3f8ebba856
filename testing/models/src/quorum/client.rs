//! A quorum client, which evaluates responses with the production formulas.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_core::quorum::{
    RenewalOutcome, RenewalVote, Tally, Verdict, Vote, majority, proposal, renewal_outcome,
};
use leasehold_core::{BootTime, ServerTime, Token, valid_until};

use super::{Id, Message, Mutant, NodeVote, Quorum, World};
use crate::clock::at;

/// A client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The client's current phase.
    pub phase: Phase,
    /// Number of claims so far.
    pub claims: u8,
    /// The highest counter that it has seen.
    pub highest_seen: u64,
    /// Number of retries so far.
    pub retries: u8,
    /// The last failed claim, kept until every node has responded.
    pub abandoned: Option<AbandonedClaim>,
}

/// An abandoned claim.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AbandonedClaim {
    /// The claim id.
    pub id: Id,
    /// The last proposed token.
    pub token: u64,
    /// Number of proposals made.
    pub round: u8,
    /// Nodes to which an earlier proposal may still be in flight.
    pub unanswered: BTreeSet<u8>,
    /// The nodes that are still to answer.
    pub late: BTreeSet<u8>,
    /// Whether a release was sent to any node. If so, the id is not reused.
    pub spent: bool,
}

impl Client {
    /// Returns whether the client is idle and has no cleanup pending.
    pub(super) fn is_done(&self) -> bool {
        matches!(self.phase, Phase::Idle) && self.late().next().is_none()
    }

    /// Returns the nodes that have not yet responded to the abandoned claim.
    pub(super) fn late(&self) -> impl Iterator<Item = u8> + '_ {
        self.abandoned.iter().flat_map(|claim| claim.late.iter().copied())
    }
}

/// The client's current phase.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No active claim.
    #[default]
    Idle,
    /// A proposal was sent to all nodes.
    Proposing {
        /// The claim id.
        id: Id,
        /// The proposed token.
        token: u64,
        /// When the proposal was sent.
        sent: u8,
        /// The highest token granted to any client by then.
        floor: u64,
        /// Number of proposals made for this claim.
        round: u8,
        /// Whether this is a retry under the same id.
        is_retry: bool,
        /// Nodes that did not respond to an earlier proposal.
        unanswered: BTreeSet<u8>,
        /// The nodes' votes.
        votes: Vec<Option<NodeVote>>,
    },
    /// The client believes that it holds the lock.
    Holding {
        /// The claim id.
        id: Id,
        /// The fencing token.
        token: u64,
        /// The validity deadline.
        until: BootTime,
        /// Number of renewals so far.
        renewals: u8,
        /// The renewal in flight: its send time and the responses.
        renewing: Option<(u8, Vec<Option<RenewalVote>>)>,
    },
}

/// Maximum proposals per claim.
const MAX_ROUNDS: u8 = 3;

fn token(number: u64) -> Token {
    // Model tokens start at 1 and stay small.
    Token::new(number.max(1)).unwrap_or(Token::new(1).unwrap_or_else(|| unreachable!("1 is a token")))
}

impl Quorum {
    fn lease_ttl(&self) -> Duration {
        Duration::from_secs(self.ttl.into())
    }

    fn broadcast(&self, world: &mut World, message: impl Fn(u8) -> Message) {
        world.network.extend((0..self.nodes).map(message));
    }

    pub(super) fn acquire(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        me.claims += 1;
        let id = (client, me.claims);
        // Release the previous claim on nodes that have not responded.
        if let Some(claim) = me.abandoned.take() {
            let release = |node| Message::Release { node, id: claim.id };
            world.network.extend(claim.late.into_iter().map(release));
        }
        self.propose(world, id, 1, false, BTreeSet::new());
    }

    /// Returns whether the abandoned claim may be retried under its id, which requires that no node can hold
    /// it.
    pub(super) fn may_retry(&self, client: &Client) -> bool {
        let is_held_nowhere = |claim: &AbandonedClaim| !claim.spent && claim.late.is_empty();
        client
            .abandoned
            .as_ref()
            .is_some_and(|claim| is_held_nowhere(claim) || self.is(Mutant::ClaimsWhatItGivesBack))
    }

    pub(super) fn retry(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let Some((id, last)) = me.abandoned.as_ref().map(|claim| (claim.id, claim.token)) else { return };
        me.retries += 1;
        // Real clocks count microseconds, so one client never proposes the same token twice.
        me.highest_seen = me.highest_seen.max(last);
        self.propose(world, id, 1, true, BTreeSet::new());
    }

    /// Handles a late vote on an abandoned claim. If the node may hold the claim, releases it there and
    /// retires the id.
    pub(super) fn handle_late_vote(&self, world: &mut World, id: Id, node: u8, token: u64, vote: NodeVote) {
        let me = &mut world.clients[usize::from(id.0)];
        let Some(claim) = me.abandoned.as_mut().filter(|claim| (claim.id, claim.token) == (id, token)) else {
            return;
        };
        if claim.late.remove(&node) && !self.has_nothing(vote, claim.round, claim.unanswered.contains(&node))
        {
            claim.spent = true;
            world.network.insert(Message::Release { node, id });
        }
    }

    /// Times out on a node.
    pub(super) fn time_out(&self, world: &mut World, client: u8, node: u8) {
        let me = &world.clients[usize::from(client)];
        match me.abandoned.as_ref().filter(|claim| claim.late.contains(&node)) {
            Some(claim) => {
                let id = claim.id;
                let token = claim.token;
                self.handle_late_vote(world, id, node, token, NodeVote::Silent);
            }
            None => self.vote(world, client, node, NodeVote::Silent),
        }
    }

    /// Returns whether this vote proves that the node does not hold the claim.
    fn has_nothing(&self, vote: NodeVote, round: u8, unanswered: bool) -> bool {
        match vote {
            NodeVote::Spent => true,
            NodeVote::Taken => !unanswered || self.is(Mutant::ForgetsEarlier),
            // The node may have accepted an earlier proposal.
            NodeVote::Above(_) => round == 1,
            NodeVote::Silent => self.is(Mutant::ForgetsSilent),
            NodeVote::Accepted(_) | NodeVote::Mute => false,
        }
    }

    /// Sends a proposal to all nodes, using the production formula.
    fn propose(&self, world: &mut World, id: Id, round: u8, is_retry: bool, unanswered: BTreeSet<u8>) {
        let me = &mut world.clients[usize::from(id.0)];
        // Model clock skew: each client is one second behind the previous one.
        let clock = ServerTime::from_micros(u64::from(world.time).saturating_sub(id.0.into()));
        let Some(proposed) = proposal(&mut [], clock, Token::new(me.highest_seen)) else { return };
        let token = proposed.get();
        let sent = world.time;
        let floor = world.won.last().copied().unwrap_or(0);
        let earlier = match &me.phase {
            Phase::Proposing { votes, .. } if self.is(Mutant::AddsUp) => votes.clone(),
            _ => vec![None; self.nodes.into()],
        };
        let accepted = |vote: Option<NodeVote>| vote.filter(|vote| matches!(vote, NodeVote::Accepted(_)));
        let votes = earlier.into_iter().map(accepted).collect();
        me.phase = Phase::Proposing { id, token, sent, floor, round, is_retry, unanswered, votes };
        self.broadcast(world, |node| Message::Propose { node, id, token });
    }

    pub(super) fn vote(&self, world: &mut World, client: u8, node: u8, vote: NodeVote) {
        let me = &mut world.clients[usize::from(client)];
        let Phase::Proposing { id, token: proposed, sent, floor, round, is_retry, unanswered, votes } =
            &mut me.phase
        else {
            return;
        };
        let slot = &mut votes[usize::from(node)];
        if slot.is_some() {
            return;
        }
        *slot = Some(vote);
        let id = *id;
        let proposed = *proposed;
        let sent = *sent;
        let floor = *floor;
        let round = *round;
        let is_retry = *is_retry;
        match self.verdict(proposed, votes) {
            Verdict::Open => {}
            Verdict::Won { left } => {
                let proposed = self.token_of(proposed, votes);
                let sent = if self.is(Mutant::CountsFromReply) { world.time } else { sent };
                let until = valid_until(at(sent), left);
                me.highest_seen = me.highest_seen.max(proposed);
                if at(world.time) >= until {
                    self.release(world, client);
                    return;
                }
                me.phase = Phase::Holding { id, token: proposed, until, renewals: 0, renewing: None };
                if proposed <= floor || !world.won.insert(proposed) {
                    world.token_regression = world.token_regression.or(Some((proposed, floor)));
                }
                world.raised |= round > 1;
                world.won_by_retry |= is_retry;
            }
            Verdict::Higher(counter) if round < MAX_ROUNDS => {
                me.highest_seen = me.highest_seen.max(counter.get());
                let mut unanswered = unanswered.clone();
                let silent = |vote: &Option<NodeVote>| matches!(vote, None | Some(NodeVote::Silent));
                unanswered
                    .extend(votes.iter().zip(0..).filter(|(vote, _)| silent(vote)).map(|(_, node)| node));
                self.propose(world, id, round + 1, is_retry, unanswered);
            }
            Verdict::Higher(_) | Verdict::Beaten | Verdict::Unanswered => self.release(world, client),
        }
    }

    fn verdict(&self, proposed: u64, votes: &[Option<NodeVote>]) -> Verdict {
        let mut tally = Tally::new(votes.len(), token(proposed));
        let any = self.is(Mutant::AddsUp) || self.is(Mutant::HighestOfCounters);
        for vote in votes.iter().flatten() {
            tally.count(match vote {
                NodeVote::Accepted(accepted) => {
                    let accepted = if any { proposed } else { *accepted };
                    Vote::Accepted { token: token(accepted), left: self.lease_ttl() }
                }
                NodeVote::Above(counter) => Vote::Above(token(*counter)),
                NodeVote::Taken => Vote::Taken,
                NodeVote::Spent => Vote::Spent,
                NodeVote::Mute => Vote::Mute,
                NodeVote::Silent => Vote::Silent,
            });
        }
        let accepts = votes.iter().flatten().filter(|vote| matches!(vote, NodeVote::Accepted(_))).count();
        if self.is(Mutant::HalfDecides) && accepts >= majority(votes.len()) - 1 {
            return Verdict::Won { left: self.lease_ttl() };
        }
        tally.verdict()
    }

    fn token_of(&self, proposed: u64, votes: &[Option<NodeVote>]) -> u64 {
        if !self.is(Mutant::HighestOfCounters) {
            return proposed;
        }
        let accepted = votes.iter().flatten().filter_map(|vote| match vote {
            NodeVote::Accepted(token) => Some(*token),
            _ => None,
        });
        accepted.max().unwrap_or(proposed)
    }

    /// Releases the claim on every node that may hold it. The client then only handles late responses.
    pub(super) fn release(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let release_nodes: Vec<u8>;
        let id = match std::mem::take(&mut me.phase) {
            Phase::Idle => return,
            Phase::Holding { id, .. } => {
                me.abandoned = None;
                release_nodes = (0..self.nodes).collect();
                id
            }
            Phase::Proposing { id, token, round, unanswered, votes, .. } => {
                let has = |vote, node| !self.has_nothing(vote, round, unanswered.contains(&node));
                let of_nodes = || votes.iter().copied().zip(0..);
                release_nodes = of_nodes()
                    .filter(|(vote, node)| vote.is_some_and(|vote| has(vote, *node)))
                    .map(|(_, node)| node)
                    .collect();
                let late = of_nodes().filter(|(vote, _)| vote.is_none()).map(|(_, node)| node).collect();
                me.abandoned = Some(AbandonedClaim {
                    id,
                    token,
                    round,
                    unanswered,
                    late,
                    spent: !release_nodes.is_empty(),
                });
                id
            }
        };
        world.network.extend(release_nodes.into_iter().map(|node| Message::Release { node, id }));
    }

    pub(super) fn send_renewal(&self, world: &mut World, client: u8) {
        let sent = world.time;
        let me = &mut world.clients[usize::from(client)];
        let Phase::Holding { id, renewals, renewing, .. } = &mut me.phase else { return };
        *renewals += 1;
        *renewing = Some((sent, vec![None; self.nodes.into()]));
        let id = *id;
        self.broadcast(world, |node| Message::Renew { node, id, sent });
    }

    pub(super) fn handle_renewal(&self, world: &mut World, id: Id, node: u8, sent: u8, kept: Option<bool>) {
        let left = self.lease_ttl();
        let time = world.time;
        let me = &mut world.clients[usize::from(id.0)];
        let Phase::Holding { id: mine, token, until, renewing, .. } = &mut me.phase else { return };
        let Some((renewal_sent, responses)) =
            renewing.as_mut().filter(|(renewal_sent, _)| *mine == id && *renewal_sent == sent)
        else {
            return;
        };
        responses[usize::from(node)] = Some(match kept {
            Some(true) => RenewalVote::Kept(left),
            Some(false) => RenewalVote::Lost,
            None => RenewalVote::Silent,
        });
        let received: Vec<RenewalVote> = responses.iter().flatten().copied().collect();
        let one = self.is(Mutant::OneKeeps) && received.contains(&RenewalVote::Kept(left));
        match if one { RenewalOutcome::Kept(left) } else { renewal_outcome(responses.len(), &received) } {
            RenewalOutcome::Open | RenewalOutcome::Unknown => {}
            RenewalOutcome::Lost => self.release(world, id.0),
            // The lease expired before the response arrived, and the holder may have acted on the loss.
            RenewalOutcome::Kept(_) if at(time) >= *until => self.release(world, id.0),
            RenewalOutcome::Kept(left) => {
                *until = (*until).max(valid_until(at(*renewal_sent), left));
                let token = *token;
                let nodes_without_lease = nodes_without_lease(responses);
                *renewing = None;
                // Restore the lease on nodes that have lost it.
                world.network.extend(nodes_without_lease.into_iter().map(|node| Message::Propose {
                    node,
                    id,
                    token,
                }));
            }
        }
    }
}

fn nodes_without_lease(responses: &[Option<RenewalVote>]) -> Vec<u8> {
    responses
        .iter()
        .zip(0..)
        .filter(|(response, _)| **response == Some(RenewalVote::Lost))
        .map(|(_, node)| node)
        .collect()
}
