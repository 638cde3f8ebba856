//! A node, which accepts a proposal if the lock is free and the token exceeds its counter.

use std::collections::BTreeSet;

use super::{Id, Mutant, Quorum};

/// A node's state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Node {
    /// The last accepted token.
    pub counter: u64,
    /// The current grant.
    pub lock: Option<Lock>,
    /// Tombstones: ids that will not be granted again.
    pub spent: BTreeSet<Id>,
    /// By how many seconds its clock is ahead.
    pub clock_offset: u8,
    /// When the node lost its data.
    pub data_lost_at: Option<u8>,
}

/// A grant on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Lock {
    /// The claim id.
    pub id: Id,
    /// The fencing token.
    pub token: u64,
    /// The expiry time, by the node's clock.
    pub expires_at: u8,
}

/// A node's vote on a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum NodeVote {
    /// The node accepted this token.
    Accepted(u64),
    /// The proposal was too low. Contains the node's counter.
    Above(u64),
    /// Another claim holds the lock.
    Taken,
    /// The id is spent.
    Spent,
    /// The node may not vote.
    Mute,
    /// The node did not respond.
    Silent,
}

impl Node {
    fn sweep(&mut self, time: u8) {
        if let Some(lock) = self.lock.filter(|lock| time + self.clock_offset >= lock.expires_at) {
            self.lock = None;
            self.spent.insert(lock.id);
        }
    }

    pub(super) fn is_held(&self, time: u8) -> bool {
        self.lock.is_some_and(|lock| time + self.clock_offset < lock.expires_at)
    }
}

impl Quorum {
    fn is_mute(&self, node: &Node, time: u8) -> bool {
        node.data_lost_at.is_some_and(|data_lost_at| time < data_lost_at + self.ttl)
            && !self.is(Mutant::RestartedVotes)
    }

    pub(super) fn propose_to(&self, node: &mut Node, time: u8, id: Id, token: u64) -> NodeVote {
        node.sweep(time);
        let vote = self.decide(node, time, id, token);
        if self.is_mute(node, time) { NodeVote::Mute } else { vote }
    }

    fn decide(&self, node: &mut Node, time: u8, id: Id, token: u64) -> NodeVote {
        if node.spent.contains(&id) && !self.is(Mutant::ForgetsReleased) {
            return NodeVote::Spent;
        }
        let token = if self.is(Mutant::HighestOfCounters) { node.counter + 1 } else { token };
        match &node.lock {
            Some(lock) if lock.id == id => {
                let raised = token > lock.token && token > node.counter;
                if !raised && token != lock.token {
                    return NodeVote::Above(node.counter);
                }
            }
            Some(_) => return NodeVote::Taken,
            None => {
                let equal = token == node.counter && self.is(Mutant::TakesEqual);
                if token <= node.counter && !equal && !self.is(Mutant::IgnoresCounter) {
                    return NodeVote::Above(node.counter);
                }
            }
        }
        node.counter = node.counter.max(token);
        node.lock = Some(Lock { id, token, expires_at: time + node.clock_offset + self.ttl });
        NodeVote::Accepted(token)
    }

    pub(super) fn renew_on(&self, node: &mut Node, time: u8, id: Id) -> Option<bool> {
        node.sweep(time);
        let expires_at = time + node.clock_offset + self.ttl;
        if self.is(Mutant::RenewalCreates) && node.lock.is_none() {
            node.lock = Some(Lock { id, token: node.counter, expires_at });
        }
        let kept = match &mut node.lock {
            Some(lock) if lock.id == id => {
                lock.expires_at = expires_at;
                true
            }
            _ => false,
        };
        if kept && self.is_mute(node, time) { None } else { Some(kept) }
    }

    pub(super) fn release_on(&self, node: &mut Node, time: u8, id: Id) {
        node.sweep(time);
        node.spent.insert(id);
        if node.lock.is_some_and(|lock| lock.id == id) {
            node.lock = None;
        }
    }
}
