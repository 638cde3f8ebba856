//! Runs the engine's own claim state machine against the stores' own queue. Only the driver and the network between them
//! are modelled: requests are rejected, delayed and reordered, responses are lost, and callers stall or give up.

mod config;
mod driver;
mod store;
mod world;

use leasehold::bindings::claim_machine::{Input, Step};
use stateright::{Model, Property};

pub use self::config::{Acquire, Mutant};
use self::config::{HORIZON, TICK};
use self::driver::Driver;
pub use self::world::World;
use self::world::{Activity, Client, Operation};
use crate::claims::claim_id;

/// Coverage property: a short or late grant is renewed and then delivered.
pub const CONFIRMED: &str = "a short or late grant is renewed and then delivered";
/// Coverage property: a lease is delivered under a second id.
pub const STARTED_OVER: &str = "a lease is delivered under a second id";
/// Coverage property: the store grants a claim whose response nobody waits for.
pub const GRANTED_UNSEEN: &str = "the store grants a claim whose response nobody waits for";
/// Coverage property: a job retries a lock that has no confirmed holder.
pub const RETRIED_HOLDERLESS: &str = "a job retries a lock that has no confirmed holder";
/// All coverage properties.
pub const SITUATIONS: [&str; 4] = [CONFIRMED, STARTED_OVER, GRANTED_UNSEEN, RETRIED_HOLDERLESS];

/// A state transition. A `u8` is a client's number, and a `usize` the index of a request in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time passes, even if a client has work to do: its process may be stopped.
    AdvanceTime,
    /// The store executes a request.
    Execute(usize),
    /// A client starts to acquire.
    Start(u8),
    /// A client reads its response.
    Receive(u8),
    /// A wait or a backoff ends.
    Resume(u8),
    /// A waiter is notified that it is its turn.
    Wake(u8),
    /// A holder releases its lease.
    Release(u8),
    /// Something goes wrong for a client that is acquiring.
    Fault(u8, Fault),
}

/// What can interrupt a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The store rejects the request with this index, without executing it.
    Reject(usize),
    /// The connection breaks or times out. The request may have been executed, or may be later.
    Disconnect,
    /// The caller drops its future.
    Cancel,
    /// The caller drops its future, and the next one inherits the claim.
    PassOn,
}

/// Lists what can happen to a client whose machine has asked for `step`.
fn step_events(world: &World, client: &Client, step: &Step, events: &mut Vec<Event>) {
    let (number, _) = client.id;
    let mut faults = vec![Fault::Cancel, Fault::PassOn];
    if let Step::Wait { until } | Step::BackOff { until } = step {
        if *until <= world.now().boot {
            events.push(Event::Resume(number));
        }
        let is_its_turn = world.queue.ready().any(|entry| entry.id == claim_id(client.id));
        if is_its_turn && matches!(step, Step::Wait { .. }) {
            events.push(Event::Wake(number));
        }
    } else {
        faults.push(Fault::Disconnect);
        let awaited = world.requests.iter().position(|request| request.is_awaited && request.id == client.id);
        match awaited {
            Some(index) => faults.push(Fault::Reject(index)),
            None => events.push(Event::Receive(number)),
        }
    }
    if client.faults > 0 && world.time >= world.faulty_from {
        events.extend(faults.into_iter().map(|fault| Event::Fault(number, fault)));
    }
}

impl Model for Acquire {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        self.faulty_from.iter().map(|time| World::new(self, *time)).collect()
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time >= HORIZON {
            return;
        }
        events.push(Event::AdvanceTime);
        events.extend((0..world.requests.len()).map(Event::Execute));
        for (number, client) in (0..).zip(&world.clients) {
            match &client.activity {
                Activity::Idle => events.push(Event::Start(number)),
                Activity::Acquiring(progress) => step_events(world, client, &progress.step, events),
                Activity::Holding { .. } => events.push(Event::Release(number)),
            }
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::AdvanceTime => {
                world.time += TICK;
                world.queue.sweep(world.now().boot, |_| false);
            }
            Event::Execute(index) => store::execute(self, &mut world, index),
            Event::Start(number) => Driver::new(self, &mut world, number).start(),
            Event::Receive(number) => Driver::new(self, &mut world, number).receive()?,
            Event::Resume(number) => Driver::new(self, &mut world, number).advance(Input::Time)?,
            Event::Wake(number) => Driver::new(self, &mut world, number).advance(Input::Changed)?,
            Event::Release(number) => Driver::new(self, &mut world, number).release(),
            Event::Fault(number, fault) => Driver::new(self, &mut world, number).interrupt(fault)?,
        }
        // The model does not use this counter, which would multiply the states.
        world.queue.version = 0;
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one lease is valid", |_, world: &World| {
                world.valid_leases().count() <= 1
            }),
            Property::always("the store keeps a lease for as long as it is valid", |_, world: &World| {
                world.valid_leases().all(|(id, until)| {
                    let mut holders = world.queue.members.iter().filter(|entry| entry.held.is_some());
                    holders.any(|entry| entry.id == claim_id(id) && entry.until > until)
                })
            }),
            Property::always("a delivered lease is valid and has its full TTL", |_, world: &World| {
                !world.delivered_short
            }),
            Property::always("every claim in the store is in use or being released", |_, world: &World| {
                let releases =
                    world.requests.iter().filter(|request| request.operation == Operation::Release);
                let in_use = world.clients.iter().map(|client| client.id);
                let ids: Vec<_> = releases.map(|request| request.id).chain(in_use).map(claim_id).collect();
                world.queue.members.iter().all(|entry| ids.contains(&entry.id))
            }),
            Property::sometimes(CONFIRMED, |_, world: &World| world.coverage.confirmed),
            Property::sometimes(STARTED_OVER, |_, world: &World| world.coverage.started_over),
            Property::sometimes(GRANTED_UNSEEN, |_, world: &World| world.coverage.granted_unseen),
            Property::sometimes(RETRIED_HOLDERLESS, |_, world: &World| world.coverage.retried_holderless),
        ]
    }
}
