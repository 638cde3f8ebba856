//! Models local handoff: tasks of one process share a lease in turn, while another process waits and the
//! lease may be force-released.
//!
//! The wall clock is frozen, so only the counter makes tokens increase. A paused process is one that takes no
//! step while time passes.

mod config;
mod process;

use leasehold_core::{Counter, Moment, Queue, ServerTime, Token};
use stateright::{Model, Property};

pub use config::{CohortModel, Mutant};
pub use process::{Competitor, Grant, Task};

use crate::clock::at_millis;

/// Coverage property: a lease is handed off locally, without a store request.
pub const HANDED_OFF: &str = "a lease is handed off locally, without a store request";
/// Coverage property: the other process acquires the lock while tasks wait.
pub const INTERRUPTED: &str = "the other process acquires the lock while tasks wait";
/// Coverage property: a lease is lost while tasks wait for it.
pub const LOST: &str = "a lease is lost while tasks wait for it";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
    /// A lease was handed off locally.
    pub handed_off: bool,
    /// The other process acquired the lock while tasks waited.
    pub interrupted: bool,
    /// A lease was lost while tasks waited.
    pub lost: bool,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// The store's wait queue.
    pub queue: Queue,
    /// The token counter.
    pub counter: Counter,
    /// The process's tasks, in request order.
    pub tasks: Vec<Task>,
    /// The number of the process's current claim.
    pub claim: u8,
    /// The process's current grant.
    pub grant: Option<Grant>,
    /// The competing process.
    pub competitor: Competitor,
    /// Remaining forced releases.
    pub breaks: u8,
    /// Until this time, two holders are allowed because of a forced release.
    pub overlap_until: u32,
    /// The highest token of any tenure so far.
    pub highest_token: Option<Token>,
    /// A token failed to increase.
    pub token_regression: bool,
    /// Local handoff starved the other process.
    pub starved: bool,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time passes.
    AdvanceTime,
    /// A task requests the lock.
    Request(u8),
    /// The process sends or resends its claim.
    Claim,
    /// The process renews its lease.
    Renew,
    /// The holding task releases the lock.
    Release,
    /// The other process sends or resends its claim.
    CompetitorClaim,
    /// The other process releases the lock.
    CompetitorRelease,
    /// The process's lease is force-released.
    Break,
}

impl World {
    fn now(&self) -> Moment {
        Moment { boot: at_millis(self.time), wall: ServerTime::from_micros(1_000_000) }
    }

    fn holders(&self) -> usize {
        let now = at_millis(self.time);
        let competitor = usize::from(matches!(self.competitor, Competitor::Holding(until, _) if now < until));
        competitor
            + self.tasks.iter().filter(|task| matches!(task, Task::Holding(until, _) if now < *until)).count()
    }

    fn has_waiters(&self) -> bool {
        self.tasks.iter().any(|task| matches!(task, Task::Waiting(_)))
    }

    /// Records the token of a new tenure and checks that it increased.
    fn record_token(&mut self, token: Token) {
        self.token_regression |= self.time >= self.overlap_until && self.highest_token >= Some(token);
        self.highest_token = self.highest_token.max(Some(token));
    }
}

impl Model for CohortModel {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            time: 0,
            queue: Queue::default(),
            counter: Counter::default(),
            tasks: vec![Task::Idle(self.acquisitions); self.tasks.into()],
            claim: 0,
            grant: None,
            competitor: Competitor::Idle(self.acquisitions),
            breaks: self.breaks,
            overlap_until: 0,
            highest_token: None,
            token_regression: false,
            starved: false,
            coverage: Coverage::default(),
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::AdvanceTime);
        }
        let request_event =
            |(task, number): (&Task, u8)| matches!(task, Task::Idle(1..)).then_some(Event::Request(number));
        events.extend(world.tasks.iter().zip(0..).filter_map(request_event));
        if world.grant.is_some() {
            events.extend([Event::Renew, Event::Release]);
            if world.breaks > 0 {
                events.push(Event::Break);
            }
        } else if world.has_waiters() {
            events.push(Event::Claim);
        }
        match world.competitor {
            Competitor::Idle(0) => {}
            Competitor::Idle(_) | Competitor::Waiting { .. } => events.push(Event::CompetitorClaim),
            Competitor::Holding(..) => events.push(Event::CompetitorRelease),
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::AdvanceTime => world.time += config::STEP,
            Event::Request(task) => self.request(&mut world, task),
            Event::Claim => self.claim(&mut world),
            Event::Renew => self.renew(&mut world),
            Event::Release => self.release(&mut world),
            Event::CompetitorClaim => self.competitor_claim(&mut world),
            Event::CompetitorRelease => self.competitor_release(&mut world),
            Event::Break => self.break_lease(&mut world),
        }
        world.queue.version = 0;
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| {
                world.time < world.overlap_until || world.holders() <= 1
            }),
            Property::always("each tenure has its own higher token", |_, world: &World| {
                !world.token_regression
            }),
            Property::always("other processes get their turn", |_, world: &World| !world.starved),
            Property::sometimes(HANDED_OFF, |_, world: &World| world.coverage.handed_off),
            Property::sometimes(INTERRUPTED, |_, world: &World| world.coverage.interrupted),
            Property::sometimes(LOST, |_, world: &World| world.coverage.lost),
        ]
    }
}
