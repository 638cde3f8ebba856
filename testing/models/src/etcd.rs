//! Models the etcd lock: one etcd lease per claim, a queue of keys, a current leader, and a paused leader
//! that does not know it was deposed.
//!
//! A paused client or leader is one that takes no step while time passes. Messages sent to it stay pending.

mod client;
mod cluster;
mod config;
pub mod shared;

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Model, Property};

pub use client::{Ack, Client, Phase, Stage};
pub use cluster::{Entry, Lease, Message};
pub use config::{Etcd, Mutant};

use crate::clock::at;

/// Coverage property: a waiter is granted the lock.
pub const GRANTED_TO_WAITER: &str = "a waiter is granted the lock";
/// Coverage property: a lease is renewed.
pub const RENEWED: &str = "a lease is renewed";
/// Coverage property: a keep-alive is retried because a deposed leader answered it.
pub const KEEP_ALIVE_REJECTED: &str = "a keep-alive is retried because a deposed leader answered it";
/// Coverage property: a deposed leader revokes a live lease, as etcd does before 3.4.31 and 3.5.13.
pub const REVOKED_BY_DEPOSED_LEADER: &str = "a deposed leader revokes a live lease";

/// The id of a claim and its lease: client number and claim number.
pub type Id = (u8, u8);

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
    /// A waiter was granted the lock.
    pub waited: bool,
    /// A lease was renewed.
    pub renewed: bool,
    /// A keep-alive was discarded because the quorum write had a different term.
    pub keep_alive_rejected: bool,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FaultBudget {
    /// Leader elections.
    pub elections: u8,
    /// Lease revocations by a deposed leader.
    pub wrong_revokes: u8,
    /// Keep-alives that falsely report success.
    pub false_acks: u8,
    /// Stale reads.
    pub stale_reads: u8,
    /// Compactions.
    pub compactions: u8,
    /// Watch disconnects.
    pub disconnects: u8,
    /// Messages that are lost.
    pub losses: u8,
    /// Cancelled claims.
    pub cancels: u8,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in seconds.
    pub time: u8,
    /// The term of the leader.
    pub term: u8,
    /// The committed log.
    pub log: Vec<Entry>,
    /// The compacted revision. No watch can start before it.
    pub compacted: u8,
    /// The leader's lease table.
    pub leases: BTreeMap<Id, Lease>,
    /// Number of leases created so far.
    pub grants: u8,
    /// The clients.
    pub clients: Vec<Client>,
    /// Messages in flight, unordered.
    pub network: BTreeSet<Message>,
    /// The remaining fault budget.
    pub budget: FaultBudget,
    /// Whether a deposed leader has revoked a lease. After that, only fencing tokens give safety.
    pub wrongly_revoked: bool,
    /// The deciding revision and the token of each grant.
    pub granted: Vec<(u8, u8)>,
    /// A token that did not increase, and the token it should have exceeded.
    pub token_regression: Option<(u8, u8)>,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// A second passes.
    Tick,
    /// A message arrives.
    Deliver(Message),
    /// A message is lost.
    Lose(Message),
    /// A keep-alive reports success regardless of the lease's state.
    FalseAck(Message),
    /// A read is answered as of this revision.
    StaleRead(Message, u8),
    /// The leader is paused and another is elected.
    Elect,
    /// The leader expires a lease.
    Expire(Id),
    /// A deposed leader revokes a lease.
    WrongRevoke(Id),
    /// The history is compacted.
    Compact,
    /// A client asks for the lock.
    Acquire(u8),
    /// A client retries an unanswered request.
    Retry(u8),
    /// A client reads the queue.
    ReadQueue(u8),
    /// A client opens its watch.
    Watch(u8),
    /// A client receives its next watch event.
    ReceiveEvent(u8),
    /// A client's watch disconnects.
    Disconnect(u8),
    /// A client confirms its held or pending lease through the leader of this term.
    Confirm(u8, u8),
    /// A client releases, cancels, or notices that its lease has expired.
    Release(u8),
}

impl World {
    /// Records a grant and checks that tokens are ordered like the deciding revisions.
    fn record_grant(&mut self, revision: u8, token: u8) {
        let wrong = |(other, of): &&(u8, u8)| (*other < revision) != (*of < token) || *of == token;
        if let Some((_, of)) = self.granted.iter().find(wrong) {
            self.token_regression = self.token_regression.or(Some((token, *of)));
        }
        self.granted.push((revision, token));
    }

    fn holders(&self) -> usize {
        self.clients.iter().filter(|client| client.holds(self.time)).count()
    }

    /// Returns whether an orphaned key remains.
    fn has_orphan(&self) -> bool {
        let idle = self.clients.iter().all(|client| client.phase == Phase::Idle);
        idle && self.network.is_empty() && !cluster::replay(&self.log).is_empty()
    }

    /// Returns whether a client missed a notification and waits for a deleted key.
    fn has_missed_wakeup(&self) -> bool {
        let queue = cluster::replay(&self.log);
        self.clients.iter().any(|client| {
            let Phase::Waiting { id, stage: Stage::Watching { ahead, at }, .. } = client.phase else {
                return false;
            };
            let exists = |of: Id| queue.iter().any(|(key, _)| *key == of);
            at == self.revision() && !exists(ahead) && exists(id)
        })
    }
}

impl Etcd {
    fn client_events(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let client = &world.clients[usize::from(number)];
        let nothing_in_flight = !world.network.iter().any(|message| Some(message.id()) == client.id());
        if self.awaits_response(world, number) && nothing_in_flight {
            events.push(Event::Retry(number));
        }
        let push_confirms = |events: &mut Vec<Event>| {
            events.push(Event::Confirm(number, world.term));
            if world.term > 1 {
                events.push(Event::Confirm(number, world.term - 1));
            }
        };
        match &client.phase {
            Phase::Idle => {
                if client.claims < self.claims {
                    events.push(Event::Acquire(number));
                }
                return;
            }
            Phase::Waiting { stage, .. } => match stage {
                Stage::ReadQueue => events.push(Event::ReadQueue(number)),
                Stage::OpenWatch { .. } => events.push(Event::Watch(number)),
                Stage::Watching { at, .. } => {
                    if *at < world.revision() {
                        events.push(Event::ReceiveEvent(number));
                    }
                    if world.budget.disconnects > 0 {
                        events.push(Event::Disconnect(number));
                    }
                }
                Stage::First => push_confirms(events),
                Stage::ReadingQueue | Stage::Confirming => {}
            },
            Phase::Holding { until, renewing, .. } => {
                let expired = at(world.time) >= *until;
                if !expired && !renewing && client.renewals < self.renewals {
                    push_confirms(events);
                }
                if expired || self.may_release {
                    events.push(Event::Release(number));
                }
                return;
            }
            Phase::Releasing(_) => return,
            Phase::Granting(_) | Phase::Enqueuing(_) => {}
        }
        if world.budget.cancels > 0 {
            events.push(Event::Release(number));
        }
    }

    fn message_events(&self, world: &World, message: Message, events: &mut Vec<Event>) {
        events.push(Event::Deliver(message));
        if world.budget.losses > 0 {
            events.push(Event::Lose(message));
        }
        match message {
            Message::KeepAlive { id, to, .. }
                if world.budget.false_acks > 0 && to == world.term && !world.leases.contains_key(&id) =>
            {
                events.push(Event::FalseAck(message));
            }
            // A member's reads are at least as new as its own writes for this client.
            Message::Read { id } if world.budget.stale_reads > 0 => {
                let Phase::Waiting { created, .. } = world.clients[usize::from(id.0)].phase else { return };
                events.extend((created..world.revision()).map(|as_of| Event::StaleRead(message, as_of)));
            }
            _ => {}
        }
    }

    fn apply_event(&self, world: &mut World, event: &Event) {
        match *event {
            Event::Tick => world.time += 1,
            Event::Deliver(message) => {
                world.network.remove(&message);
                match self.execute(world, message) {
                    Some(reply) => _ = world.network.insert(reply),
                    None => self.handle_response(world, message),
                }
            }
            Event::Lose(message) => {
                world.budget.losses -= 1;
                world.network.remove(&message);
            }
            Event::FalseAck(message) => {
                world.budget.false_acks -= 1;
                world.network.remove(&message);
                if let Message::KeepAlive { id, sent, to } = message {
                    world.network.insert(Message::KeptAlive { id, sent, term: to, ok: true });
                }
            }
            Event::StaleRead(message, as_of) => {
                world.budget.stale_reads -= 1;
                world.network.remove(&message);
                let queue = world.queue_at(message.id(), as_of);
                world.network.insert(queue);
            }
            Event::Elect => {
                world.budget.elections -= 1;
                self.elect(world);
            }
            Event::Expire(id) => world.delete_lease(id),
            Event::WrongRevoke(id) => {
                world.budget.wrong_revokes -= 1;
                world.wrongly_revoked = true;
                world.delete_lease(id);
            }
            Event::Compact => {
                world.budget.compactions -= 1;
                world.compacted = world.revision();
            }
            Event::Acquire(client) => self.acquire(world, client),
            Event::Retry(client) => self.retry(world, client),
            Event::ReadQueue(client) => self.read_queue(world, client),
            Event::Watch(client) => self.watch(world, client),
            Event::ReceiveEvent(client) => self.receive_event(world, client),
            Event::Disconnect(client) => {
                world.budget.disconnects -= 1;
                if let Phase::Waiting { stage, .. } = &mut world.clients[usize::from(client)].phase
                    && let Stage::Watching { ahead, at } = *stage
                {
                    *stage = Stage::OpenWatch { ahead, at };
                }
            }
            Event::Confirm(client, to) => self.confirm(world, client, to),
            Event::Release(client) => {
                let cancels = !matches!(world.clients[usize::from(client)].phase, Phase::Holding { .. });
                world.budget.cancels -= u8::from(cancels);
                self.release(world, client);
            }
        }
    }
}

impl Model for Etcd {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let Self {
            elections,
            wrong_revokes,
            false_acks,
            stale_reads,
            compactions,
            disconnects,
            losses,
            cancels,
            ..
        } = *self;
        let mut world = World {
            time: 1,
            term: 1,
            log: Vec::new(),
            compacted: 0,
            leases: BTreeMap::new(),
            grants: 0,
            clients: vec![Client::default(); self.clients.into()],
            network: BTreeSet::new(),
            budget: FaultBudget {
                elections,
                wrong_revokes,
                false_acks,
                stale_reads,
                compactions,
                disconnects,
                losses,
                cancels,
            },
            wrongly_revoked: false,
            granted: Vec::new(),
            token_regression: None,
            coverage: Coverage::default(),
        };
        for event in &self.setup {
            self.apply_event(&mut world, event);
        }
        vec![world]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Tick);
        }
        for message in &world.network {
            self.message_events(world, *message, events);
        }
        for (id, lease) in &world.leases {
            if world.time >= lease.ends {
                events.push(Event::Expire(*id));
            } else if world.budget.wrong_revokes > 0 && world.term > 1 {
                events.push(Event::WrongRevoke(*id));
            }
        }
        if world.budget.elections > 0 {
            events.push(Event::Elect);
        }
        if world.budget.compactions > 0 && world.compacted < world.revision() {
            events.push(Event::Compact);
        }
        for client in 0..self.clients {
            self.client_events(world, client, events);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        self.apply_event(&mut world, &event);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| {
                world.wrongly_revoked || world.holders() <= 1
            }),
            Property::always("tokens rise", |_, world: &World| world.token_regression.is_none()),
            Property::always("abandoned claims are released", |_, world: &World| !world.has_orphan()),
            Property::always("waiters are notified", |_, world: &World| !world.has_missed_wakeup()),
            Property::sometimes(GRANTED_TO_WAITER, |_, world: &World| world.coverage.waited),
            Property::sometimes(RENEWED, |_, world: &World| world.coverage.renewed),
            Property::sometimes(KEEP_ALIVE_REJECTED, |_, world: &World| world.coverage.keep_alive_rejected),
            Property::sometimes(REVOKED_BY_DEPOSED_LEADER, |_, world: &World| {
                world.wrongly_revoked && world.holders() > 1
            }),
        ]
    }
}
