//! Models a command under a lease, the `run` process that renews the lease, and the guard that outlives
//! `run`.
//!
//! `run` and the guard may each be frozen or killed, one at a time. A running process does all due work
//! before time advances. Other contenders start as soon as the store allows.

mod process;
mod config;

use leasehold_core::{BootTime, StopDeadlines};
use stateright::{Model, Property};

pub use process::{Command, Process};
pub use config::{Guarded, Mutant};

use crate::clock::at_millis;

/// Coverage property: `run` kills the command because renewal failed.
pub const STOPPED_BY_RUN: &str = "the command is killed since its lease could not be renewed";
/// Coverage property: the guard kills the command while `run` is frozen.
pub const STOPPED_BY_GUARD: &str = "the guard kills what a frozen process would have had to kill";
/// Coverage property: the guard kills the command after `run` was killed.
pub const ORPHANED: &str = "the guard kills what a killed process leaves behind";
/// Coverage property: a killed guard is replaced.
pub const REPLACED: &str = "a killed guard is replaced";
/// Coverage property: the command exits and the lease is released.
pub const FINISHED: &str = "the command ends by itself, and its lease is given back";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    /// `run` killed the command.
    pub by_run: bool,
    /// The guard killed the command at its deadline.
    pub by_guard: bool,
    /// The guard killed the command after `run` died.
    pub orphaned: bool,
    /// A guard was replaced.
    pub replaced: bool,
    /// The command ended by itself.
    pub finished: bool,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// When the lease expires in the store, or `None` once released.
    pub ends: Option<u32>,
    /// The holder's validity deadline.
    pub until: BootTime,
    /// When the lease is renewed next.
    pub renews: u32,
    /// When the current store outage ends.
    pub silent: u32,
    /// The command's stop deadlines.
    pub table: StopDeadlines,
    /// The `run` process, which renews the lease.
    pub run: Process,
    /// The guard process.
    pub guard: Process,
    /// The kill deadline that the guard last read.
    pub deadline: BootTime,
    /// A newer deadline that the guard has not read yet.
    pub unread: Option<BootTime>,
    /// The command.
    pub command: Command,
    /// Remaining freezes.
    pub freezes: u8,
    /// Remaining kills.
    pub kills: u8,
    /// Remaining store outages.
    pub silences: u8,
    /// When `run` died.
    pub alone: Option<u32>,
    /// The command was still alive when others could acquire the lock.
    pub outlived: bool,
    /// The command outlived `run` for too long.
    pub orphaned: bool,
    /// The command was killed though its lease was renewed.
    pub wronged: bool,
    /// Coverage flags: the situations reached so far.
    pub seen: Seen,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time advances to the next due action.
    Pass,
    /// `run` does its due work.
    Run,
    /// The guard does its due work.
    Guard,
    /// The command ends by itself.
    Finish,
    /// A store outage begins.
    Silence,
    /// `run` is frozen.
    FreezeRun,
    /// `run` resumes.
    ThawRun,
    /// The guard is frozen.
    FreezeGuard,
    /// The guard resumes.
    ThawGuard,
    /// `run` is killed.
    KillRun,
    /// The guard is killed.
    KillGuard,
}

impl Model for Guarded {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![self.start()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        let (run, guard) = (self.is_run_due(world), self.is_guard_due(world));
        events.extend(run.then_some(Event::Run));
        events.extend(guard.then_some(Event::Guard));
        if !run && !guard && world.time < self.horizon && self.next(world).is_some() {
            events.push(Event::Pass);
        }
        if !world.command.lives(world.time) {
            return;
        }
        if world.command == Command::Working {
            events.push(Event::Finish);
        }
        if world.silences > 0 && world.time >= world.silent {
            events.push(Event::Silence);
        }
        // One fault at a time: even a killed guard is replaced before the next fault.
        let one = |process: Process| match process {
            Process::Awake => true,
            Process::Frozen => false,
            Process::Dead => !run,
        };
        if world.run == Process::Awake && one(world.guard) {
            events.extend((world.freezes > 0).then_some(Event::FreezeRun));
            events.extend((world.kills > 0).then_some(Event::KillRun));
        }
        if world.run == Process::Awake && world.guard == Process::Awake {
            events.extend((world.freezes > 0).then_some(Event::FreezeGuard));
            events.extend((world.kills > 0).then_some(Event::KillGuard));
        }
        events.extend((world.run == Process::Frozen).then_some(Event::ThawRun));
        events.extend((world.guard == Process::Frozen).then_some(Event::ThawGuard));
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Pass => world.time = self.next(&world)?,
            Event::Run => self.run(&mut world),
            Event::Guard => self.guard(&mut world),
            Event::Finish => {
                world.command = Command::Ended;
                world.seen.finished = true;
            }
            Event::Silence => {
                world.silences -= 1;
                world.silent = world.time + config::SILENCE;
            }
            Event::FreezeRun | Event::FreezeGuard => {
                world.freezes -= 1;
                let who = if event == Event::FreezeRun { &mut world.run } else { &mut world.guard };
                *who = Process::Frozen;
            }
            Event::ThawRun => world.run = Process::Awake,
            Event::ThawGuard => world.guard = Process::Awake,
            Event::KillRun | Event::KillGuard => {
                world.kills -= 1;
                let who = if event == Event::KillRun { &mut world.run } else { &mut world.guard };
                *who = Process::Dead;
                world.alone = (world.run == Process::Dead).then_some(world.time);
            }
        }
        let lives = world.command.lives(world.time);
        world.orphaned |= lives && world.alone.is_some_and(|since| world.time >= since + config::ALONE);
        world.outlived |= lives && world.ends.is_none_or(|ends| world.time >= ends);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("the command is dead before others may start", |_, world: &World| {
                !world.outlived
            }),
            Property::always(
                "the command of a killed run is dead within half a second",
                |_, world: &World| !world.orphaned,
            ),
            Property::always("what is renewed is not killed", |_, world: &World| !world.wronged),
            Property::sometimes(STOPPED_BY_RUN, |_, world: &World| world.seen.by_run),
            Property::sometimes(STOPPED_BY_GUARD, |_, world: &World| world.seen.by_guard),
            Property::sometimes(ORPHANED, |_, world: &World| world.seen.orphaned),
            Property::sometimes(REPLACED, |_, world: &World| world.seen.replaced),
            Property::sometimes(FINISHED, |_, world: &World| world.seen.finished && world.ends.is_none()),
        ]
    }
}

fn millis(at: BootTime) -> u32 {
    // Round up to the next millisecond.
    u32::try_from(at.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

fn is_over(at: BootTime, time: u32) -> bool {
    at_millis(time) >= at
}
