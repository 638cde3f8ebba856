//! Models the release of a script's lease while runs share it, on any store.
//!
//! Each request is one step, and any process may pause before it for any time, which also stands for its death. A command
//! works until its run stops it, or until its guard does at the validity deadline.

use leasehold_core::BootTime;
use stateright::{Model, Property};

use crate::clock::{at, holds_until};

/// Coverage property: a command works during the cooldown.
pub const COVERED: &str = "a command works during the cooldown";
/// Coverage property: a cooldown is ended early.
pub const OPENED: &str = "a cooldown is ended early";

/// The lease's TTL, in seconds.
const TTL: u8 = 2;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// A release frees the lock although it has seen a sharer.
    NoCooldown,
    /// The cooldown lasts for half of the TTL.
    ShortCooldown,
    /// A release looks for sharers without stating its intent.
    NoIntent,
    /// A release that cannot look for sharers frees the lock.
    BlindReleaseOpens,
    /// A sharer renews the lease before it has looked for an intent, and not after.
    RenewsFirst,
    /// The first sharer that stops ends the cooldown.
    FirstOpens,
    /// A release does not look again after it has started the cooldown.
    NoSecondLook,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 7] = [
        Self::NoCooldown,
        Self::ShortCooldown,
        Self::NoIntent,
        Self::BlindReleaseOpens,
        Self::RenewsFirst,
        Self::FirstOpens,
        Self::NoSecondLook,
    ];
}

/// The model's configuration.
#[derive(Debug, Clone)]
pub struct Sharing {
    /// Number of runs.
    pub sharers: usize,
    /// Number of releases, such as a trap and the background renewer.
    pub releases: usize,
    /// The time bound.
    pub horizon: u8,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

/// The next step of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    /// A sharer writes its marker.
    Announce,
    /// It looks for an intent. Only a mutant has a validity deadline by then.
    Check(Option<BootTime>),
    /// It renews the lease for the first time.
    Resume,
    /// Its command works, at most until this deadline.
    Work(BootTime),
    /// It removes its marker.
    Withdraw,
    /// A release writes its marker.
    StateIntent,
    /// It looks for sharers.
    Look,
    /// It ends the lease, with a cooldown if this is set.
    Release(bool),
    /// It removes its marker. This is set if it has asked for a cooldown.
    RemoveIntent(bool),
    /// Either looks for a cooldown.
    Inspect,
    /// It looks for the remaining sharers.
    Count,
    /// It ends the cooldown.
    Open,
    /// It has exited.
    Done,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    time: u8,
    /// When the store ends the lease.
    lease_ends: u8,
    cooldown_ends: u8,
    /// The sharers, and then the releases.
    processes: Vec<Step>,
    /// One bit for each sharer.
    announced: u8,
    has_intent: bool,
    was_opened: bool,
}

/// A state transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// A second passes.
    Tick,
    /// A process takes its next step.
    Step(usize),
    /// A sharer renews the lease.
    Renew(usize),
    /// The store does not answer a release's requests for markers.
    Blind(usize),
}

impl World {
    fn is_held(&self) -> bool {
        self.time < self.lease_ends
    }

    fn is_closed(&self) -> bool {
        self.time < self.cooldown_ends
    }

    fn has_work(&self) -> bool {
        self.processes.iter().any(|step| matches!(step, Step::Work(until) if at(self.time) < *until))
    }

    /// Returns the new validity deadline, unless the lease has ended.
    fn renew(&mut self) -> Option<BootTime> {
        self.is_held().then(|| {
            self.lease_ends = self.time + TTL;
            holds_until(self.time, TTL)
        })
    }
}

impl Sharing {
    /// Returns a configuration that can be searched completely.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self { sharers: 2, releases: 1, horizon: 3, mutant }
    }

    /// Returns a configuration for random walks.
    #[must_use]
    pub fn large() -> Self {
        Self { sharers: 3, releases: 2, horizon: 6, mutant: None }
    }

    fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Takes a process's next step, and returns the one after it.
    fn step(&self, world: &mut World, process: usize) -> Step {
        match world.processes[process] {
            Step::Announce => {
                world.announced |= 1 << process;
                Step::Check(self.is(Mutant::RenewsFirst).then(|| world.renew()).flatten())
            }
            Step::Check(_) if world.has_intent => Step::Withdraw,
            Step::Check(until) => until.map_or(Step::Resume, Step::Work),
            Step::Resume => world.renew().map_or(Step::Withdraw, Step::Work),
            Step::Work(_) => Step::Withdraw,
            Step::Withdraw => {
                world.announced &= !(1 << process);
                Step::Inspect
            }
            Step::StateIntent => {
                world.has_intent = !self.is(Mutant::NoIntent);
                Step::Look
            }
            Step::Look => Step::Release(world.announced != 0 && !self.is(Mutant::NoCooldown)),
            Step::Release(closes) => {
                if closes && world.is_held() {
                    world.cooldown_ends =
                        world.time + if self.is(Mutant::ShortCooldown) { TTL / 2 } else { TTL };
                }
                world.lease_ends = 0;
                Step::RemoveIntent(closes)
            }
            Step::RemoveIntent(closes) => {
                world.has_intent = false;
                if closes && !self.is(Mutant::NoSecondLook) { Step::Inspect } else { Step::Done }
            }
            Step::Inspect if world.is_closed() => Step::Count,
            Step::Count if world.announced == 0 || self.is(Mutant::FirstOpens) => Step::Open,
            Step::Open => {
                world.was_opened |= world.is_closed();
                world.cooldown_ends = 0;
                Step::Done
            }
            Step::Inspect | Step::Count | Step::Done => Step::Done,
        }
    }
}

impl Model for Sharing {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            time: 0,
            lease_ends: TTL,
            cooldown_ends: 0,
            processes: [vec![Step::Announce; self.sharers], vec![Step::StateIntent; self.releases]].concat(),
            announced: 0,
            has_intent: false,
            was_opened: false,
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Tick);
        }
        for (process, step) in world.processes.iter().enumerate().filter(|(_, step)| **step != Step::Done) {
            events.push(Event::Step(process));
            if matches!(step, Step::StateIntent | Step::Look) {
                events.push(Event::Blind(process));
            }
            // A random walk ends at a step that changes nothing.
            let extends = |until: BootTime| at(world.time) < until && until < holds_until(world.time, TTL);
            if matches!(*step, Step::Work(until) if extends(until)) && world.is_held() {
                events.push(Event::Renew(process));
            }
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Tick => world.time += 1,
            Event::Step(process) => world.processes[process] = self.step(&mut world, process),
            Event::Renew(process) => world.processes[process] = Step::Work(world.renew()?),
            Event::Blind(process) => {
                world.processes[process] = Step::Release(!self.is(Mutant::BlindReleaseOpens))
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("nobody can enter while a command works", |_, world: &World| {
                !world.has_work() || world.is_held() || world.is_closed()
            }),
            Property::always("no cooldown outlasts all processes", |_, world: &World| {
                !world.is_closed() || world.processes.iter().any(|step| *step != Step::Done)
            }),
            Property::sometimes(COVERED, |_, world: &World| world.has_work() && world.is_closed()),
            Property::sometimes(OPENED, |_, world: &World| world.was_opened),
        ]
    }
}
