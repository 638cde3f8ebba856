//! Models a lock's fair queue: waiting, notification, crashes of waiters and holders, and transfer to a
//! successor.
//!
//! The store responds immediately or the response is lost. The store models cover other request faults. Time
//! jumps from one due action to the next, and running clients do all due work before it advances.

mod client;
mod config;

use leasehold_core::{BootTime, ClaimKind, Counter, LockMode, Moment, Queue, ServerTime, Token};
use stateright::{Model, Property};

pub use client::{Client, Phase};
pub use config::{Mutant, QueueModel};

use crate::clock::at_millis;

/// Coverage property: a waiter is granted the lock.
pub const SERVED: &str = "a waiter is granted the lock";
/// Coverage property: a newcomer takes a free lock ahead of a recent waiter.
pub const BARGED: &str = "a newcomer takes a free lock ahead of a recent waiter";
/// Coverage property: a dead waiter is skipped.
pub const SKIPPED_DEAD_WAITER: &str = "a dead waiter is skipped";
/// Coverage property: a lease is transferred to a successor.
pub const TRANSFERRED: &str = "a lease is transferred to a successor";
/// Coverage property: a release grants the lock to a waiter that did not ask for strict order.
pub const HANDED_OFF: &str = "a release grants the lock to a default waiter";
/// Coverage property: two readers hold the lock.
pub const SHARED: &str = "two readers hold the lock";
/// Coverage property: permits with different limits are held together.
pub const MIXED_LIMITS: &str = "permits with different limits are held together";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
    /// A waiter was granted the lock.
    pub served: bool,
    /// A newcomer was granted the lock while another client waited.
    pub barged: bool,
    /// A waiter behind a dead waiter was granted the lock.
    pub skipped_dead_waiter: bool,
    /// A successor was granted the lock.
    pub transferred: bool,
    /// A release granted the lock to a waiter that did not ask for strict order.
    pub handed_off: bool,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FaultBudget {
    /// Client crashes.
    pub deaths: u8,
    /// Client pauses.
    pub pauses: u8,
    /// Lost responses.
    pub losses: u8,
    /// Cancelled claims.
    pub cancels: u8,
    /// Transfers to a successor.
    pub transfers: u8,
    /// Short time steps at which nothing is due.
    pub short_steps: u8,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// The wait queue.
    pub queue: Queue,
    /// The token counter.
    pub counter: Counter,
    /// The clients.
    pub clients: Vec<Client>,
    /// The remaining fault budget.
    pub budget: FaultBudget,
    /// The highest token.
    pub highest: Option<Token>,
    /// Until this time the lock may be idle despite waiters, because a client crashed, paused or missed a
    /// response.
    pub idle_allowed_until: u32,
    /// The designated successor, and until when the lock is reserved for it.
    pub reserved_for: Option<(u8, u32)>,
    /// A token failed to increase.
    pub token_regression: bool,
    /// A client overtook an earlier waiter.
    pub overtaken: bool,
    /// Another client took a lock reserved for a successor.
    pub reservation_violated: bool,
    /// The lock was idle without reason while a client waited.
    pub idled: bool,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time advances to the next due action.
    AdvanceTime,
    /// Time advances by one short step.
    ShortStep,
    /// A client wants the lock.
    Request(u8),
    /// A client sends or resends its claim.
    Claim(u8),
    /// A client sends its claim, and the response is lost.
    ClaimWithoutResponse(u8),
    /// A waiter that has just been woken asks for the full TTL.
    ClaimWhenWoken(u8),
    /// The same, and the response is lost.
    ClaimWhenWokenWithoutResponse(u8),
    /// A client renews its lease.
    Renew(u8),
    /// A client releases or cancels its claim.
    Release(u8),
    /// A holder releases its lease, and the store grants the lock to the first waiter in the same step, as older
    /// releases do.
    ReleaseAndGrant(u8),
    /// A client transfers its lease to another.
    Transfer(u8, u8),
    /// A client crashes.
    Die(u8),
    /// A client pauses.
    Pause(u8),
}

impl World {
    fn now(&self) -> Moment {
        Moment {
            boot: at_millis(self.time),
            wall: ServerTime::from_micros(1_000_000_000_000 + u64::from(self.time) * 1000),
        }
    }

    fn held_modes(&self, model: &QueueModel) -> Vec<LockMode> {
        let now = at_millis(self.time);
        let holds = |(client, number): (&Client, u8)| client.holds(now).then(|| model.lock_mode(number));
        self.clients.iter().zip(0..).filter_map(holds).collect()
    }

    fn readers(&self) -> usize {
        self.clients.iter().filter(|client| client.holds(at_millis(self.time))).count()
    }

    /// Allows the lock to stay idle for the next `millis` milliseconds.
    fn allow_idle(&mut self, millis: u32) {
        self.idle_allowed_until = self.idle_allowed_until.max(self.time + millis);
    }
}

impl QueueModel {
    /// Returns the time of the next due action.
    fn next_due(&self, world: &World) -> Option<u32> {
        let clients = world.clients.iter();
        let own = clients.clone().filter(|client| client.is_alive()).map(|client| client.next);
        let notified = clients.filter_map(|client| self.next_check(world, client));
        own.chain(notified).filter(|next| *next > world.time).min()
    }

    fn advance_time(&self, world: &mut World, then: u32) {
        let running = || world.clients.iter().filter(|client| client.is_running(world.time));
        let waits = running().any(|client| matches!(client.phase, Phase::Waiting { queued: true, .. }));
        let held = running()
            .any(|client| matches!(client.phase, Phase::Holding { .. } | Phase::Transferring { .. }));
        let claims = |(client, number): (&Client, u8)| {
            (client.is_running(world.time) && client.phase != Phase::Idle).then(|| self.lock_mode(number))
        };
        let claimed: Vec<LockMode> = world.clients.iter().zip(0..).filter_map(claims).collect();
        // Running clients have done all due work, so a lock that is free, or has room for all, means a missed
        // notification.
        world.idled |= waits && (!held || fit_together(&claimed)) && then > world.idle_allowed_until;
        world.time = then;
    }

    fn apply_event(&self, world: &mut World, event: &Event) {
        match *event {
            Event::AdvanceTime => {
                let next = self.next_due(world).unwrap_or(world.time);
                self.advance_time(world, next);
            }
            Event::ShortStep => {
                world.budget.short_steps -= 1;
                let then = world.time + config::SHORT_STEP;
                self.advance_time(world, then);
            }
            Event::Request(client) => self.request(world, client, None),
            Event::Claim(client) => self.claim(world, client, ClaimKind::Ordinary, true),
            Event::ClaimWithoutResponse(client) => {
                world.budget.losses -= 1;
                self.claim(world, client, ClaimKind::Ordinary, false);
            }
            Event::ClaimWhenWoken(client) => self.claim(world, client, ClaimKind::Woken, true),
            Event::ClaimWhenWokenWithoutResponse(client) => {
                world.budget.losses -= 1;
                self.claim(world, client, ClaimKind::Woken, false);
            }
            Event::Renew(client) => self.renew(world, client),
            Event::Release(client) => {
                let waits = matches!(world.clients[usize::from(client)].phase, Phase::Waiting { .. });
                world.budget.cancels -= u8::from(waits);
                self.release(world, client);
            }
            Event::ReleaseAndGrant(client) => {
                self.release(world, client);
                self.grant_to_first_waiter(world);
            }
            Event::Transfer(client, successor) => {
                world.budget.transfers -= 1;
                self.transfer(world, client, successor);
            }
            Event::Die(client) => {
                world.budget.deaths -= 1;
                self.allow_idle_for_silence(world, client);
                world.clients[usize::from(client)].phase = Phase::Dead;
            }
            Event::Pause(client) => {
                world.budget.pauses -= 1;
                self.allow_idle_for_silence(world, client);
                let paused_until = world.time + config::PAUSE;
                let client = &mut world.clients[usize::from(client)];
                client.paused_until = paused_until;
                client.next = paused_until;
            }
        }
        // Reset counters that the model does not use, since they would multiply the states.
        world.queue.version = 0;
        for held in world.queue.members.iter_mut().filter_map(|member| member.held.as_mut()) {
            held.renewals = 0;
        }
    }

    fn client_events(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let client = &world.clients[usize::from(number)];
        let budget = &world.budget;
        if !client.is_running(world.time) {
            return;
        }
        let due = self.is_due(world, client);
        match client.phase {
            Phase::Idle if client.claims < self.claims => events.push(Event::Request(number)),
            Phase::Idle | Phase::Dead => {}
            Phase::Waiting { .. } => {
                if due {
                    events.push(Event::Claim(number));
                    if budget.losses > 0 {
                        events.push(Event::ClaimWithoutResponse(number));
                    }
                }
                if self.is_notified(world, client) {
                    events.push(Event::ClaimWhenWoken(number));
                    if budget.losses > 0 {
                        events.push(Event::ClaimWhenWokenWithoutResponse(number));
                    }
                }
                if budget.cancels > 0 {
                    events.push(Event::Release(number));
                }
            }
            Phase::Holding { .. } => {
                events.push(if due { Event::Renew(number) } else { Event::Release(number) });
                if !due && world.queue.members.len() > 1 {
                    events.push(Event::ReleaseAndGrant(number));
                }
                let idle = |successor: &u8| {
                    let other = &world.clients[usize::from(*successor)];
                    let free = other.phase == Phase::Idle && other.is_running(world.time);
                    free && other.claims < self.claims && self.lock_mode(*successor) == self.lock_mode(number)
                };
                if budget.transfers > 0 && at_millis(world.time) < client.until() {
                    events.extend(
                        (0..self.clients).filter(idle).map(|successor| Event::Transfer(number, successor)),
                    );
                }
            }
            Phase::Transferring { .. } => {
                events.push(if due { Event::Renew(number) } else { Event::Release(number) });
            }
        }
        if client.phase != Phase::Idle && client.phase != Phase::Dead {
            if budget.deaths > 0 {
                events.push(Event::Die(number));
            }
            if budget.pauses > 0 {
                events.push(Event::Pause(number));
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
            queue: Queue::default(),
            counter: Counter::default(),
            clients: vec![Client::default(); self.clients.into()],
            budget: self.faults,
            highest: None,
            idle_allowed_until: 0,
            reserved_for: None,
            token_regression: false,
            overtaken: false,
            reservation_violated: false,
            idled: false,
            coverage: Coverage::default(),
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        for client in 0..self.clients {
            self.client_events(world, client, events);
        }
        let due = |client: &Client| client.is_running(world.time) && self.is_due(world, client);
        if world.time >= self.horizon || world.clients.iter().any(due) {
            return;
        }
        let next = self.next_due(world);
        if next.is_some() {
            events.push(Event::AdvanceTime);
        }
        if world.budget.short_steps > 0 && next.is_none_or(|next| next > world.time + config::SHORT_STEP) {
            events.push(Event::ShortStep);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        self.apply_event(&mut world, &event);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("all holders have compatible lock modes", |model: &Self, world: &World| {
                fit_together(&world.held_modes(model))
            }),
            Property::always("tokens rise", |_, world: &World| !world.token_regression),
            Property::always("who came first is served first", |_, world: &World| !world.overtaken),
            Property::always("only the successor gets a transferred lease", |_, world: &World| {
                !world.reservation_violated
            }),
            Property::always("nobody waits for nothing", |_, world: &World| !world.idled),
            Property::sometimes(SERVED, |_, world: &World| world.coverage.served),
            Property::sometimes(BARGED, |_, world: &World| world.coverage.barged),
            Property::sometimes(SKIPPED_DEAD_WAITER, |_, world: &World| world.coverage.skipped_dead_waiter),
            Property::sometimes(TRANSFERRED, |_, world: &World| world.coverage.transferred),
            Property::sometimes(HANDED_OFF, |_, world: &World| world.coverage.handed_off),
            Property::sometimes(SHARED, |_, world: &World| world.readers() > 1),
            Property::sometimes(MIXED_LIMITS, |model: &Self, world: &World| {
                world.held_modes(model).windows(2).any(|pair| pair[0].of() != pair[1].of())
            }),
        ]
    }
}

/// Returns whether all that these modes take is within the limit of each.
fn fit_together(lock_modes: &[LockMode]) -> bool {
    let taken: u64 = lock_modes.iter().map(|mode| u64::from(mode.take())).sum();
    lock_modes.iter().all(|mode| taken <= u64::from(mode.of()))
}

fn millis(at: BootTime) -> u32 {
    u32::try_from(at.as_nanos() / 1_000_000).unwrap_or(u32::MAX)
}
