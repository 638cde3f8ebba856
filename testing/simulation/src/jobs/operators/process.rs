//! The program on a host: it schedules or calls the job through the public API, and notes what its work does.

use std::error::Error;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use leasehold::bindings::job::{self, Description};
use leasehold::bindings::lock::Setting;
use leasehold::bindings::schedule::{self, Schedule};
use leasehold::jobs::{self, JobOptions};
use leasehold::markers::OnceSpec;
use leasehold::{JobRun, Lease, Leasehold, LockName, LostReason, StopHandle};
use tokio_util::sync::CancellationToken;

use super::journal::{Ending, Process, Run};
use super::plan::{Incident, OVERDUE, PERIOD, Plan, SECOND, Starter};
use super::stage::Stage;
use crate::jobs::cron::{self, Command, Kill, Started};
use crate::jobs::fleet::{duration, millis, until_stopped};
use crate::jobs::link::Link;

pub(super) const NAME: &str = "report";
/// How long work would go on after `at_most`. It outlasts the longest TTL.
const OVERRUN: i64 = 50 * SECOND;
/// How long a long run lasts into the next period.
const OVERHANG: i64 = 30 * SECOND;

pub(super) struct Program {
    pub(super) stage: Rc<Stage>,
    pub(super) id: usize,
    pub(super) process: Process,
    pub(super) link: Arc<Link>,
    pub(super) retired: CancellationToken,
}

/// Notes the end of the work, also if it is dropped.
struct Working<'a> {
    program: &'a Program,
    lease: &'a Lease,
    /// The index of its run in the journal.
    index: usize,
}

fn key(period: usize) -> String {
    format!("version-{period}")
}

/// Describes the job as every host does. `period` matters only if the job has keys.
pub(super) fn describe(plan: &Plan, schedule: &str, period: usize) -> leasehold::Result<Description> {
    let unless_zero = |time| (time > 0).then(|| duration(time));
    let has_keys = plan.starter == Starter::Keys;
    let options = job::Options {
        period: (!has_keys).then(|| schedule.to_owned()),
        tz: (!has_keys).then(|| "UTC".to_owned()),
        key: has_keys.then(|| key(period)),
        at_least: unless_zero(plan.at_least),
        at_most: unless_zero(plan.at_most),
        overdue: Some(duration(OVERDUE)),
        standby: unless_zero(plan.standby),
        retries: Some(plan.retries),
        retry_delay: (plan.retries > 0).then(|| duration(plan.retry_delay)),
        lock: vec![Setting::Ttl(duration(plan.ttl))],
        ..job::Options::default()
    };
    Description::new(NAME.to_owned(), options)
}

impl Command for Program {
    fn client_of(&self, link: &Arc<Link>, pid: u32) -> Leasehold {
        let host = self.process.host;
        let tag = format!("process{}", self.id);
        self.stage.world.client(link, &format!("host-{host}"), pid, tag, self.stage.plan.skews[host])
    }

    async fn execute(&self, _: &Link, run: Started<'_>) -> bool {
        self.work(run.lease, run.period_start).await.is_ok()
    }

    /// The director kills only whole hosts.
    fn draw_kill(&self) -> Option<Kill> {
        None
    }
}

impl Program {
    pub(super) async fn run(self: &Rc<Self>, client: &Leasehold) {
        if let Err(error) = Box::pin(self.try_run(client)).await {
            self.stage.journal.borrow_mut().errors.push(format!("process {} has failed: {error}", self.id));
        }
    }

    /// Describes the job as a line of a crontab.
    fn line(self: &Rc<Self>) -> leasehold::Result<cron::Line<Self>> {
        let plan = &self.stage.plan;
        let mut options = JobOptions {
            at_least: Some(duration(plan.at_least)),
            at_most: Some(duration(plan.at_most)),
            overdue: Some(duration(OVERDUE)),
            standby: Some(duration(plan.standby)),
            retries: Some(plan.retries),
            retry_delay: if plan.retries > 0 { Some(duration(plan.retry_delay)) } else { None },
            ..JobOptions::default()
        };
        if plan.starter == Starter::Keys {
            options.once = Some(OnceSpec::key(&key(self.process.period.unwrap_or_default()))?);
        } else {
            options.once = Some(self.process.schedule.parse()?);
            options.tz = Some("UTC".parse()?);
        }
        Ok(cron::Line {
            name: LockName::parse(NAME)?,
            options,
            ttl: duration(plan.ttl),
            catch_up: duration(plan.catch_up),
            command: self.clone(),
            link: self.link.clone(),
        })
    }

    /// Ignores the outcome of a call, because the checks judge what has run.
    async fn try_run(self: &Rc<Self>, client: &Leasehold) -> Result<(), Box<dyn Error>> {
        let plan = &self.stage.plan;
        if plan.has_children() {
            return Box::pin(self.line()?.run(client, &self.retired)).await;
        }
        let job = describe(plan, self.process.schedule, self.process.period.unwrap_or_default())?;
        let catch_up = duration(plan.catch_up);
        let work = async |run: &JobRun| self.work(run.lease(), run.period_start()).await;
        match (plan.is_scheduled(), plan.ignores_cancellation) {
            (true, false) => {
                let stop = StopHandle::new();
                let job = job.job(client).catch_up(catch_up).stopped_by(&stop);
                until_stopped(Box::pin(job.schedule(work)), &self.retired, || stop.stop()).await?;
            }
            (true, true) => {
                let options = schedule::Options { catch_up: Some(catch_up), ..schedule::Options::default() };
                let schedule = Schedule::new(&job, client, &options)?;
                let runs = async {
                    while let Some(run) = schedule.next_run().await {
                        self.work_to_the_end(run).await;
                    }
                };
                until_stopped(Box::pin(runs), &self.retired, || schedule.stop()).await;
            }
            (false, false) => Box::pin(self.line()?.call(client)).await?,
            (false, true) => {
                let mut begun = job.begin(client).await.ok();
                while let Some(ControlFlow::Continue(run)) = begun {
                    let previous = run.previous();
                    self.work_to_the_end(run).await;
                    begun = job.begin_after(client, &previous).await;
                }
            }
        }
        Ok(())
    }

    /// Does the work as a binding does that cannot interrupt it.
    async fn work_to_the_end(&self, run: job::Run) {
        let result = self.work(&run.leases()[0], run.period_start()).await;
        drop(run.finish(result.map_or_else(jobs::Ending::failed, |()| jobs::Ending::default())).await);
    }

    async fn work(&self, lease: &Lease, period_start: Option<SystemTime>) -> Result<(), &'static str> {
        self.link.halt_if_killed().await;
        let Some(period) = self.process.period.or_else(|| self.period_of(period_start?)) else {
            self.stage.journal.borrow_mut().errors.push(format!("a run for {period_start:?} has no firing"));
            return Ok(());
        };
        let run = self.plan_run(period, lease.token().get());
        let index = self.stage.journal.borrow().runs.len();
        self.stage.journal.borrow_mut().runs.push(run.clone());
        self.stage.started.notify_waiters();
        let _working = Working { program: self, lease, index };
        self.stage.sleep_until(run.to).await;
        self.link.halt_if_killed().await;
        if run.ending == Ending::Succeeded {
            return Ok(());
        }
        if let Some(run) = self.stage.journal.borrow_mut().runs.get_mut(index) {
            run.has_returned_error = true;
        }
        Err("failed")
    }

    fn period_of(&self, start: SystemTime) -> Option<usize> {
        let start = millis(start.duration_since(UNIX_EPOCH).ok()?);
        self.stage.plan.periods.iter().position(|period| period.at == start)
    }

    /// Returns what the work will do unless something intervenes.
    fn plan_run(&self, index: usize, token: u64) -> Run {
        let plan = &self.stage.plan;
        let period = plan.periods[index];
        let earlier = self.stage.journal.borrow().runs.iter().filter(|run| run.period == index).count();
        let fails = earlier < period.failures || plan.failing_host == Some(self.process.host);
        let from = self.stage.now();
        let to = match period.incident {
            Incident::Overrun if earlier == 0 => from + plan.at_most + OVERRUN,
            // The holder learns of a break at its next renewal.
            Incident::Break if earlier == 0 => from + plan.ttl,
            Incident::LongRun if !fails => from.max(period.at + PERIOD) + OVERHANG,
            _ => from + period.work,
        };
        let ending = if fails { Ending::Failed } else { Ending::Succeeded };
        Run { process: self.id, period: index, token, from, to, ending, has_returned_error: false }
    }
}

impl Drop for Working<'_> {
    fn drop(&mut self) {
        let Program { stage, link, .. } = self.program;
        let mut journal = stage.journal.borrow_mut();
        // The journal is gone once the scenario is over.
        let Some(run) = journal.runs.get_mut(self.index) else { return };
        run.to = stage.now();
        run.ending = match self.lease.check().map_err(|lost| lost.reason) {
            _ if link.killed.is_cancelled() => Ending::Killed,
            _ if link.stopped.is_cancelled() => Ending::Stopped,
            Ok(_) => run.ending,
            Err(LostReason::HeldTooLong) => Ending::AtMost,
            Err(LostReason::Broken) => Ending::Broken,
            Err(_) => Ending::Lost,
        };
    }
}
