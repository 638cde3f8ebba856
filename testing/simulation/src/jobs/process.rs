//! The program that a firing starts: it calls the job through the public API, and logs what it sees.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::FutureExt as _;
use leasehold::bindings::job::{Description, Options};
use leasehold::config::OnceAfter;
use leasehold::jobs::{FirstTry, JobOptions, nested};
use leasehold::{Error, Job, JobOutcome, JobRun, Lease, Leasehold, LockName, Owner, Skip};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::calendar::DAY;
use super::cron::{self, Command, Kill, Started};
use super::fleet::{duration, millis};
use super::link::Link;
use super::log::{Ending, Outcome, Run};
use super::plan::{Caller, Firing, Line, Milestone, Plan, Trigger, pick};

const NAME: &str = "report";
/// How long a process stays after its call, for the requests that the library sends in the background.
const EXIT_DELAY: Duration = Duration::from_secs(1);
/// The chance in a hundred that a child of `leasehold cron` is killed.
const CHILD_KILL_PERCENT: u8 = 45;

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
        // The library would look a usual pid up on the real machine.
        self.client_with(&self.link, program, 0)
    }

    fn client_with(&self, link: &Arc<Link>, program: &str, pid: u32) -> Leasehold {
        let owner = Owner {
            host: format!("host-{}", self.firing.host),
            user: "user".to_owned(),
            pid,
            program: program.to_owned(),
            tag: format!("{program}{}", self.id),
        };
        let clock = self.link.world.clock(self.plan.hosts[self.firing.host].skew);
        Leasehold::builder().on_local_set().owner(owner).clock(clock).store(link.store())
    }

    fn plain_job(&self, client: &Leasehold, zone: &str) -> Job {
        self.with_period(client.job(NAME), zone)
    }

    fn with_period(&self, job: Job, zone: &str) -> Job {
        let period = &self.line().spellings[self.firing.host];
        job.period(period).tz(zone).ttl(duration(self.plan.ttl))
    }

    fn job(&self, client: &Leasehold) -> leasehold::Result<Job> {
        let line = self.line();
        let first_try =
            if self.firing.caller == Caller::Command { FirstTry::WithoutStandby } else { FirstTry::Always };
        let job = Description::new(NAME.to_owned(), Options { first_try, ..Options::default() })?.job(client);
        let mut job = self.with_period(job, self.plan.hosts[self.firing.host].zone);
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
        Ok(job)
    }

    pub(super) async fn run(self: Rc<Self>) {
        let client = self.client("outer");
        let job = match self.job(&client) {
            Ok(job) => job,
            Err(error) => return self.link.fail(&format!("the job is invalid: {error}")),
        };
        self.link.note(|process, now| {
            process.called_at = now;
            process.wall = client.clock().wall_micros().cast_signed() / 1000;
        });
        self.link.reach(Milestone::Fired);
        let work = async |run: &JobRun| self.work_of_job(run).await;
        let call = async {
            let limit = duration(DAY);
            let returned = match self.firing.caller {
                Caller::Run => timeout(limit, job.run(work).map(outcome_of)).await,
                Caller::Command | Caller::RunRetrying => {
                    timeout(limit, job.run_retrying(work).map(outcome_of)).await
                }
                Caller::Scheduler { until } => {
                    return self.stop_at(until, Box::pin(self.schedule(job))).await;
                }
                Caller::Cron { until } => return self.stop_at(until, Box::pin(self.cron(&client))).await,
                Caller::KeyedJob => timeout(limit, Box::pin(self.keyed_job(&client))).await,
                Caller::Idempotent => timeout(limit, Box::pin(self.idempotent(&client))).await,
            };
            returned
                .unwrap_or_else(|_| Outcome::Unexpected("the call has not returned within a day".to_owned()))
        };
        let returned = self.link.stopped.run_until_cancelled(call).await;
        self.link.halt_if_killed().await;
        self.link.note(|process, now| {
            process.ended_at = now;
            process.outcome = returned.unwrap_or(Outcome::None);
        });
        sleep(EXIT_DELAY).await;
    }

    fn key(&self) -> String {
        format!("{NAME}-{}", self.plan.key_of(&self.firing).unwrap_or_default())
    }

    async fn keyed_job(&self, client: &Leasehold) -> Outcome {
        let mut job = client.job(self.key()).key("done").ttl(duration(self.plan.ttl));
        let wait = self.line().wait_on(self.firing.host);
        if wait > 0 {
            job = job.wait(duration(wait));
        }
        outcome_of(job.run(async |run| self.work_of_job(run).await).await)
    }

    /// The result of the work is the id of the process that has done it.
    async fn idempotent(&self, client: &Leasehold) -> Outcome {
        let call = client.idempotent(self.key()).ttl(duration(self.plan.ttl));
        let work = async |lease: &Lease| {
            let run = Started { lease, attempt: 1, period_start: None };
            let note_loss = async {
                lease.lost().await;
                note_run(&self.link, |logged, now| logged.lost_at = Some(now));
                std::future::pending().await
            };
            tokio::select! {
                biased;
                result = self.work(&self.link, run, None) => result.map(|()| self.id),
                never = note_loss => never,
            }
        };
        match call.wait(duration(self.line().wait_on(self.firing.host))).run(work).await {
            Ok(Ok(id)) if id == self.id => Outcome::Succeeded,
            Ok(Ok(_)) => Outcome::Done,
            Ok(Err(())) => Outcome::Failed,
            Err(Error::Busy(_)) => Outcome::Held,
            Err(error) => Outcome::Error(error.to_string()),
        }
    }

    async fn schedule(&self, job: Job) -> Result<(), Box<dyn std::error::Error>> {
        let work = async |run: &JobRun| self.work_of_job(run).await.map_err(|()| "failed");
        Ok(job.catch_up(duration(self.line().catch_up)).schedule(work).await?)
    }

    async fn cron(self: &Rc<Self>, client: &Leasehold) -> Result<(), Box<dyn std::error::Error>> {
        let line = self.line();
        let options = JobOptions {
            once: Some(line.spellings[self.firing.host].parse()?),
            tz: Some(self.plan.hosts[self.firing.host].zone.parse()?),
            retries: Some(line.retries),
            retry_delay: if line.retries > 0 { Some(duration(line.retry_delay)) } else { None },
            ..JobOptions::default()
        };
        let line = cron::Line {
            name: LockName::parse(NAME)?,
            options,
            ttl: duration(self.plan.ttl),
            catch_up: duration(line.catch_up),
            command: self.clone(),
            link: self.link.clone(),
        };
        line.run(client, &CancellationToken::new()).await
    }

    /// Runs a schedule, and stops it at the true time `until`.
    async fn stop_at(&self, until: i64, schedule: impl Future<Output: std::fmt::Debug>) -> Outcome {
        let stop = async {
            sleep(duration(until - self.link.world.now())).await;
            self.link.stopped.cancel();
        };
        tokio::select! {
            biased;
            () = stop => Outcome::None,
            returned = schedule => Outcome::Unexpected(format!("the schedule has returned {returned:?}")),
        }
    }

    async fn work_of_job(&self, run: &JobRun) -> Result<(), ()> {
        self.work(&self.link, Started::of(run), Some(run)).await
    }

    /// Does the work in the process that has this link. A nested job runs inside `outer`.
    async fn work(&self, link: &Link, run: Started<'_>, outer: Option<&JobRun>) -> Result<(), ()> {
        link.halt_if_killed().await;
        let period_start =
            run.period_start.and_then(|start| start.duration_since(UNIX_EPOCH).ok()).map(millis);
        link.note(|process, now| {
            process.runs.push(Run {
                from: now,
                to: now,
                ending: Ending::Lost,
                lease_end: now,
                lost_at: None,
                attempt: run.attempt,
                period_start,
                inner: Vec::new(),
            });
        });
        let mut working = Working { link, ending: None };
        link.reach(Milestone::WorkStarted);
        let is_inner_done = match outer {
            Some(outer) => Box::pin(self.run_inner(outer)).await,
            None => true,
        };
        let mut left = self.firing.work;
        if let Some((target, percent)) = link.fault_in_work() {
            let before = left * percent / 100;
            sleep(duration(before)).await;
            target.strike();
            left -= before;
        }
        sleep(duration(left)).await;
        link.halt_if_killed().await;
        let has_succeeded = is_inner_done && fastrand::u8(..100) >= self.firing.failure_percent;
        working.ending = Some(if has_succeeded { Ending::Succeeded } else { Ending::Failed });
        note_run(link, |logged, now| logged.lease_end = now + millis(run.lease.remaining()));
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

impl Command for Program {
    fn client_of(&self, link: &Arc<Link>, pid: u32) -> Leasehold {
        self.client_with(link, "child", pid)
    }

    async fn execute(&self, link: &Link, run: Started<'_>) -> bool {
        self.work(link, run, None).await.is_ok()
    }

    fn draw_kill(&self) -> Option<Kill> {
        let rng = &mut fastrand::Rng::new();
        if rng.u8(..100) >= CHILD_KILL_PERCENT {
            return None;
        }
        let triggers = [
            Trigger::Step(Milestone::Fired, rng.u32(..8)),
            Trigger::Step(Milestone::Claimed, rng.u32(..2)),
            Trigger::Step(Milestone::TookOver, rng.u32(..14)),
            Trigger::Work(rng.i64(0..100)),
            Trigger::Work(rng.i64(0..100)),
            Trigger::Step(Milestone::WorkEnded, rng.u32(..6)),
        ];
        Some(Kill { trigger: pick(rng, &triggers), spares_guard: rng.bool() })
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
