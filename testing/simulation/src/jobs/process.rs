//! The program that a firing starts: it calls the job through the public API, and logs what it sees.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::config::OnceAfter;
use leasehold::jobs::{bound_by_attempts, nested};
use leasehold::{Job, JobOutcome, JobRun, Leasehold, Owner, Skip};
use tokio::time::{sleep, timeout};

use super::calendar::DAY;
use super::fleet::{duration, millis};
use super::link::Link;
use super::log::{Ending, Outcome, Run};
use super::plan::{Caller, Firing, Line, Milestone, Plan, Trigger};

const NAME: &str = "report";
/// How long a process stays after its call, for the requests that the library sends in the background.
const EXIT_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Program {
    pub(super) plan: Rc<Plan>,
    pub(super) firing: Firing,
    pub(super) id: usize,
    pub(super) link: Arc<Link>,
}

/// Logs the end of the work, also if it is dropped.
struct Working<'a> {
    link: &'a Link,
    ending: Option<Ending>,
}

impl Program {
    fn line(&self) -> &Line {
        &self.plan.lines[self.firing.line]
    }

    fn client(&self, program: &str) -> Leasehold {
        let owner = Owner {
            host: format!("host-{}", self.firing.host),
            user: "user".to_owned(),
            // The library would look any other pid up on the real machine.
            pid: 0,
            program: program.to_owned(),
            tag: format!("{program}{}", self.id),
        };
        let clock = self.link.world.clock(self.plan.hosts[self.firing.host].skew);
        Leasehold::builder().on_local_set().owner(owner).clock(clock).store(self.link.clone())
    }

    fn plain_job(&self, client: &Leasehold, zone: &str) -> Job {
        let period = &self.line().spellings[self.firing.host];
        client.job(NAME).period(period).tz(zone).ttl(duration(self.plan.ttl))
    }

    fn job(&self, client: &Leasehold) -> Job {
        let line = self.line();
        let mut job = self.plain_job(client, self.plan.hosts[self.firing.host].zone);
        job = job.tolerance(duration(line.tolerance)).standby(duration(line.standby)).retries(line.retries);
        if line.retries > 0 {
            job = job.retry_delay(duration(line.retry_delay));
        }
        if line.wait > 0 {
            job = job.wait(duration(line.wait));
        }
        if line.is_marked_at_start {
            job = job.after(OnceAfter::Start);
        }
        job
    }

    pub(super) async fn run(self) {
        let client = self.client("outer");
        let job = self.job(&client);
        self.link.note(|process, now| {
            process.called_at = now;
            process.wall = client.clock().wall_micros().cast_signed() / 1000;
        });
        self.link.reach(Milestone::Fired);
        let work = async |run: &JobRun| self.work(run).await;
        let call = async {
            let limit = duration(DAY);
            let returned = match self.firing.caller {
                Caller::Command => timeout(limit, bound_by_attempts(job).run_retrying(work)).await,
                Caller::Run => timeout(limit, job.run(work)).await,
                Caller::RunRetrying => timeout(limit, job.run_retrying(work)).await,
                Caller::Scheduler { until } => return Box::pin(self.schedule(job, until)).await,
            };
            returned
                .map_or(Outcome::Unexpected("the call has not returned within a day".to_owned()), outcome_of)
        };
        let returned = self.link.stopped.run_until_cancelled(call).await;
        self.link.halt_if_killed().await;
        self.link.note(|process, now| {
            process.ended_at = now;
            process.outcome = returned.unwrap_or(Outcome::None);
        });
        sleep(EXIT_DELAY).await;
    }

    /// Runs the job's schedule, and stops at the true time `until`.
    async fn schedule(&self, job: Job, until: i64) -> Outcome {
        let job = job.catch_up(duration(self.line().catch_up));
        let work = async |run: &JobRun| self.work(run).await.map_err(|()| "failed");
        let stop = async {
            sleep(duration(until - self.link.world.now())).await;
            self.link.stopped.cancel();
        };
        tokio::select! {
            biased;
            () = stop => Outcome::None,
            returned = job.schedule(work) => Outcome::Unexpected(format!("the schedule has returned {returned:?}")),
        }
    }

    async fn work(&self, run: &JobRun) -> Result<(), ()> {
        let link = &*self.link;
        link.halt_if_killed().await;
        let period_start =
            run.period_start().and_then(|start| start.duration_since(UNIX_EPOCH).ok()).map(millis);
        link.note(|process, now| {
            process.runs.push(Run {
                from: now,
                to: now,
                ending: Ending::Lost,
                lease_end: now,
                attempt: run.attempt(),
                period_start,
                inner: Vec::new(),
            });
        });
        let mut working = Working { link, ending: None };
        link.reach(Milestone::WorkStarted);
        let is_inner_done = Box::pin(self.run_inner(run)).await;
        let mut left = self.firing.work;
        if let Some((Trigger::Work(percent), _)) = self.firing.fault {
            let before = left * percent / 100;
            sleep(duration(before)).await;
            link.strike();
            left -= before;
        }
        sleep(duration(left)).await;
        link.halt_if_killed().await;
        let has_succeeded = is_inner_done && fastrand::u8(..100) >= self.firing.failure_percent;
        working.ending = Some(if has_succeeded { Ending::Succeeded } else { Ending::Failed });
        note_run(link, |logged, now| logged.lease_end = now + millis(run.lease().remaining()));
        link.reach(Milestone::WorkEnded);
        if has_succeeded { Ok(()) } else { Err(()) }
    }

    /// Calls the nested job twice, if the line has one. Returns `false` after an error.
    async fn run_inner(&self, outer: &JobRun) -> bool {
        let Some(zone) = self.line().inner_zone else { return true };
        let job = nested::inside(self.plain_job(&self.client("inner"), zone), outer);
        for _ in 0..2 {
            let outcome = outcome_of(job.run(async |_| Ok(())).await);
            let is_error = matches!(outcome, Outcome::Error(_));
            note_run(&self.link, |run, _| run.inner.push(outcome));
            if is_error {
                return false;
            }
        }
        true
    }
}

impl Drop for Working<'_> {
    fn drop(&mut self) {
        let ending = match self.ending {
            Some(ending) => ending,
            None if self.link.killed.is_cancelled() => Ending::Killed,
            None if self.link.stopped.is_cancelled() => Ending::Stopped,
            None => Ending::Lost,
        };
        note_run(self.link, |run, now| {
            run.to = now;
            run.ending = ending;
        });
    }
}

/// Changes the record of the current run.
fn note_run(link: &Link, change: impl FnOnce(&mut Run, i64)) {
    link.note(|process, now| process.runs.last_mut().map(|run| change(run, now)));
}

fn outcome_of(result: leasehold::Result<JobOutcome<(), ()>>) -> Outcome {
    match result {
        Ok(JobOutcome::Ran(Ok(()))) => Outcome::Succeeded,
        Ok(JobOutcome::Ran(Err(()))) => Outcome::Failed,
        Ok(JobOutcome::Skipped(Skip::Done { .. })) => Outcome::Done,
        Ok(JobOutcome::Skipped(Skip::Held(_))) => Outcome::Held,
        Ok(JobOutcome::Skipped(Skip::GaveUp { why, .. })) => Outcome::GaveUp(why),
        Ok(other) => Outcome::Unexpected(format!("{other:?}")),
        Err(error) => Outcome::Error(error.to_string()),
    }
}
