//! The behaviour of `run` and the guard, each based only on its own knowledge.

use leasehold_core::{StopDeadlines, valid_until};

use super::config::{AGAIN, DYING, GRACE};
use super::{Guarded, Mutant, Seen, World, is_over, millis};
use crate::clock::at_millis;

/// The state of `run` or the guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Process {
    /// Running.
    Awake,
    /// Stopped, and may resume later.
    Frozen,
    /// Killed.
    Dead,
}

/// The command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Command {
    /// Running.
    Working,
    /// Killed, and will have exited by this time.
    Dying(u32),
    /// Exited.
    Ended,
}

impl Command {
    pub(super) fn lives(self, time: u32) -> bool {
        match self {
            Self::Working => true,
            Self::Dying(until) => time < until,
            Self::Ended => false,
        }
    }
}

impl Guarded {
    pub(super) fn start(&self) -> World {
        let ttl = self.ttl;
        let until = valid_until(at_millis(0), ttl);
        let table = StopDeadlines::new(at_millis(0), until.since(at_millis(0)), GRACE);
        World {
            time: 0,
            ends: Some(self.ttl_millis()),
            until,
            renews: self.ttl_millis() / 3,
            silent: 0,
            table,
            run: Process::Awake,
            guard: Process::Awake,
            deadline: table.kill,
            unread: None,
            command: Command::Working,
            freezes: self.freezes,
            kills: self.kills,
            silences: self.silences,
            alone: None,
            outlived: false,
            orphaned: false,
            wronged: false,
            seen: Seen::default(),
        }
    }

    /// Returns when `run` kills the command.
    fn kills_at(&self, world: &World) -> leasehold_core::BootTime {
        if self.is(Mutant::KillsAtTheEnd) { world.until } else { world.table.kill }
    }

    pub(super) fn is_run_due(&self, world: &World) -> bool {
        if world.run != Process::Awake || world.ends.is_none() {
            return false;
        }
        let works = world.command == Command::Working;
        let ended = !world.command.lives(world.time);
        let alone = world.guard == Process::Dead && !self.is(Mutant::GuardStaysDead);
        ended || (works && (alone || world.time >= world.renews || is_over(self.kills_at(world), world.time)))
    }

    pub(super) fn is_guard_due(&self, world: &World) -> bool {
        let alone = world.run == Process::Dead && !self.is(Mutant::IgnoresEndOfRun);
        let over = is_over(world.deadline, world.time) && !self.is(Mutant::IgnoresDeadline);
        let works = world.command == Command::Working;
        world.guard == Process::Awake && works && (alone || over || world.unread.is_some())
    }

    /// Returns the time of the next due action.
    pub(super) fn next(&self, world: &World) -> Option<u32> {
        let dying = if let Command::Dying(until) = world.command { Some(until) } else { None };
        let known = [self.kills_at(world), world.deadline].map(|at| Some(millis(at)));
        let own = [Some(world.renews).filter(|_| world.run == Process::Awake), world.ends, dying];
        let due = known.into_iter().chain(own).flatten();
        due.filter(|at| *at > world.time).min().filter(|_| world.command != Command::Ended)
    }

    /// Performs `run`'s most urgent due action. After a freeze, several may be overdue.
    pub(super) fn run(&self, world: &mut World) {
        let time = world.time;
        if !world.command.lives(time)
            || (self.is(Mutant::GivesBackTooEarly) && world.command != Command::Working)
        {
            world.ends = None;
        } else if is_over(self.kills_at(world), time) {
            world.command = Command::Dying(time + DYING);
            world.seen.by_run = true;
            if self.is(Mutant::GivesBackTooEarly) {
                world.ends = None;
            }
        } else if world.guard == Process::Dead {
            // `run` adopts the command, and the new guard receives the current deadline.
            (world.guard, world.deadline, world.unread) = (Process::Awake, self.kills_at(world), None);
            world.seen.replaced = true;
        } else if time < world.silent {
            world.renews = time + AGAIN;
        } else {
            let now = at_millis(time);
            world.until = valid_until(now, self.ttl);
            world.ends = Some(time + self.ttl_millis());
            world.renews = time + self.ttl_millis() / 3;
            world.table.look(now, world.until.since(now));
            world.unread = Some(self.kills_at(world));
        }
    }

    pub(super) fn guard(&self, world: &mut World) {
        let time = world.time;
        let hears = |world: &mut World| world.deadline = world.unread.take().unwrap_or(world.deadline);
        // A resumed guard first reads the heartbeats that arrived while it was frozen.
        if !self.is(Mutant::DecidesBeforeHearing) {
            hears(world);
        }
        let alone = world.run == Process::Dead && !self.is(Mutant::IgnoresEndOfRun);
        let over = is_over(world.deadline, time) && !self.is(Mutant::IgnoresDeadline);
        if alone || over {
            world.command = Command::Dying(time + DYING);
            // The kill is wrong only if `run` was running: a frozen or dead one cannot send heartbeats.
            world.wronged |= world.run == Process::Awake && !is_over(world.table.kill, time);
            world.seen.by_guard |= !alone;
            world.seen.orphaned |= alone;
        }
        hears(world);
    }
}
