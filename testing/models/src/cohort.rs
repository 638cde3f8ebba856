//! Models local handoff: tasks of one process share a lease in turn, while another process waits and the
//! lease may be force-released.
//!
//! The wall clock is frozen, so only the counter makes tokens increase. A paused process is one that takes no
//! step while time passes.

mod process;
mod config;

use leasehold_core::{Counter, Moment, Queue, ServerTime, Token};
use stateright::{Model, Property};

pub use process::{Grant, Stranger, Task};
pub use config::{Mutant, Tasks};

use crate::clock::at_millis;

/// Coverage property: a lease is handed off locally, without a store request.
pub const HANDED_ON: &str = "one task has it after another one, and nobody asked the store";
/// Coverage property: the other process acquires the lock while tasks wait.
pub const INTERRUPTED: &str = "another process gets it while tasks wait";
/// Coverage property: a lease is lost while tasks wait for it.
pub const LOST: &str = "a lease is lost that other tasks wait for";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    /// A lease was handed off locally.
    pub handed_on: bool,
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
    pub line: Queue,
    /// The token counter.
    pub counter: Counter,
    /// The process's tasks, in request order.
    pub tasks: Vec<Task>,
    /// The number of the process's current claim.
    pub claim: u8,
    /// The process's current grant.
    pub grant: Option<Grant>,
    /// The competing process.
    pub stranger: Stranger,
    /// Remaining forced releases.
    pub breaks: u8,
    /// Until this time, two holders are allowed because of a forced release.
    pub doubtful: u32,
    /// The highest token of any tenure so far.
    pub last: Option<Token>,
    /// A token failed to increase.
    pub fallen: bool,
    /// Local handoff starved the other process.
    pub starved: bool,
    /// Coverage flags: the situations reached so far.
    pub seen: Seen,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time passes.
    Pass,
    /// A task requests the lock.
    Want(u8),
    /// The process sends or resends its claim.
    Claim,
    /// The process renews its lease.
    Renew,
    /// The holding task releases the lock.
    Leave,
    /// The other process sends or resends its claim.
    Ask,
    /// The other process releases the lock.
    Return,
    /// The process's lease is force-released.
    Break,
}

impl World {
    fn now(&self) -> Moment {
        Moment { boot: at_millis(self.time), wall: ServerTime::from_micros(1_000_000) }
    }

    fn holders(&self) -> usize {
        let now = at_millis(self.time);
        let stranger = usize::from(matches!(self.stranger, Stranger::Holding(until, _) if now < until));
        stranger
            + self.tasks.iter().filter(|task| matches!(task, Task::Holding(until, _) if now < *until)).count()
    }

    fn waits(&self) -> bool {
        self.tasks.iter().any(|task| matches!(task, Task::Waiting(_)))
    }

    /// Records the token of a new tenure and checks that it increased.
    fn begin(&mut self, token: Token) {
        self.fallen |= self.time >= self.doubtful && self.last >= Some(token);
        self.last = self.last.max(Some(token));
    }
}

impl Model for Tasks {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            time: 0,
            line: Queue::default(),
            counter: Counter::default(),
            tasks: vec![Task::Idle(self.wishes); self.tasks.into()],
            claim: 0,
            grant: None,
            stranger: Stranger::Idle(self.wishes),
            breaks: self.breaks,
            doubtful: 0,
            last: None,
            fallen: false,
            starved: false,
            seen: Seen::default(),
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Pass);
        }
        let wants =
            |(task, number): (&Task, u8)| matches!(task, Task::Idle(1..)).then_some(Event::Want(number));
        events.extend(world.tasks.iter().zip(0..).filter_map(wants));
        if world.grant.is_some() {
            events.extend([Event::Renew, Event::Leave]);
            if world.breaks > 0 {
                events.push(Event::Break);
            }
        } else if world.waits() {
            events.push(Event::Claim);
        }
        match world.stranger {
            Stranger::Idle(0) => {}
            Stranger::Idle(_) | Stranger::Waiting { .. } => events.push(Event::Ask),
            Stranger::Holding(..) => events.push(Event::Return),
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Pass => world.time += config::STEP,
            Event::Want(task) => self.want(&mut world, task),
            Event::Claim => self.claim(&mut world),
            Event::Renew => self.renew(&mut world),
            Event::Leave => self.leave(&mut world),
            Event::Ask => self.ask(&mut world),
            Event::Return => self.give_back(&mut world),
            Event::Break => self.break_lease(&mut world),
        }
        world.line.version = 0;
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| {
                world.time < world.doubtful || world.holders() <= 1
            }),
            Property::always("each tenure has its own higher token", |_, world: &World| !world.fallen),
            Property::always("other processes get their turn", |_, world: &World| !world.starved),
            Property::sometimes(HANDED_ON, |_, world: &World| world.seen.handed_on),
            Property::sometimes(INTERRUPTED, |_, world: &World| world.seen.interrupted),
            Property::sometimes(LOST, |_, world: &World| world.seen.lost),
        ]
    }
}
