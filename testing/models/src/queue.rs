//! Models a lock's fair queue: waiting, notification, crashes of waiters and holders, and transfer to a
//! successor.
//!
//! The store responds immediately or the response is lost. The store models cover other request faults. Time
//! jumps from one due action to the next, and running clients do all due work before it advances.

mod client;
mod config;

use leasehold_core::{BootTime, Counter, LockMode, Moment, Queue, ServerTime, Token, Verdict, admit};
use stateright::{Model, Property};

pub use client::{Client, Phase};
pub use config::{Mutant, QueueModel};

use crate::clock::at_millis;

/// Coverage property: a waiter is granted the lock.
pub const SERVED: &str = "one who has waited gets it";
/// Coverage property: a newcomer takes a free lock ahead of a recent waiter.
pub const SLIPPED_IN: &str = "a newcomer is served before one who has hardly waited";
/// Coverage property: a dead waiter is skipped.
pub const PASSED_OVER: &str = "one who has died is passed over";
/// Coverage property: a lease is transferred to a successor.
pub const INHERITED: &str = "a lease goes to an heir";
/// Coverage property: two readers hold the lock.
pub const SHARED: &str = "two readers hold it";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    /// A waiter was granted the lock.
    pub served: bool,
    /// A newcomer was granted the lock while another client waited.
    pub slipped_in: bool,
    /// A waiter behind a dead waiter was granted the lock.
    pub passed_over: bool,
    /// A successor was granted the lock.
    pub inherited: bool,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Trouble {
    /// Client crashes.
    pub deaths: u8,
    /// Client pauses.
    pub pauses: u8,
    /// Lost responses.
    pub losses: u8,
    /// Cancelled claims.
    pub cancels: u8,
    /// Transfers to a successor.
    pub gifts: u8,
    /// Short time steps at which nothing is due.
    pub moments: u8,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// The wait queue.
    pub line: Queue,
    /// The token counter.
    pub counter: Counter,
    /// The clients.
    pub clients: Vec<Client>,
    /// The remaining fault budget.
    pub left: Trouble,
    /// The highest token.
    pub highest: Option<Token>,
    /// Until this time the lock may be idle despite waiters, because a client crashed, paused or missed a
    /// response.
    pub excused: u32,
    /// The designated successor, and until when the lock is reserved for it.
    pub left_to: Option<(u8, u32)>,
    /// A token failed to increase.
    pub fallen: bool,
    /// A client overtook an earlier waiter.
    pub overtaken: bool,
    /// Another client took a lock reserved for a successor.
    pub broken_into: bool,
    /// The lock was idle without reason while a client waited.
    pub idled: bool,
    /// Coverage flags: the situations reached so far.
    pub seen: Seen,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time advances to the next due action.
    Pass,
    /// Time advances by one short step.
    Moment,
    /// A client wants the lock.
    Want(u8),
    /// A client sends or resends its claim.
    Claim(u8),
    /// A client sends its claim, and the response is lost.
    ClaimUnheard(u8),
    /// A client renews its lease.
    Renew(u8),
    /// A client releases or cancels its claim.
    Leave(u8),
    /// A client transfers its lease to another.
    Give(u8, u8),
    /// A client crashes.
    Die(u8),
    /// A client pauses.
    Sleep(u8),
}

impl World {
    fn now(&self) -> Moment {
        Moment {
            boot: at_millis(self.time),
            wall: ServerTime::from_micros(1_000_000_000_000 + u64::from(self.time) * 1000),
        }
    }

    /// Returns whether all current holders have compatible lock modes.
    fn is_held_by_one(&self, queue: &QueueModel) -> bool {
        let now = at_millis(self.time);
        let holds = |(client, number): (&Client, u8)| client.holds(now).then(|| queue.share(number));
        let shares: Vec<LockMode> = self.clients.iter().zip(0..).filter_map(holds).collect();
        (1..shares.len()).all(|index| admit(&shares[..index], shares[index]) == Verdict::Admit)
    }

    fn readers(&self) -> usize {
        self.clients.iter().filter(|client| client.holds(at_millis(self.time))).count()
    }

    /// Allows the lock to stay idle for the next `millis` milliseconds.
    fn excuse(&mut self, millis: u32) {
        self.excused = self.excused.max(self.time + millis);
    }
}

impl QueueModel {
    /// Returns the time of the next due action.
    fn next(&self, world: &World) -> Option<u32> {
        let clients = world.clients.iter();
        let own = clients.clone().filter(|client| client.is_alive()).map(|client| client.next);
        let told = clients.filter_map(|client| self.looks_at(world, client));
        own.chain(told).filter(|next| *next > world.time).min()
    }

    fn pass(&self, world: &mut World, then: u32) {
        let awake = || world.clients.iter().filter(|client| client.is_awake(world.time));
        let waits = awake().any(|client| matches!(client.phase, Phase::Waiting { placed: true, .. }));
        let held = awake().any(|client| matches!(client.phase, Phase::Holding { .. } | Phase::Giving { .. }));
        // Running clients have done all due work, so a free lock here means a missed notification.
        world.idled |= waits && !held && then > world.excused;
        world.time = then;
    }

    fn happen(&self, world: &mut World, event: &Event) {
        match *event {
            Event::Pass => {
                let next = self.next(world).unwrap_or(world.time);
                self.pass(world, next);
            }
            Event::Moment => {
                world.left.moments -= 1;
                let then = world.time + config::MOMENT;
                self.pass(world, then);
            }
            Event::Want(client) => self.want(world, client, None),
            Event::Claim(client) => self.claim(world, client, true),
            Event::ClaimUnheard(client) => {
                world.left.losses -= 1;
                self.claim(world, client, false);
            }
            Event::Renew(client) => self.renew(world, client),
            Event::Leave(client) => {
                let waits = matches!(world.clients[usize::from(client)].phase, Phase::Waiting { .. });
                world.left.cancels -= u8::from(waits);
                self.leave(world, client);
            }
            Event::Give(client, heir) => {
                world.left.gifts -= 1;
                self.give(world, client, heir);
            }
            Event::Die(client) => {
                world.left.deaths -= 1;
                self.fall_silent(world, client);
                world.clients[usize::from(client)].phase = Phase::Dead;
            }
            Event::Sleep(client) => {
                world.left.pauses -= 1;
                self.fall_silent(world, client);
                let wakes = world.time + config::PAUSE;
                let client = &mut world.clients[usize::from(client)];
                (client.wakes, client.next) = (wakes, wakes);
            }
        }
        // Reset counters that the model does not use, since they would multiply the states.
        world.line.version = 0;
        for held in world.line.members.iter_mut().filter_map(|member| member.held.as_mut()) {
            held.renewals = 0;
        }
    }

    fn events_of(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let (client, left) = (&world.clients[usize::from(number)], &world.left);
        if !client.is_awake(world.time) {
            return;
        }
        let due = self.is_due(world, client);
        match client.phase {
            Phase::Idle if client.claims < self.claims => events.push(Event::Want(number)),
            Phase::Idle | Phase::Dead => {}
            Phase::Waiting { .. } => {
                if due {
                    events.push(Event::Claim(number));
                    if left.losses > 0 {
                        events.push(Event::ClaimUnheard(number));
                    }
                }
                if left.cancels > 0 {
                    events.push(Event::Leave(number));
                }
            }
            Phase::Holding { .. } => {
                events.push(if due { Event::Renew(number) } else { Event::Leave(number) });
                let idle = |heir: &u8| {
                    let other = &world.clients[usize::from(*heir)];
                    let free = other.phase == Phase::Idle && other.is_awake(world.time);
                    free && other.claims < self.claims && self.share(*heir) == self.share(number)
                };
                if left.gifts > 0 && at_millis(world.time) < client.until() {
                    events.extend((0..self.clients).filter(idle).map(|heir| Event::Give(number, heir)));
                }
            }
            Phase::Giving { .. } => {
                events.push(if due { Event::Renew(number) } else { Event::Leave(number) });
            }
        }
        if client.phase != Phase::Idle && client.phase != Phase::Dead {
            if left.deaths > 0 {
                events.push(Event::Die(number));
            }
            if left.pauses > 0 {
                events.push(Event::Sleep(number));
            }
        }
    }
}

impl Model for QueueModel {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            time: 0,
            line: Queue::default(),
            counter: Counter::default(),
            clients: vec![Client::default(); self.clients.into()],
            left: self.trouble,
            highest: None,
            excused: 0,
            left_to: None,
            fallen: false,
            overtaken: false,
            broken_into: false,
            idled: false,
            seen: Seen::default(),
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        for client in 0..self.clients {
            self.events_of(world, client, events);
        }
        let due = |client: &Client| client.is_awake(world.time) && self.is_due(world, client);
        if world.time >= self.horizon || world.clients.iter().any(due) {
            return;
        }
        let next = self.next(world);
        if next.is_some() {
            events.push(Event::Pass);
        }
        if world.left.moments > 0 && next.is_none_or(|next| next > world.time + config::MOMENT) {
            events.push(Event::Moment);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        self.happen(&mut world, &event);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it, or several who read", |queue: &Self, world: &World| {
                world.is_held_by_one(queue)
            }),
            Property::always("tokens rise", |_, world: &World| !world.fallen),
            Property::always("who came first is served first", |_, world: &World| !world.overtaken),
            Property::always("what is left to an heir is nobody else's", |_, world: &World| {
                !world.broken_into
            }),
            Property::always("nobody waits for nothing", |_, world: &World| !world.idled),
            Property::sometimes(SERVED, |_, world: &World| world.seen.served),
            Property::sometimes(SLIPPED_IN, |_, world: &World| world.seen.slipped_in),
            Property::sometimes(PASSED_OVER, |_, world: &World| world.seen.passed_over),
            Property::sometimes(INHERITED, |_, world: &World| world.seen.inherited),
            Property::sometimes(SHARED, |_, world: &World| world.readers() > 1),
        ]
    }
}

fn millis(at: BootTime) -> u32 {
    u32::try_from(at.as_nanos() / 1_000_000).unwrap_or(u32::MAX)
}
