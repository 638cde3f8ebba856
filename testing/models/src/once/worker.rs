//! A worker. In separate steps it checks the marker, takes the lock, checks again, works and writes the
//! marker.

use leasehold_core::{
    BootTime, Claim, Note, QueuePolicy, ReleaseMode, Renewal, State, Tenure, Token, valid_until,
};

use super::{Mutant, Once, Run, World};
use crate::claims::{self, claim_id};
use crate::clock::at_millis;

/// What a worker does next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Step {
    /// Start and check the marker.
    #[default]
    Idle,
    /// Acquire the lock.
    Acquiring,
    /// Check the marker again, under the lock.
    Checking,
    /// Do the work.
    Working,
    /// Write the marker.
    Marking,
    /// Release the lock.
    Releasing,
    /// Finished.
    Ended(Outcome),
}

/// A worker's final result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// This worker did the work.
    Ran,
    /// Another worker did the work.
    AlreadyDone,
    /// The work finished or was about to start, but is not marked and may run again.
    Unmarked,
}

impl Step {
    pub(super) fn is_under_lock(self) -> bool {
        matches!(self, Self::Checking | Self::Working | Self::Marking | Self::Releasing)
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
    pub(super) fn step(&self, world: &mut World, number: u8) {
        let at = world.now();
        let mut worker = world.workers[usize::from(number)];
        let lost = at.boot >= worker.until;
        match worker.step {
            Step::Idle => {
                worker.runs += 1;
                worker.step =
                    if world.marker.is_some() { Step::Ended(Outcome::AlreadyDone) } else { Step::Acquiring };
            }
            Step::Acquiring => {
                world.queue.sweep(at.boot, |_| false);
                let claim = Claim {
                    queue_policy: QueuePolicy::Now,
                    ..claims::claim((number, worker.runs), self.ttl)
                };
                if let Ok(State::Granted(grant)) = world.queue.claim(at, &claim, &mut world.counter, None) {
                    worker.until = valid_until(at.boot, grant.ttl);
                    worker.token = Some(grant.token);
                    worker.step = Step::Checking;
                }
            }
            Step::Checking => {
                if world.marker.is_some() && !self.is(Mutant::LooksOnce) {
                    self.release(world, (number, worker.runs));
                    worker.step = Step::Ended(Outcome::AlreadyDone);
                } else if self.at_start || self.is(Mutant::MarksEarly) {
                    worker.step = Step::Marking;
                } else {
                    self.start_work(world, number, &mut worker);
                }
            }
            // Lease loss takes precedence: work that finishes at the same moment is not marked as done.
            Step::Working if lost => {
                worker.step = Step::Ended(Outcome::Unmarked);
                world.done += 1;
            }
            Step::Working => {
                world.done += 1;
                worker.done = true;
                worker.step = if self.at_start || self.is(Mutant::MarksEarly) {
                    Step::Releasing
                } else {
                    Step::Marking
                };
                if self.is(Mutant::MarksAfterRelease) {
                    self.release(world, (number, worker.runs));
                }
            }
            Step::Marking if lost && !self.is(Mutant::MarksAfterRelease) => {
                worker.step = Step::Ended(Outcome::Unmarked);
            }
            Step::Marking => world.sent.push((number, worker.runs)),
            Step::Releasing => {
                self.release(world, (number, worker.runs));
                world.credited += 1;
                worker.step = Step::Ended(Outcome::Ran);
            }
            Step::Ended(_) => {}
        }
        world.workers[usize::from(number)] = worker;
    }

    /// Starts the work.
    fn start_work(&self, world: &mut World, number: u8, worker: &mut Worker) {
        let now = at_millis(world.time);
        let holds = now < worker.until;
        // A worker that has finished and still holds the lock is about to write the marker.
        let others = (0..).zip(&world.workers).filter(|(other, _)| *other != number);
        let known = others.map(|(_, other)| other).any(|other| other.done && now < other.until);
        let marked = world.marker.is_some_and(|by| by != (number, worker.runs));
        world.redundant_run |= holds && (known || marked);
        world.coverage.repeated |= world.done > 0;
        world.started += 1;
        worker.step = Step::Working;
    }

    fn release(&self, world: &mut World, run: Run) {
        let now = at_millis(world.time);
        world.queue.sweep(now, |_| false);
        world.queue.release(now, claim_id(run), ReleaseMode::Open);
    }

    pub(super) fn renew(&self, world: &mut World, number: u8) {
        let at = world.now();
        world.queue.sweep(at.boot, |_| false);
        let worker = &mut world.workers[usize::from(number)];
        let Some(token) = worker.token else { return };
        let tenure = Tenure { count: 1, token, note: Note::NONE };
        if let Renewal::Kept { ttl, .. } = world.queue.renew(at, claim_id((number, worker.runs)), &tenure) {
            worker.until = valid_until(at.boot, ttl);
        }
    }

    /// Applies a marker write, regardless of its worker's current state.
    pub(super) fn arrive(&self, world: &mut World, index: usize, responds: bool) {
        let run = world.sent.remove(index);
        let existing = world.marker.filter(|_| !self.is(Mutant::Overwrites));
        let stored = *world.marker.insert(existing.unwrap_or(run));
        world.coverage.late |= stored != run;
        let (number, runs) = run;
        let mut worker = world.workers[usize::from(number)];
        if worker.runs != runs || worker.step != Step::Marking {
            return;
        }
        let ours = stored == run && !(self.is(Mutant::DoubtsItself) && existing.is_some());
        let starts = self.at_start || self.is(Mutant::MarksEarly);
        if !responds {
            // The write is retried, unless the mutant treats a missing response as success.
            if self.is(Mutant::StartsUnheard) {
                self.start_work(world, number, &mut worker);
            }
        } else if ours && starts {
            self.start_work(world, number, &mut worker);
        } else if ours {
            worker.step = Step::Releasing;
        } else {
            world.disowned_marker |= stored == run;
            worker.step = Step::Ended(if starts { Outcome::AlreadyDone } else { Outcome::Unmarked });
        }
        world.workers[usize::from(number)] = worker;
    }
}
