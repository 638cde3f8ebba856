//! The task operations for run-once jobs and lock sets.

use std::cell::Cell;
use std::time::Duration;

use leasehold::{Code, Error, JobOutcome, Lease, Result, Skip};
use leasehold_conformance::{Check, Failure};

use super::driver::{Task, name_of};
use super::model::Mode;
use super::record::EventKind;

/// The progress of a run-once job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Requested,
    Started,
    Finishing,
    Failing,
}

/// What a job or an idempotent call has returned.
#[derive(Debug)]
enum Response {
    /// A job has succeeded, and its marker is stored.
    Marked,
    /// A call has a result: its own, whose marker may not be stored, or that of an earlier call.
    HasResult,
    Failed,
    AlreadyDone,
    Busy,
    /// No run of the workload may be skipped for another reason.
    Unexpected(#[expect(dead_code, reason = "the failure prints it")] String),
}

impl Response {
    fn of_job(outcome: JobOutcome<(), ()>) -> Self {
        match outcome {
            JobOutcome::Ran(Ok(())) => Self::Marked,
            JobOutcome::Ran(Err(())) => Self::Failed,
            JobOutcome::Skipped(Skip::Done { .. }) => Self::AlreadyDone,
            JobOutcome::Skipped(Skip::Held(_)) => Self::Busy,
            other => Self::Unexpected(format!("{other:?}")),
        }
    }

    fn of_call(returned: Result<Result<(), ()>>) -> Result<Self> {
        match returned {
            Ok(Ok(())) => Ok(Self::HasResult),
            Ok(Err(())) => Ok(Self::Failed),
            Err(Error::Busy(_)) => Ok(Self::Busy),
            // A job has marked the key.
            Err(error) if error.code() == Code::NO_RESULT => Ok(Self::AlreadyDone),
            Err(error) => Err(error),
        }
    }
}

impl Task<'_> {
    /// Does the work for a key unless it is done, or sometimes forgets that it is.
    ///
    /// It runs as a job or as an idempotent call. Both have the same marker, but only a call sends combined requests.
    pub(super) async fn once(&mut self, name: usize) -> Check {
        let job = self.host.client.job(name_of(name)).key("done").ttl(self.ttl);
        if self.rng.u8(..6) == 0 {
            let lease_id = self.recorder.begin(name, self.host.number, EventKind::Forgetting);
            let what = match self.maybe_cancel(job.forget()).await {
                Some(Ok(true)) => EventKind::Forgot,
                Some(Ok(false)) => EventKind::NothingToForget,
                None | Some(Err(_)) => EventKind::MayHaveForgotten,
            };
            self.record(name, lease_id, what);
            return Ok(());
        }
        let lease_id = self.recorder.begin_acquire(name, self.host.number, Mode::All);
        let stage = Cell::new(Stage::Requested);
        let recorder = self.recorder;
        let host = self.host.number;
        let clock = self.clock;
        let record = |what| recorder.record(name, host, lease_id, what);
        let steps: Vec<Duration> =
            (0..self.rng.u8(..3)).map(|_| self.ttl.mul_f64(self.rng.f64() * 0.4)).collect();
        let good = self.rng.u8(..3) > 0;
        let work = async |lease: &Lease| -> std::result::Result<(), ()> {
            record(EventKind::Granted(lease.token().get(), lease.remaining()));
            stage.set(Stage::Started);
            for step in steps {
                clock.sleep_until(clock.now().after(step)).await;
                match lease.check() {
                    Ok(token) => record(EventKind::Holds(token.get(), lease.remaining())),
                    Err(_) => record(EventKind::Lost),
                }
            }
            stage.set(if good { Stage::Finishing } else { Stage::Failing });
            record(if good { EventKind::Finishing } else { EventKind::Releasing });
            if good { Ok(()) } else { Err(()) }
        };
        let within = self.ttl.mul_f64(self.rng.f64() * 2.0);
        let waits = self.rng.bool();
        let response = if self.rng.u8(..3) == 0 {
            let call = self.host.client.idempotent(name_of(name)).ttl(self.ttl);
            let call = call.wait(if waits { within } else { Duration::ZERO });
            self.maybe_cancel(call.run(work)).await.map(Response::of_call)
        } else {
            let job = if waits { job.wait(within) } else { job };
            let returned = self.maybe_cancel(job.run(async |run| work(run.lease()).await)).await;
            returned.map(|outcome| outcome.map(Response::of_job))
        };
        let what = match (response, stage.get()) {
            (Some(Ok(Response::Marked)), Stage::Finishing) => EventKind::Finished,
            (Some(Ok(Response::HasResult)), Stage::Finishing)
            | (Some(Ok(Response::Failed)), Stage::Failing) => EventKind::ReleaseUnknown,
            (Some(Ok(Response::AlreadyDone | Response::HasResult)), Stage::Requested) => {
                EventKind::AlreadyDone
            }
            // A timeout says nothing about the lock: the store may not have responded yet.
            (Some(Ok(Response::Busy)), Stage::Requested) if waits => EventKind::GaveUp,
            (Some(Ok(Response::Busy)), Stage::Requested) => EventKind::Busy,
            // The lease may be lost before the work has begun.
            (None | Some(Err(Error::Store(_) | Error::Lost(_))), Stage::Requested) => EventKind::GaveUp,
            (Some(Err(Error::Lost(_))), Stage::Started) => {
                record(EventKind::Lost);
                EventKind::ReleaseUnknown
            }
            (None | Some(Err(Error::Store(_) | Error::Lost(_))), _) => EventKind::ReleaseUnknown,
            (response, stage) => {
                return Err(Failure::new(format!("#{lease_id} got {response:?} in stage {stage:?}")));
            }
        };
        self.record(name, lease_id, what);
        Ok(())
    }

    /// Holds all names of the run at once.
    pub(super) async fn lock_all(&mut self) -> Check {
        let mut names: Vec<usize> = (0..self.kinds.len()).collect();
        self.rng.shuffle(&mut names);
        let lock = self.host.client.lock_all(names.iter().map(|name| name_of(*name))).ttl(self.ttl);
        names.sort_unstable();
        let recorder = self.recorder;
        let host = self.host.number;
        let holds: Vec<_> =
            names.iter().map(|name| (*name, self.recorder.begin_acquire(*name, host, Mode::All))).collect();
        let within = self.ttl.mul_f64(self.rng.f64() * 2.0);
        let set = match self.rng.u8(..3) {
            0 => self.maybe_cancel(lock.try_acquire()).await.map(Result::transpose),
            1 => self.maybe_cancel(lock.acquire_within(within)).await.map(Some),
            _ => self.maybe_cancel(lock.acquire()).await.map(Some),
        };
        let set = match set.flatten() {
            Some(Ok(set)) => set,
            // The result does not say which lock was busy, so none is recorded as busy.
            None | Some(Err(Error::TimedOut { .. } | Error::Store(_) | Error::Busy(_))) => {
                holds.iter().for_each(|(name, lease_id)| self.record(*name, *lease_id, EventKind::GaveUp));
                return Ok(());
            }
            Some(Err(error)) => {
                return Err(Failure::new(format!("the lock set could not be acquired: {error}")));
            }
        };
        let each = || holds.iter().zip(set.leases());
        for ((name, lease_id), lease) in each() {
            self.record(*name, *lease_id, EventKind::Granted(lease.token().get(), lease.remaining()));
        }
        for _ in 0..self.rng.u8(..3) {
            self.pause(0.4).await;
            for ((name, lease_id), lease) in each() {
                match lease.check() {
                    Ok(token) => {
                        self.record(*name, *lease_id, EventKind::Holds(token.get(), lease.remaining()))
                    }
                    Err(_) => self.record(*name, *lease_id, EventKind::Lost),
                }
            }
        }
        let record_all =
            |what| holds.iter().for_each(|(name, lease_id)| recorder.record(*name, host, *lease_id, what));
        if self.rng.u8(..3) == 0 {
            // Record first, since dropping the set releases it.
            record_all(EventKind::ReleaseUnknown);
            drop(set);
            return Ok(());
        }
        record_all(EventKind::Releasing);
        // A failure does not say which lease failed or was lost.
        let released = matches!(self.maybe_cancel(set.release()).await, Some(Ok(())));
        record_all(if released { EventKind::Released } else { EventKind::ReleaseUnknown });
        Ok(())
    }
}
