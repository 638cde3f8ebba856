//! Models the quorum lock: clients propose tokens and renew leases, nodes accept or reject, and the network
//! loses, duplicates and delays messages.
//!
//! A lost message is one that is never delivered. A paused client is one that takes no step while time
//! passes. Time advances in whole seconds, and a client may time out on a node at any point.

mod client;
mod node;

use std::collections::BTreeSet;

use stateright::{Model, Property};

use crate::clock::at;

pub use client::{Client, Phase};
pub use node::{Lock, Node, NodeVote};

/// Coverage property: the lock is acquired twice.
pub const WON_TWICE: &str = "the lock is acquired twice";
/// Coverage property: the lock is acquired by a second, higher proposal.
pub const WON_HIGHER: &str = "the lock is acquired by a second, higher proposal";
/// Coverage property: the lock is acquired by a retry under the same id.
pub const WON_BY_RETRY: &str = "the lock is acquired by a retry under the same id";

/// A claim id: client number and claim number.
pub type Id = (u8, u8);

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// Half of the nodes count as a majority.
    HalfDecides,
    /// Validity is counted from the reply.
    CountsFromReply,
    /// Each node increments its own counter, and the highest reply becomes the token.
    HighestOfCounters,
    /// Votes for different proposals are added together.
    AddsUp,
    /// The claim is not released on nodes that did not respond.
    ForgetsSilent,
    /// A node that lost its data votes immediately.
    RestartedVotes,
    /// A node accepts a proposal that equals its counter.
    TakesEqual,
    /// A free node accepts any proposal.
    IgnoresCounter,
    /// A released id may be granted later.
    ForgetsReleased,
    /// A renewal recreates a lost lease.
    RenewalCreates,
    /// A renewal succeeds if any one node renews.
    OneKeeps,
    /// A claim is retried under the same id while a release is still pending on some node.
    ClaimsWhatItGivesBack,
    /// A node that rejected the last proposal is assumed not to hold an earlier, unanswered one.
    ForgetsEarlier,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 13] = [
        Self::HalfDecides,
        Self::CountsFromReply,
        Self::HighestOfCounters,
        Self::AddsUp,
        Self::ForgetsSilent,
        Self::RestartedVotes,
        Self::TakesEqual,
        Self::IgnoresCounter,
        Self::ForgetsReleased,
        Self::RenewalCreates,
        Self::OneKeeps,
        Self::ClaimsWhatItGivesBack,
        Self::ForgetsEarlier,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct Quorum {
    /// Number of nodes.
    pub nodes: u8,
    /// Number of clients.
    pub clients: u8,
    /// Maximum claims per client.
    pub claims: u8,
    /// Maximum retries per client under the same id.
    pub retries: u8,
    /// Maximum renewals per lease.
    pub renewals: u8,
    /// The lease TTL, in seconds.
    pub ttl: u8,
    /// The time bound.
    pub horizon: u8,
    /// Maximum node data losses.
    pub data_losses: u8,
    /// Maximum forward jumps of a node's clock by one TTL.
    pub jumps: u8,
    /// How many messages are delivered twice.
    pub duplicates: u8,
    /// Whether clients may time out on nodes.
    pub may_time_out: bool,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

impl Quorum {
    /// Returns a configuration for breadth-first search: three nodes and two clients.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            nodes: 3,
            clients: 2,
            claims: 2,
            retries: 1,
            renewals: 1,
            ttl: 2,
            horizon: 4,
            data_losses: 1,
            jumps: 1,
            duplicates: 1,
            may_time_out: true,
            mutant,
        }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let base = Self {
            claims: 1,
            retries: 0,
            renewals: 0,
            horizon: 1,
            data_losses: 0,
            jumps: 0,
            duplicates: 0,
            may_time_out: false,
            ..Self::small(Some(mutant))
        };
        match mutant {
            Mutant::HalfDecides | Mutant::TakesEqual | Mutant::IgnoresCounter => base,
            Mutant::HighestOfCounters => Self { duplicates: 2, ..base },
            Mutant::AddsUp => Self { claims: 2, ..base },
            Mutant::CountsFromReply => Self { horizon: 3, ..base },
            Mutant::ForgetsSilent => Self { clients: 1, may_time_out: true, ..base },
            Mutant::RestartedVotes => Self { data_losses: 1, ..base },
            Mutant::ForgetsReleased => Self { clients: 1, duplicates: 1, ..base },
            Mutant::RenewalCreates => Self { clients: 1, renewals: 1, ..base },
            Mutant::OneKeeps => Self { claims: 3, renewals: 1, horizon: 4, ..base },
            Mutant::ClaimsWhatItGivesBack => Self { claims: 2, retries: 1, ..base },
            Mutant::ForgetsEarlier => Self { claims: 2, ..base },
        }
    }

    /// Returns a configuration with three nodes, two retrying clients and few other events.
    #[must_use]
    pub fn with_retries() -> Self {
        Self { mutant: None, ..Self::for_mutant(Mutant::ClaimsWhatItGivesBack) }
    }

    /// Returns a configuration for random walks: five nodes and three clients.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        let small = Self::small(mutant);
        Self {
            nodes: 5,
            clients: 3,
            claims: 4,
            retries: 2,
            renewals: 2,
            horizon: 12,
            data_losses: 2,
            ..small
        }
    }

    pub(crate) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}

/// A network message.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Message {
    /// A claim with a proposed token, to a node.
    Propose {
        /// The destination node.
        node: u8,
        /// The claim id.
        id: Id,
        /// The token.
        token: u64,
    },
    /// A node's answer to a proposal.
    Voted {
        /// The responding node.
        node: u8,
        /// The claim id.
        id: Id,
        /// The proposed token.
        token: u64,
        /// The vote.
        vote: NodeVote,
    },
    /// A renewal request to a node.
    Renew {
        /// The destination node.
        node: u8,
        /// The claim id.
        id: Id,
        /// The send time, which identifies the response.
        sent: u8,
    },
    /// A node's answer to a renewal.
    Renewed {
        /// The responding node.
        node: u8,
        /// The claim id.
        id: Id,
        /// The send time of the renewal.
        sent: u8,
        /// Whether the node holds the lease, or `None` if it may not vote.
        kept: Option<bool>,
    },
    /// A release request to a node.
    Release {
        /// The destination node.
        node: u8,
        /// The claim id.
        id: Id,
    },
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in seconds.
    pub time: u8,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The clients.
    pub clients: Vec<Client>,
    /// Messages in flight, unordered.
    pub network: BTreeSet<Message>,
    /// Remaining node data losses.
    pub data_losses: u8,
    /// How many more clocks may jump.
    pub jumps: u8,
    /// How many more messages may come twice.
    pub duplicates: u8,
    /// The granted tokens.
    pub won: BTreeSet<u64>,
    /// Whether a clock has jumped. After that, mutual exclusion is not guaranteed.
    pub jumped: bool,
    /// A token that did not increase, and the token it should have exceeded.
    pub token_regression: Option<(u64, u64)>,
    /// Whether a second proposal has succeeded.
    pub raised: bool,
    /// Whether a retry under the same id has succeeded.
    pub won_by_retry: bool,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// A second passes.
    Tick,
    /// A client asks for the lock.
    Acquire(u8),
    /// A rejected client retries under the same id.
    Retry(u8),
    /// A message arrives.
    Deliver(Message),
    /// A message arrives, and a duplicate stays in flight.
    Duplicate(Message),
    /// A client times out on a node.
    TimeOut(u8, u8),
    /// A client releases its lease.
    Release(u8),
    /// A client renews its lease.
    Renew(u8),
    /// A client notices that its lease has expired.
    Expire(u8),
    /// A node loses all its data.
    LoseData(u8),
    /// A node's clock jumps.
    Jump(u8),
}

impl World {
    /// Counts the clients that currently believe they hold the lock.
    fn holders(&self) -> usize {
        let now = at(self.time);
        let holds = |client: &&Client| matches!(client.phase, Phase::Holding { until, .. } if now < until);
        self.clients.iter().filter(holds).count()
    }

    /// Returns whether a node holds an abandoned claim with no release in flight. Not checked after data
    /// loss: the node has lost its tombstones too, so a late claim stays until its TTL expires.
    fn has_orphan(&self) -> bool {
        if self.nodes.iter().any(|node| node.data_lost_at.is_some()) {
            return false;
        }
        let idle = self.clients.iter().all(Client::is_done);
        idle && self.network.is_empty() && self.nodes.iter().any(|node| node.is_held(self.time))
    }
}

impl Model for Quorum {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            time: 1,
            nodes: vec![Node::default(); self.nodes.into()],
            clients: vec![Client::default(); self.clients.into()],
            network: BTreeSet::new(),
            data_losses: self.data_losses,
            jumps: self.jumps,
            duplicates: self.duplicates,
            won: BTreeSet::new(),
            jumped: false,
            token_regression: None,
            raised: false,
            won_by_retry: false,
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Tick);
        }
        for message in &world.network {
            events.push(Event::Deliver(message.clone()));
            if world.duplicates > 0 {
                events.push(Event::Duplicate(message.clone()));
            }
        }
        for (client, number) in world.clients.iter().zip(0..) {
            if self.may_time_out {
                events.extend(client.late().map(|node| Event::TimeOut(number, node)));
            }
            match &client.phase {
                Phase::Idle => {
                    if client.claims < self.claims {
                        events.push(Event::Acquire(number));
                    }
                    if client.retries < self.retries && self.may_retry(client) {
                        events.push(Event::Retry(number));
                    }
                }
                Phase::Proposing { .. } if !self.may_time_out => {}
                Phase::Proposing { votes, .. } => {
                    let open = votes.iter().zip(0..).filter(|(vote, _)| vote.is_none());
                    events.extend(open.map(|(_, node)| Event::TimeOut(number, node)));
                }
                Phase::Holding { until, renewals, .. } => {
                    let expired = at(world.time) >= *until;
                    events.push(if expired { Event::Expire(number) } else { Event::Release(number) });
                    if !expired && *renewals < self.renewals {
                        events.push(Event::Renew(number));
                    }
                }
            }
        }
        for node in 0..self.nodes {
            if world.data_losses > 0 {
                events.push(Event::LoseData(node));
            }
            if world.jumps > 0 {
                events.push(Event::Jump(node));
            }
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Tick => world.time += 1,
            Event::Acquire(client) => self.acquire(&mut world, client),
            Event::Retry(client) => self.retry(&mut world, client),
            Event::Deliver(message) => {
                world.network.remove(&message);
                self.deliver(&mut world, message);
            }
            Event::Duplicate(message) => {
                world.duplicates -= 1;
                self.deliver(&mut world, message);
            }
            Event::TimeOut(client, node) => self.time_out(&mut world, client, node),
            Event::Release(client) | Event::Expire(client) => self.release(&mut world, client),
            Event::Renew(client) => self.send_renewal(&mut world, client),
            Event::LoseData(node) => {
                world.data_losses -= 1;
                let time = world.time;
                let node = &mut world.nodes[usize::from(node)];
                *node = Node { clock_offset: node.clock_offset, data_lost_at: Some(time), ..Node::default() };
            }
            Event::Jump(node) => {
                world.jumps -= 1;
                world.jumped = true;
                world.nodes[usize::from(node)].clock_offset += self.ttl;
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| world.jumped || world.holders() <= 1),
            Property::always("tokens rise", |_, world: &World| world.token_regression.is_none()),
            Property::always("abandoned claims are released", |_, world: &World| !world.has_orphan()),
            Property::sometimes(WON_TWICE, |_, world: &World| world.won.len() > 1),
            Property::sometimes(WON_HIGHER, |_, world: &World| world.raised),
            Property::sometimes(WON_BY_RETRY, |_, world: &World| world.won_by_retry),
        ]
    }
}

impl Quorum {
    fn deliver(&self, world: &mut World, message: Message) {
        let time = world.time;
        match message {
            Message::Propose { node, id, token } => {
                let vote = self.propose_to(&mut world.nodes[usize::from(node)], time, id, token);
                world.network.insert(Message::Voted { node, id, token, vote });
            }
            Message::Renew { node, id, sent } => {
                let kept = self.renew_on(&mut world.nodes[usize::from(node)], time, id);
                world.network.insert(Message::Renewed { node, id, sent, kept });
            }
            Message::Release { node, id } => {
                self.release_on(&mut world.nodes[usize::from(node)], time, id);
            }
            Message::Voted { node, id, token, vote } => {
                let phase = &world.clients[usize::from(id.0)].phase;
                if matches!(*phase, Phase::Proposing { id: of, token: now, .. } if (of, now) == (id, token)) {
                    self.vote(world, id.0, node, vote);
                } else {
                    self.handle_late_vote(world, id, node, token, vote);
                }
            }
            Message::Renewed { node, id, sent, kept } => self.handle_renewal(world, id, node, sent, kept),
        }
    }
}
