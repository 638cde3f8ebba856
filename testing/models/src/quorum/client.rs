//! A quorum client, which evaluates responses with the production formulas.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_core::quorum::{RenewalVote, Tally, RenewalOutcome, Verdict, Vote, majority, proposal, renewal_outcome};
use leasehold_core::{BootTime, ServerTime, Token, valid_until};

use super::{Id, Message, Mutant, Quorum, Said, World};
use crate::clock::at;

/// A client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The client's current phase.
    pub phase: Phase,
    /// Number of claims so far.
    pub claims: u8,
    /// The highest counter that it has seen.
    pub seen: u64,
    /// Number of retries so far.
    pub again: u8,
    /// The last failed claim, kept until every node has responded.
    pub left: Option<Left>,
}

/// An abandoned claim.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Left {
    /// The claim id.
    pub id: Id,
    /// The last proposed token.
    pub token: u64,
    /// Number of proposals made.
    pub round: u8,
    /// Nodes to which an earlier proposal may still be in flight.
    pub unheard: BTreeSet<u8>,
    /// The nodes that are still to answer.
    pub late: BTreeSet<u8>,
    /// Whether a release was sent to any node. If so, the id is not reused.
    pub spent: bool,
}

impl Client {
    /// Returns whether the client is idle and has no cleanup pending.
    pub(super) fn has_left(&self) -> bool {
        matches!(self.phase, Phase::Idle) && self.late().next().is_none()
    }

    /// Returns the nodes that have not yet responded to the abandoned claim.
    pub(super) fn late(&self) -> impl Iterator<Item = u8> + '_ {
        self.left.iter().flat_map(|left| left.late.iter().copied())
    }
}

/// The client's current phase.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No active claim.
    #[default]
    Idle,
    /// A proposal was sent to all nodes.
    Asking {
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
        again: bool,
        /// Nodes that did not respond to an earlier proposal.
        unheard: BTreeSet<u8>,
        /// The nodes' votes.
        votes: Vec<Option<Said>>,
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
const ROUNDS: u8 = 3;

fn token(number: u64) -> Token {
    // Model tokens start at 1 and stay small.
    Token::new(number.max(1)).unwrap_or(Token::new(1).unwrap_or_else(|| unreachable!("1 is a token")))
}

impl Quorum {
    fn left(&self) -> Duration {
        Duration::from_secs(self.ttl.into())
    }

    fn to_all(&self, world: &mut World, message: impl Fn(u8) -> Message) {
        world.network.extend((0..self.nodes).map(message));
    }

    pub(super) fn ask(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        me.claims += 1;
        let id = (client, me.claims);
        // Release the previous claim on nodes that have not responded.
        if let Some(left) = me.left.take() {
            let told = |node| Message::Release { node, id: left.id };
            world.network.extend(left.late.into_iter().map(told));
        }
        self.propose(world, id, 1, false, BTreeSet::new());
    }

    /// Returns whether the abandoned claim may be retried under its id, which requires that no node can hold
    /// it.
    pub(super) fn may_ask_again(&self, client: &Client) -> bool {
        let nowhere = |left: &Left| !left.spent && left.late.is_empty();
        client.left.as_ref().is_some_and(|left| nowhere(left) || self.is(Mutant::ClaimsWhatItGivesBack))
    }

    pub(super) fn ask_again(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let Some((id, last)) = me.left.as_ref().map(|left| (left.id, left.token)) else { return };
        me.again += 1;
        // Real clocks count microseconds, so one client never proposes the same token twice.
        me.seen = me.seen.max(last);
        self.propose(world, id, 1, true, BTreeSet::new());
    }

    /// Handles a late vote on an abandoned claim. If the node may hold the claim, releases it there and
    /// retires the id.
    pub(super) fn hear_late(&self, world: &mut World, id: Id, node: u8, token: u64, said: Said) {
        let me = &mut world.clients[usize::from(id.0)];
        let Some(left) = me.left.as_mut().filter(|left| (left.id, left.token) == (id, token)) else { return };
        if left.late.remove(&node) && !self.has_nothing(said, left.round, left.unheard.contains(&node)) {
            left.spent = true;
            world.network.insert(Message::Release { node, id });
        }
    }

    /// Times out on a node.
    pub(super) fn give_up_on(&self, world: &mut World, client: u8, node: u8) {
        let me = &world.clients[usize::from(client)];
        match me.left.as_ref().filter(|left| left.late.contains(&node)) {
            Some(left) => {
                let (id, token) = (left.id, left.token);
                self.hear_late(world, id, node, token, Said::Silent);
            }
            None => self.vote(world, client, node, Said::Silent),
        }
    }

    /// Returns whether this vote proves that the node does not hold the claim.
    fn has_nothing(&self, said: Said, round: u8, unheard: bool) -> bool {
        match said {
            Said::Spent => true,
            Said::Taken => !unheard || self.is(Mutant::ForgetsEarlier),
            // The node may have accepted an earlier proposal.
            Said::Above(_) => round == 1,
            Said::Silent => self.is(Mutant::ForgetsSilent),
            Said::Accepted(_) | Said::Mute => false,
        }
    }

    /// Sends a proposal to all nodes, using the production formula.
    fn propose(&self, world: &mut World, id: Id, round: u8, again: bool, unheard: BTreeSet<u8>) {
        let me = &mut world.clients[usize::from(id.0)];
        // Model clock skew: each client is one second behind the previous one.
        let clock = ServerTime::from_micros(u64::from(world.time).saturating_sub(id.0.into()));
        let Some(proposed) = proposal(&mut [], clock, Token::new(me.seen)) else { return };
        let (token, sent) = (proposed.get(), world.time);
        let floor = world.won.last().copied().unwrap_or(0);
        let earlier = match &me.phase {
            Phase::Asking { votes, .. } if self.is(Mutant::AddsUp) => votes.clone(),
            _ => vec![None; self.nodes.into()],
        };
        let accepted = |said: Option<Said>| said.filter(|said| matches!(said, Said::Accepted(_)));
        let votes = earlier.into_iter().map(accepted).collect();
        me.phase = Phase::Asking { id, token, sent, floor, round, again, unheard, votes };
        self.to_all(world, |node| Message::Propose { node, id, token });
    }

    pub(super) fn vote(&self, world: &mut World, client: u8, node: u8, said: Said) {
        let me = &mut world.clients[usize::from(client)];
        let Phase::Asking { id, token: proposed, sent, floor, round, again, unheard, votes } = &mut me.phase
        else {
            return;
        };
        let slot = &mut votes[usize::from(node)];
        if slot.is_some() {
            return;
        }
        *slot = Some(said);
        let (id, proposed, sent, floor, round, again) = (*id, *proposed, *sent, *floor, *round, *again);
        match self.verdict(proposed, votes) {
            Verdict::Open => {}
            Verdict::Won { left } => {
                let proposed = self.token_of(proposed, votes);
                let sent = if self.is(Mutant::CountsFromReply) { world.time } else { sent };
                let until = valid_until(at(sent), left);
                me.seen = me.seen.max(proposed);
                if at(world.time) >= until {
                    return self.leave(world, client);
                }
                me.phase = Phase::Holding { id, token: proposed, until, renewals: 0, renewing: None };
                if proposed <= floor || !world.won.insert(proposed) {
                    world.fallen = world.fallen.or(Some((proposed, floor)));
                }
                world.raised |= round > 1;
                world.won_again |= again;
            }
            Verdict::Higher(counter) if round < ROUNDS => {
                me.seen = me.seen.max(counter.get());
                let mut unheard = unheard.clone();
                let silent = |said: &Option<Said>| matches!(said, None | Some(Said::Silent));
                unheard.extend(votes.iter().zip(0..).filter(|(said, _)| silent(said)).map(|(_, node)| node));
                self.propose(world, id, round + 1, again, unheard);
            }
            Verdict::Higher(_) | Verdict::Beaten | Verdict::Unanswered => self.leave(world, client),
        }
    }

    fn verdict(&self, proposed: u64, votes: &[Option<Said>]) -> Verdict {
        let mut tally = Tally::new(votes.len(), token(proposed));
        let any = self.is(Mutant::AddsUp) || self.is(Mutant::HighestOfCounters);
        for said in votes.iter().flatten() {
            tally.count(match said {
                Said::Accepted(accepted) => {
                    let accepted = if any { proposed } else { *accepted };
                    Vote::Accepted { token: token(accepted), left: self.left() }
                }
                Said::Above(counter) => Vote::Above(token(*counter)),
                Said::Taken => Vote::Taken,
                Said::Spent => Vote::Spent,
                Said::Mute => Vote::Mute,
                Said::Silent => Vote::Silent,
            });
        }
        let accepts = votes.iter().flatten().filter(|said| matches!(said, Said::Accepted(_))).count();
        if self.is(Mutant::HalfDecides) && accepts >= majority(votes.len()) - 1 {
            return Verdict::Won { left: self.left() };
        }
        tally.verdict()
    }

    fn token_of(&self, proposed: u64, votes: &[Option<Said>]) -> u64 {
        if !self.is(Mutant::HighestOfCounters) {
            return proposed;
        }
        let accepted = votes.iter().flatten().filter_map(|said| match said {
            Said::Accepted(token) => Some(*token),
            _ => None,
        });
        accepted.max().unwrap_or(proposed)
    }

    /// Releases the claim on every node that may hold it. The client then only handles late responses.
    pub(super) fn leave(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let told: Vec<u8>;
        let id = match std::mem::take(&mut me.phase) {
            Phase::Idle => return,
            Phase::Holding { id, .. } => {
                me.left = None;
                told = (0..self.nodes).collect();
                id
            }
            Phase::Asking { id, token, round, unheard, votes, .. } => {
                let has = |said, node| !self.has_nothing(said, round, unheard.contains(&node));
                let of_nodes = || votes.iter().copied().zip(0..);
                told = of_nodes()
                    .filter(|(said, node)| said.is_some_and(|said| has(said, *node)))
                    .map(|(_, node)| node)
                    .collect();
                let late = of_nodes().filter(|(said, _)| said.is_none()).map(|(_, node)| node).collect();
                me.left = Some(Left { id, token, round, unheard, late, spent: !told.is_empty() });
                id
            }
        };
        world.network.extend(told.into_iter().map(|node| Message::Release { node, id }));
    }

    pub(super) fn prolong(&self, world: &mut World, client: u8) {
        let sent = world.time;
        let me = &mut world.clients[usize::from(client)];
        let Phase::Holding { id, renewals, renewing, .. } = &mut me.phase else { return };
        *renewals += 1;
        *renewing = Some((sent, vec![None; self.nodes.into()]));
        let id = *id;
        self.to_all(world, |node| Message::Renew { node, id, sent });
    }

    pub(super) fn hear(&self, world: &mut World, id: Id, node: u8, sent: u8, kept: Option<bool>) {
        let (left, time) = (self.left(), world.time);
        let me = &mut world.clients[usize::from(id.0)];
        let Phase::Holding { id: mine, token, until, renewing, .. } = &mut me.phase else { return };
        let Some((asked, words)) = renewing.as_mut().filter(|(asked, _)| *mine == id && *asked == sent)
        else {
            return;
        };
        words[usize::from(node)] = Some(match kept {
            Some(true) => RenewalVote::Kept(left),
            Some(false) => RenewalVote::Lost,
            None => RenewalVote::Silent,
        });
        let heard: Vec<RenewalVote> = words.iter().flatten().copied().collect();
        let one = self.is(Mutant::OneKeeps) && heard.contains(&RenewalVote::Kept(left));
        match if one { RenewalOutcome::Kept(left) } else { renewal_outcome(words.len(), &heard) } {
            RenewalOutcome::Open | RenewalOutcome::Unknown => {}
            RenewalOutcome::Lost => self.leave(world, id.0),
            // The lease expired before the response arrived, and the holder may have acted on the loss.
            RenewalOutcome::Kept(_) if at(time) >= *until => self.leave(world, id.0),
            RenewalOutcome::Kept(left) => {
                *until = (*until).max(valid_until(at(*asked), left));
                let (token, forgetful) = (*token, forgetful(words));
                *renewing = None;
                // Restore the lease on nodes that have lost it.
                world.network.extend(forgetful.into_iter().map(|node| Message::Propose { node, id, token }));
            }
        }
    }
}

fn forgetful(words: &[Option<RenewalVote>]) -> Vec<u8> {
    words
        .iter()
        .zip(0..)
        .filter(|(word, _)| **word == Some(RenewalVote::Lost))
        .map(|(_, node)| node)
        .collect()
}
