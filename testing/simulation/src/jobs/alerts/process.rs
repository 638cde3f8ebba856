//! The two kinds of scheduler: `leasehold cron` with the plan's lines, and a program that schedules them as its jobs.

use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::bindings::job::{self, Description};
use leasehold::bindings::lock::Setting;
use leasehold::bindings::schedule::{self, Schedule};
use leasehold::jobs::schedule::{CrontabLine, Occasion, ScheduledJob};
use leasehold::jobs::{self, JobOptions};
use leasehold::{JobRun, Leasehold, LockName, StopHandle};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::crontab::{CRONTAB_NAME, Line};
use super::journal::Load;
use super::plan::{Starter, TTL};
use super::stage::{Process, Work};
use crate::jobs::cron::daemon::{Entry, Handle, LoadEnd, Setup, Signal};
use crate::jobs::cron::{self, Command as _, Started};
use crate::jobs::fleet::{duration, until_stopped};
use crate::jobs::link::Link;

/// How long a program stays after its schedules, for the requests that the library sends in the background.
const EXIT_DELAY: Duration = Duration::from_secs(1);

fn unless_zero(time: i64) -> Option<Duration> {
    if time > 0 { Some(duration(time)) } else { None }
}

impl Setup for Process {
    type Command = Work;

    fn crontab_name(&self) -> Option<String> {
        if self.stage.plan.starter == Starter::NamedCrontab { Some(CRONTAB_NAME.to_owned()) } else { None }
    }

    fn client(&self, link: &Arc<Link>) -> Leasehold {
        // The library would look a usual pid up on the real machine.
        self.client_of(link, 0)
    }

    fn entries(&self, version: usize, link: &Arc<Link>) -> Result<Vec<Entry<Work>>, Box<dyn Error>> {
        self.stage.plan.versions[version].lines.iter().map(|line| self.entry(*line, link)).collect()
    }

    fn commented_out(&self, version: usize) -> &[String] {
        &self.stage.plan.versions[version].commented_out
    }

    fn note_load(&self, version: usize, _: Occasion) {
        let from = self.stage.now();
        let load = Load { process: self.id, host: self.host, version, from, to: i64::MAX, end: None };
        self.stage.journal.borrow_mut().loads.push(load);
    }

    fn note_end(&self, end: LoadEnd) {
        if let Some(load) = self.stage.journal.borrow_mut().loads.iter_mut().rfind(|it| it.process == self.id)
        {
            load.to = self.stage.now();
            load.end = Some(end);
        }
    }
}

impl Process {
    pub(super) fn start(self, version: usize) -> Handle<Self> {
        let link = Link::new(self.stage.world.clone(), self.id, None);
        if !self.stage.plan.starter.is_library() {
            return Handle::start(self, link, version);
        }
        Handle::of_program(self, link, async move |process, link, signals| {
            process.run_program(version, &link, signals).await
        })
    }

    fn entry(&self, written: Line, link: &Arc<Link>) -> Result<Entry<Work>, Box<dyn Error>> {
        let line = cron::Line {
            name: LockName::parse(&written.job())?,
            options: JobOptions {
                once: Some(written.schedule.cron().parse()?),
                tz: Some("UTC".parse()?),
                at_least: unless_zero(written.at_least),
                at_most: unless_zero(written.at_most),
                overdue: unless_zero(written.overdue),
                retries: Some(written.retries),
                retry_delay: unless_zero(written.retry_delay),
                ..JobOptions::default()
            },
            ttl: duration(TTL),
            catch_up: Duration::ZERO,
            command: Rc::new(Work { process: self.clone(), line: written }),
            link: link.clone(),
        };
        let crontab = self.crontab_name();
        let in_crontab = CrontabLine {
            has_generated_name: crontab.is_some() && !written.is_named,
            crontab,
            origin: format!("/etc/crontab line of {}", written.program),
            is_plain: true,
            ..CrontabLine::default()
        };
        let task = Some(written.command().into_bytes());
        let job = ScheduledJob { task, line: Some(in_crontab), ..line.job()? };
        Ok(Entry { job, line: Rc::new(line) })
    }

    /// Schedules the jobs of a version until the first signal, and then gives their runs its time to drain.
    async fn run_program(
        &self,
        version: usize,
        link: &Arc<Link>,
        mut signals: UnboundedReceiver<Signal>,
    ) -> Result<(), Box<dyn Error>> {
        let client = self.client(link);
        let stopping = CancellationToken::new();
        let lines = self.stage.plan.versions[version].lines.iter();
        let works: Vec<_> = lines.map(|line| Work { process: self.clone(), line: *line }).collect();
        let mut schedules =
            Box::pin(try_join_all(works.iter().map(|it| it.schedule(&client, link, &stopping))));
        self.note_load(version, Occasion::Start);
        let signal = tokio::select! {
            biased;
            ended = &mut schedules => return Err(format!("its schedules have ended: {ended:?}").into()),
            signal = signals.recv() => signal,
        };
        let Some(Signal::Terminate { drain }) = signal else { return Ok(()) };
        self.note_end(LoadEnd::Stopped);
        stopping.cancel();
        if timeout(duration(drain), &mut schedules).await.is_err() {
            link.stopped.cancel();
        }
        drop(schedules);
        sleep(EXIT_DELAY).await;
        Ok(())
    }
}

impl Work {
    /// Schedules the job through the public API, until the program is `stopping` and its run has ended.
    async fn schedule(
        &self,
        client: &Leasehold,
        link: &Link,
        stopping: &CancellationToken,
    ) -> leasehold::Result<()> {
        let job = self.describe()?;
        if self.process.stage.plan.starter == Starter::Library {
            let stop = StopHandle::new();
            let job = job.job(client).stopped_by(&stop);
            let work = async |run: &JobRun| {
                if self.execute(link, Started::of(run)).await { Ok(()) } else { Err("failed") }
            };
            return until_stopped(Box::pin(job.schedule(work)), stopping, || stop.stop()).await;
        }
        let schedule = Schedule::new(&job, client, &schedule::Options::default())?;
        let runs = async {
            while let Some(run) = schedule.next_run().await {
                let started = Started {
                    lease: &run.leases()[0],
                    attempt: run.attempt(),
                    period_start: run.period_start(),
                };
                let has_succeeded = self.execute(link, started).await;
                let ending =
                    if has_succeeded { jobs::Ending::default() } else { jobs::Ending::failed("failed") };
                drop(run.finish(ending).await);
            }
        };
        until_stopped(Box::pin(runs), stopping, || schedule.stop()).await;
        Ok(())
    }

    fn describe(&self) -> leasehold::Result<Description> {
        let options = job::Options {
            period: Some(self.line.schedule.cron()),
            tz: Some("UTC".to_owned()),
            at_least: unless_zero(self.line.at_least),
            at_most: unless_zero(self.line.at_most),
            overdue: unless_zero(self.line.overdue),
            retries: Some(self.line.retries),
            retry_delay: unless_zero(self.line.retry_delay),
            lock: vec![Setting::Ttl(duration(TTL))],
            ..job::Options::default()
        };
        Description::new(self.line.job(), options)
    }
}
