//! Models Redis claims that are granted without a tombstone, alone or in a batch.
//!
//! Claims 0 and 1 are sent in one batch, for different locks. Claim 2 is sent alone, for the lock of claim 0. A claim
//! request arrives at any later time, and its reply may be lost. The other requests are idempotent and repeated until they
//! are answered, so each is one step. Tombstones do not expire, because a claim's deadline ends before they do.

use stateright::{Model, Property};

/// Coverage property: a batch arrives after its tombstone.
pub const LATE_BATCH: &str = "a late batch is declined";
/// Coverage property: a repeated claim finds the grant whose reply was lost.
pub const FOUND_BY_REPEAT: &str = "a repeated claim finds its grant";
/// Coverage property: a lease ends without a tombstone.
pub const NO_TRACE: &str = "a lease is released without a tombstone";

const CLAIMS: usize = 3;
const BATCH: [usize; 2] = [0, 1];
const ALONE: usize = 2;
/// How often a claim may be repeated.
const MAX_REPEATS: u8 = 2;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// A fresh claim does not check its tombstone.
    IgnoresTombstone,
    /// A batch does not check its tombstone.
    IgnoresBatchTombstone,
    /// A claim is released or repeated before its batch's tombstone is written.
    StopsBatchLate,
    /// A claim with an unknown outcome is repeated without a tombstone.
    RepeatsUnpersisted,
    /// A claim with an unknown outcome is released as if it were settled.
    SettlesUnanswered,
    /// A settled release does not compare the id.
    ReleasesAnyHolder,
    /// Tombstones are skipped although the network replays requests.
    SkipsDespiteReplays,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 7] = [
        Self::IgnoresTombstone,
        Self::IgnoresBatchTombstone,
        Self::StopsBatchLate,
        Self::RepeatsUnpersisted,
        Self::SettlesUnanswered,
        Self::ReleasesAnyHolder,
        Self::SkipsDespiteReplays,
    ];
}

/// The model's configuration.
#[derive(Debug, Clone)]
pub struct Fresh {
    /// Whether the network may deliver a request twice. Every claim then gets a tombstone.
    pub replays: bool,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Unsent,
    Awaiting(Request),
    /// The client has stopped waiting for the reply.
    Unknown,
    /// The claim may be sent as an ordinary one.
    Repeatable,
    Holding {
        settled: bool,
    },
    /// Released or spent.
    Ended,
}

/// A claim request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Request {
    /// The batch of fresh claims.
    Batch,
    /// One fresh claim.
    Single(usize),
    /// An ordinary claim, with the number of its repetition.
    Repeat(usize, u8),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct ClaimState {
    phase: Phase,
    repeats: u8,
    /// Whether the client has it on record as part of an unanswered batch.
    in_unanswered_batch: bool,
    has_tombstone: bool,
    grants: u8,
    has_expired: bool,
}

/// The global state of the model.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct World {
    claims: [ClaimState; CLAIMS],
    holders: [Option<usize>; 2],
    batch_tombstone: bool,
    in_flight: Vec<Request>,
    late_batch: bool,
    found_by_repeat: bool,
}

/// A state transition. Numbers identify claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// The client sends a request.
    Send(Request),
    /// The server executes a request, and replies to the claims that still wait for it.
    Deliver(Request),
    /// The server executes a copy of a request.
    Replay(Request),
    /// The client stops waiting for a reply.
    GiveUp(usize),
    /// The client writes the tombstone of a claim's batch.
    StopBatch(usize),
    /// The client writes a claim's tombstone.
    Persist(usize),
    /// The client releases a claim.
    Release(usize),
    /// A lease expires.
    Expire(usize),
}

fn lock_of(claim: usize) -> usize {
    claim % 2
}

fn members(request: Request) -> Vec<usize> {
    match request {
        Request::Batch => BATCH.to_vec(),
        Request::Single(claim) | Request::Repeat(claim, _) => vec![claim],
    }
}

impl World {
    fn holds(&self, claim: usize) -> bool {
        self.holders[lock_of(claim)] == Some(claim)
    }
}

impl Fresh {
    /// Returns the configuration that exposes a mutant.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        Self { replays: mutant == Mutant::SkipsDespiteReplays, mutant: Some(mutant) }
    }

    fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    fn skips_tombstones(&self) -> bool {
        !self.replays || self.is(Mutant::SkipsDespiteReplays)
    }

    /// Executes a request for one of its claims, and returns the phase to which the reply leads.
    fn execute(&self, world: &mut World, request: Request, claim: usize) -> Phase {
        let is_fresh = !matches!(request, Request::Repeat(..)) && self.skips_tombstones();
        if request == Request::Batch {
            if world.batch_tombstone && !self.is(Mutant::IgnoresBatchTombstone) {
                world.late_batch = true;
                return Phase::Repeatable;
            }
        } else if world.holds(claim) {
            world.found_by_repeat = true;
            world.claims[claim].has_tombstone = true;
            return Phase::Holding { settled: false };
        } else if world.claims[claim].has_tombstone && !(is_fresh && self.is(Mutant::IgnoresTombstone)) {
            return Phase::Ended;
        }
        if world.holders[lock_of(claim)].is_some() {
            return Phase::Repeatable;
        }
        world.holders[lock_of(claim)] = Some(claim);
        let state = &mut world.claims[claim];
        state.grants += 1;
        state.has_tombstone |= !is_fresh;
        Phase::Holding { settled: is_fresh }
    }

    fn release(&self, world: &mut World, claim: usize) {
        let is_settled = match world.claims[claim].phase {
            Phase::Holding { settled } => settled,
            phase => phase == Phase::Unknown && self.is(Mutant::SettlesUnanswered),
        };
        if world.holds(claim) || (is_settled && self.is(Mutant::ReleasesAnyHolder)) {
            world.holders[lock_of(claim)] = None;
        }
        let state = &mut world.claims[claim];
        state.has_tombstone |= !is_settled;
        state.phase = Phase::Ended;
    }

    fn claim_events(&self, world: &World, claim: usize, events: &mut Vec<Event>) {
        let state = world.claims[claim];
        let must_stop_batch = state.in_unanswered_batch && !self.is(Mutant::StopsBatchLate);
        match state.phase {
            Phase::Unsent if claim == ALONE || !self.skips_tombstones() => {
                events.push(Event::Send(Request::Single(claim)));
            }
            Phase::Unsent if claim == BATCH[0] => events.push(Event::Send(Request::Batch)),
            Phase::Unsent | Phase::Ended => {}
            Phase::Awaiting(_) => events.push(Event::GiveUp(claim)),
            Phase::Unknown if must_stop_batch => events.push(Event::StopBatch(claim)),
            Phase::Unknown | Phase::Holding { settled: true } => {
                events.extend([Event::Persist(claim), Event::Release(claim)]);
            }
            Phase::Repeatable if state.repeats < MAX_REPEATS => {
                events.extend([Event::Send(Request::Repeat(claim, state.repeats)), Event::Release(claim)]);
            }
            Phase::Repeatable | Phase::Holding { settled: false } => events.push(Event::Release(claim)),
        }
        if world.holds(claim) {
            events.push(Event::Expire(claim));
        }
    }
}

impl Model for Fresh {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        (0..CLAIMS).for_each(|claim| self.claim_events(world, claim, events));
        for request in &world.in_flight {
            events.push(Event::Deliver(*request));
            events.extend(self.replays.then_some(Event::Replay(*request)));
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Send(request) => {
                for claim in members(request) {
                    let state = &mut world.claims[claim];
                    state.phase = Phase::Awaiting(request);
                    state.repeats += u8::from(matches!(request, Request::Repeat(..)));
                    state.in_unanswered_batch |= request == Request::Batch;
                }
                world.in_flight.push(request);
                world.in_flight.sort_unstable();
            }
            Event::Deliver(request) | Event::Replay(request) => {
                world.in_flight.retain(|other| event != Event::Deliver(*other));
                for claim in members(request) {
                    let phase = self.execute(&mut world, request, claim);
                    let state = &mut world.claims[claim];
                    if state.phase == Phase::Awaiting(request) {
                        state.phase = phase;
                        state.in_unanswered_batch = false;
                    }
                }
            }
            Event::GiveUp(claim) => world.claims[claim].phase = Phase::Unknown,
            Event::StopBatch(claim) => {
                world.batch_tombstone = true;
                world.claims[claim].in_unanswered_batch = false;
            }
            Event::Persist(claim) => {
                let state = &mut world.claims[claim];
                state.has_tombstone |= !self.is(Mutant::RepeatsUnpersisted);
                state.phase = Phase::Repeatable;
            }
            Event::Release(claim) => self.release(&mut world, claim),
            Event::Expire(claim) => {
                world.holders[lock_of(claim)] = None;
                world.claims[claim].has_expired = true;
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "a lease lasts until it expires or its owner releases it",
                |_, world: &World| {
                    world.claims.iter().enumerate().all(|(claim, state)| {
                        !matches!(state.phase, Phase::Holding { .. })
                            || state.has_expired
                            || world.holds(claim)
                    })
                },
            ),
            Property::always("an id is granted at most once", |_, world: &World| {
                world.claims.iter().all(|state| state.grants <= 1)
            }),
            Property::always("an ended claim holds nothing", |_, world: &World| {
                (0..CLAIMS).all(|claim| world.claims[claim].phase != Phase::Ended || !world.holds(claim))
            }),
            Property::sometimes(LATE_BATCH, |_, world: &World| world.late_batch),
            Property::sometimes(FOUND_BY_REPEAT, |_, world: &World| world.found_by_repeat),
            Property::sometimes(NO_TRACE, |_, world: &World| {
                world.claims.iter().any(|state| state.phase == Phase::Ended && !state.has_tombstone)
            }),
        ]
    }
}
