//! Models a command under a lease, the `run` process that renews the lease, and the guard that outlives
//! `run`.
//!
//! `run` and the guard may each be frozen or killed, one at a time. A running process does all due work
//! before time advances. Other contenders start as soon as the store allows.

mod config;
mod process;

use leasehold_core::{BootTime, StopDeadlines};
use stateright::{Model, Property};

pub use config::{GuardModel, Mutant};
pub use process::{Command, Process};

use crate::clock::at_millis;

/// Coverage property: `run` kills the command because renewal failed.
pub const STOPPED_BY_RUN: &str = "`run` kills the command because renewal failed";
/// Coverage property: the guard kills the command while `run` is frozen.
pub const STOPPED_BY_GUARD: &str = "the guard kills the command while `run` is frozen";
/// Coverage property: the guard kills the command after `run` was killed.
pub const ORPHANED: &str = "the guard kills the command after `run` was killed";
/// Coverage property: a killed guard is replaced.
pub const REPLACED: &str = "a killed guard is replaced";
/// Coverage property: the command exits and the lease is released.
pub const FINISHED: &str = "the command exits and the lease is released";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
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
    pub expires_at: Option<u32>,
    /// The holder's validity deadline.
    pub until: BootTime,
    /// When the lease is renewed next.
    pub renew_at: u32,
    /// When the current store outage ends.
    pub outage_until: u32,
    /// The command's stop deadlines.
    pub deadlines: StopDeadlines,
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
    pub outages: u8,
    /// When `run` died.
    pub run_died_at: Option<u32>,
    /// The command was still alive when others could acquire the lock.
    pub outlived: bool,
    /// The command outlived `run` for too long.
    pub orphaned: bool,
    /// The command was killed though its lease was renewed.
    pub killed_wrongly: bool,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time advances to the next due action.
    AdvanceTime,
    /// `run` does its due work.
    Run,
    /// The guard does its due work.
    Guard,
    /// The command ends by itself.
    Finish,
    /// A store outage begins.
    Outage,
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

impl Model for GuardModel {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![self.start()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        let run = self.is_run_due(world);
        let guard = self.is_guard_due(world);
        events.extend(run.then_some(Event::Run));
        events.extend(guard.then_some(Event::Guard));
        if !run && !guard && world.time < self.horizon && self.next_due(world).is_some() {
            events.push(Event::AdvanceTime);
        }
        if !world.command.is_alive(world.time) {
            return;
        }
        if world.command == Command::Running {
            events.push(Event::Finish);
        }
        if world.outages > 0 && world.time >= world.outage_until {
            events.push(Event::Outage);
        }
        // One fault at a time: even a killed guard is replaced before the next fault.
        let allows_fault = |process: Process| match process {
            Process::Running => true,
            Process::Frozen => false,
            Process::Dead => !run,
        };
        if world.run == Process::Running && allows_fault(world.guard) {
            events.extend((world.freezes > 0).then_some(Event::FreezeRun));
            events.extend((world.kills > 0).then_some(Event::KillRun));
        }
        if world.run == Process::Running && world.guard == Process::Running {
            events.extend((world.freezes > 0).then_some(Event::FreezeGuard));
            events.extend((world.kills > 0).then_some(Event::KillGuard));
        }
        events.extend((world.run == Process::Frozen).then_some(Event::ThawRun));
        events.extend((world.guard == Process::Frozen).then_some(Event::ThawGuard));
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::AdvanceTime => world.time = self.next_due(&world)?,
            Event::Run => self.run(&mut world),
            Event::Guard => self.guard(&mut world),
            Event::Finish => {
                world.command = Command::Exited;
                world.coverage.finished = true;
            }
            Event::Outage => {
                world.outages -= 1;
                world.outage_until = world.time + config::OUTAGE;
            }
            Event::FreezeRun | Event::FreezeGuard => {
                world.freezes -= 1;
                let process = if event == Event::FreezeRun { &mut world.run } else { &mut world.guard };
                *process = Process::Frozen;
            }
            Event::ThawRun => world.run = Process::Running,
            Event::ThawGuard => world.guard = Process::Running,
            Event::KillRun | Event::KillGuard => {
                world.kills -= 1;
                let process = if event == Event::KillRun { &mut world.run } else { &mut world.guard };
                *process = Process::Dead;
                world.run_died_at = (world.run == Process::Dead).then_some(world.time);
            }
        }
        let is_alive = world.command.is_alive(world.time);
        world.orphaned |=
            is_alive && world.run_died_at.is_some_and(|since| world.time >= since + config::MAX_ORPHAN_TIME);
        world.outlived |= is_alive && world.expires_at.is_none_or(|expires_at| world.time >= expires_at);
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
            Property::always("a command with a renewed lease is not killed", |_, world: &World| {
                !world.killed_wrongly
            }),
            Property::sometimes(STOPPED_BY_RUN, |_, world: &World| world.coverage.by_run),
            Property::sometimes(STOPPED_BY_GUARD, |_, world: &World| world.coverage.by_guard),
            Property::sometimes(ORPHANED, |_, world: &World| world.coverage.orphaned),
            Property::sometimes(REPLACED, |_, world: &World| world.coverage.replaced),
            Property::sometimes(FINISHED, |_, world: &World| {
                world.coverage.finished && world.expires_at.is_none()
            }),
        ]
    }
}

fn millis(at: BootTime) -> u32 {
    // Round up to the next millisecond.
    u32::try_from(at.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

fn has_passed(at: BootTime, time: u32) -> bool {
    at_millis(time) >= at
}
