//! Models run-once: workers check a marker before and after taking a lock, and may pause or crash at any
//! step.

mod config;
mod worker;

use leasehold_core::{Counter, Moment, Queue, ServerTime};
use stateright::{Model, Property};

pub use config::{Mutant, Once};
pub use worker::{Outcome, Step, Worker};

use crate::clock::at_millis;

/// Coverage property: a worker learns that another has done the work.
pub const REPORTED: &str = "a worker learns that another has done the work";
/// Coverage property: the work is repeated because a worker finished it without writing the marker.
pub const REPEATED: &str = "the work is repeated because a worker finished it without writing the marker";
/// Coverage property: a marker write arrives after its worker lost the lock, and finds another marker.
pub const LATE: &str = "a marker write arrives after its worker lost the lock, and finds another marker";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
    /// The work was repeated.
    pub repeated: bool,
    /// A marker write found another marker.
    pub late: bool,
}

/// A worker number and its run number.
pub type Run = (u8, u8);

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// The lock's wait queue.
    pub queue: Queue,
    /// The token counter.
    pub counter: Counter,
    /// The run that owns the stored marker.
    pub marker: Option<Run>,
    /// Marker writes in flight.
    pub sent: Vec<Run>,
    /// The workers.
    pub workers: Vec<Worker>,
    /// Remaining worker crashes.
    pub deaths: u8,
    /// Remaining lost responses.
    pub losses: u8,
    /// How often the work has begun.
    pub started: u8,
    /// How often the work has finished.
    pub done: u8,
    /// Number of workers that were told they did the work.
    pub credited: u8,
    /// A lock holder started work that was known to be done.
    pub redundant_run: bool,
    /// A worker mistook its own marker for another worker's.
    pub disowned_marker: bool,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time passes.
    AdvanceTime,
    /// A worker takes its next step.
    Step(u8),
    /// A worker renews its lease.
    Renew(u8),
    /// A worker crashes and may be restarted.
    Die(u8),
    /// A marker write arrives and is answered.
    Arrive(usize),
    /// A marker write arrives, but the response is lost.
    ArriveWithoutResponse(usize),
}

impl World {
    fn now(&self) -> Moment {
        let wall = ServerTime::from_micros(1_000_000 + u64::from(self.time) * 1000);
        Moment { boot: at_millis(self.time), wall }
    }
}

impl Model for Once {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            time: 0,
            queue: Queue::default(),
            counter: Counter::default(),
            marker: None,
            sent: Vec::new(),
            workers: vec![Worker::default(); self.workers.into()],
            deaths: self.deaths,
            losses: self.losses,
            started: 0,
            done: 0,
            credited: 0,
            redundant_run: false,
            disowned_marker: false,
            coverage: Coverage::default(),
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::AdvanceTime);
        }
        for (number, worker) in (0..).zip(&world.workers) {
            let is_waiting =
                matches!(worker.step, Step::Marking) && world.sent.contains(&(number, worker.runs));
            let ended = matches!(worker.step, Step::Ended(_))
                || (worker.step == Step::Idle && worker.runs >= self.runs);
            if !is_waiting && !ended {
                events.push(Event::Step(number));
            }
            if worker.step.is_under_lock() && at_millis(world.time) < worker.until {
                events.push(Event::Renew(number));
            }
            if world.deaths > 0 && !ended && worker.step != Step::Idle {
                events.push(Event::Die(number));
            }
        }
        events.extend((0..world.sent.len()).map(Event::Arrive));
        if world.losses > 0 {
            events.extend((0..world.sent.len()).map(Event::ArriveWithoutResponse));
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::AdvanceTime => world.time += config::STEP,
            Event::Step(worker) => self.step(&mut world, worker),
            Event::Renew(worker) => self.renew(&mut world, worker),
            Event::Die(worker) => {
                world.deaths -= 1;
                let worker = &mut world.workers[usize::from(worker)];
                *worker = Worker { runs: worker.runs, ..Worker::default() };
            }
            Event::Arrive(index) => self.arrive(&mut world, index, true),
            Event::ArriveWithoutResponse(index) => {
                world.losses -= 1;
                self.arrive(&mut world, index, false);
            }
        }
        // Reset counters that the model does not use, since they would multiply the states.
        world.queue.version = 0;
        for held in world.queue.members.iter_mut().filter_map(|member| member.held.as_mut()) {
            held.renewals = 0;
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a holder never starts work that is known to be done", |_, world: &World| {
                !world.redundant_run
            }),
            Property::always("at most one worker is credited with the work", |_, world: &World| {
                world.credited <= 1
            }),
            Property::always("a worker recognises its own marker", |_, world: &World| !world.disowned_marker),
            Property::always("a completion marker implies completed work", |once: &Self, world: &World| {
                once.at_start || world.marker.is_none() || world.done > 0
            }),
            Property::always("work with a start marker starts at most once", |once: &Self, world: &World| {
                !once.at_start || world.started <= 1
            }),
            Property::sometimes(REPORTED, |_, world: &World| {
                world.workers.iter().any(|worker| worker.step == Step::Ended(Outcome::AlreadyDone))
            }),
            Property::sometimes(REPEATED, |_, world: &World| world.coverage.repeated),
            Property::sometimes(LATE, |_, world: &World| world.coverage.late),
        ]
    }
}
