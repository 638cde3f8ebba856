//! A worker. In separate steps it checks the marker, takes the lock, checks again, works and writes the
//! marker.

use leasehold_core::{
    BootTime, Claim, Note, QueuePolicy, ReleaseMode, Renewal, State, Tenure, Token, valid_until,
};

use super::{Mutant, Once, Run, World};
use crate::clock::at_millis;
use crate::claims::{self, claim_id};

/// What a worker does next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Step {
    /// Start and check the marker.
    #[default]
    Idle,
    /// Acquire the lock.
    Asking,
    /// Check the marker again, under the lock.
    Looking,
    /// Do the work.
    Working,
    /// Write the marker.
    Marking,
    /// Release the lock.
    Leaving,
    /// Finished.
    Ended(Ended),
}

/// A worker's final result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ended {
    /// This worker did the work.
    Ran,
    /// Another worker did the work.
    Already,
    /// The work finished or was about to start, but is not marked and may run again.
    Unmarked,
}

impl Step {
    pub(super) fn is_under_lock(self) -> bool {
        matches!(self, Self::Looking | Self::Working | Self::Marking | Self::Leaving)
    }
}

/// A worker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Worker {
    /// The next step.
    pub step: Step,
    /// Number of starts so far.
    pub runs: u8,
    /// The validity deadline of the worker's lease.
    pub until: BootTime,
    /// The token of the worker's lease.
    pub token: Option<Token>,
    /// Whether the worker knows that it has done the work.
    pub done: bool,
}

impl Once {
    pub(super) fn go(&self, world: &mut World, number: u8) {
        let at = world.now();
        let mut worker = world.workers[usize::from(number)];
        let lost = at.boot >= worker.until;
        match worker.step {
            Step::Idle => {
                worker.runs += 1;
                worker.step = if world.mark.is_some() { Step::Ended(Ended::Already) } else { Step::Asking };
            }
            Step::Asking => {
                world.line.sweep(at.boot, |_| false);
                let claim =
                    Claim { turn: QueuePolicy::Now, ..claims::claim((number, worker.runs), self.ttl) };
                if let Ok(State::Granted(grant)) = world.line.claim(at, &claim, &mut world.counter, None) {
                    worker.until = valid_until(at.boot, grant.ttl);
                    worker.token = Some(grant.token);
                    worker.step = Step::Looking;
                }
            }
            Step::Looking => {
                if world.mark.is_some() && !self.is(Mutant::LooksOnce) {
                    self.give_back(world, (number, worker.runs));
                    worker.step = Step::Ended(Ended::Already);
                } else if self.at_start || self.is(Mutant::MarksEarly) {
                    worker.step = Step::Marking;
                } else {
                    self.begin(world, number, &mut worker);
                }
            }
            // Lease loss takes precedence: work that finishes at the same moment is not marked as done.
            Step::Working if lost => {
                worker.step = Step::Ended(Ended::Unmarked);
                world.done += 1;
            }
            Step::Working => {
                world.done += 1;
                worker.done = true;
                worker.step =
                    if self.at_start || self.is(Mutant::MarksEarly) { Step::Leaving } else { Step::Marking };
                if self.is(Mutant::MarksAfterRelease) {
                    self.give_back(world, (number, worker.runs));
                }
            }
            Step::Marking if lost && !self.is(Mutant::MarksAfterRelease) => {
                worker.step = Step::Ended(Ended::Unmarked);
            }
            Step::Marking => world.sent.push((number, worker.runs)),
            Step::Leaving => {
                self.give_back(world, (number, worker.runs));
                world.credited += 1;
                worker.step = Step::Ended(Ended::Ran);
            }
            Step::Ended(_) => {}
        }
        world.workers[usize::from(number)] = worker;
    }

    /// Starts the work.
    fn begin(&self, world: &mut World, number: u8, worker: &mut Worker) {
        let now = at_millis(world.time);
        let holds = now < worker.until;
        // A worker that has finished and still holds the lock is about to write the marker.
        let others = (0..).zip(&world.workers).filter(|(other, _)| *other != number);
        let known = others.map(|(_, other)| other).any(|other| other.done && now < other.until);
        let marked = world.mark.is_some_and(|by| by != (number, worker.runs));
        world.in_vain |= holds && (known || marked);
        world.seen.again |= world.done > 0;
        world.begun += 1;
        worker.step = Step::Working;
    }

    fn give_back(&self, world: &mut World, run: Run) {
        let now = at_millis(world.time);
        world.line.sweep(now, |_| false);
        world.line.release(now, claim_id(run), ReleaseMode::Open);
    }

    pub(super) fn renew(&self, world: &mut World, number: u8) {
        let at = world.now();
        world.line.sweep(at.boot, |_| false);
        let worker = &mut world.workers[usize::from(number)];
        let Some(token) = worker.token else { return };
        let tenure = Tenure { count: 1, token, note: Note::NONE };
        if let Renewal::Kept { ttl, .. } = world.line.renew(at, claim_id((number, worker.runs)), &tenure) {
            worker.until = valid_until(at.boot, ttl);
        }
    }

    /// Applies a marker write, regardless of its worker's current state.
    pub(super) fn arrive(&self, world: &mut World, index: usize, heard: bool) {
        let run = world.sent.remove(index);
        let stood = world.mark.filter(|_| !self.is(Mutant::Overwrites));
        let stands = *world.mark.insert(stood.unwrap_or(run));
        world.seen.late |= stands != run;
        let (number, runs) = run;
        let mut worker = world.workers[usize::from(number)];
        if worker.runs != runs || worker.step != Step::Marking {
            return;
        }
        let ours = stands == run && !(self.is(Mutant::DoubtsItself) && stood.is_some());
        let starts = self.at_start || self.is(Mutant::MarksEarly);
        if !heard {
            // The write is retried, unless the mutant treats a missing response as success.
            if self.is(Mutant::StartsUnheard) {
                self.begin(world, number, &mut worker);
            }
        } else if ours && starts {
            self.begin(world, number, &mut worker);
        } else if ours {
            worker.step = Step::Leaving;
        } else {
            world.denied |= stands == run;
            worker.step = Step::Ended(if starts { Ended::Already } else { Ended::Unmarked });
        }
        world.workers[usize::from(number)] = worker;
    }
}
