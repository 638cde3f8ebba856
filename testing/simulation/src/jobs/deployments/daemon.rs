//! Stands for the process of `leasehold cron`: it loads a table, reloads it, and drains its runs at the end.

use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join;
use leasehold::jobs::JobOptions;
use leasehold::jobs::schedule::{CrontabLine, Occasion, ScheduledJob, Scheduler, Table, TableLine};
use leasehold::{Leasehold, LockName};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::timeout;

use super::crontab::{CRONTAB_NAME, Form, is_generated};
use super::journal::{Load, LoadEnd};
use super::plan::{Stop, TTL};
use super::stage::{Stage, Work};
use crate::host::{Host, HostHandle};
use crate::jobs::cron::{self, Children, Pids};
use crate::jobs::fleet::duration;
use crate::jobs::link::Link;

/// A scheduler, as its operator sees it.
pub(super) struct Handle {
    pub(super) process: usize,
    stage: Rc<Stage>,
    link: Arc<Link>,
    signals: UnboundedSender<Signal>,
}

enum Signal {
    Reload { version: usize },
    Terminate { drain: i64 },
}

impl Handle {
    pub(super) fn start(stage: Rc<Stage>, process: usize, version: usize) -> Self {
        let link = Arc::new(Link::new(stage.world.clone(), process, None));
        let (signals, received) = unbounded_channel();
        let handle = Self { process, stage: stage.clone(), link: link.clone(), signals };
        let killed = link.killed.clone();
        let main = async move {
            let daemon = Daemon::new(stage, process, link.clone());
            if let Err(error) = Box::pin(daemon.run(version, received)).await {
                link.fail(&error.to_string());
            }
            link.killed.cancel();
        };
        spawn_local(killed.run_until_cancelled_owned(Host::of(main, HostHandle::default())));
        handle
    }

    pub(super) fn reload(&self, version: usize) {
        self.send(Signal::Reload { version });
    }

    /// Ends the scheduler, and waits for its exit.
    pub(super) async fn stop(&self, how: Stop) {
        match how {
            Stop::Drain(drain) => self.send(Signal::Terminate { drain }),
            Stop::Kill => {
                self.stage.journal.borrow_mut().end_load(self.process, LoadEnd::Killed, self.stage.now());
                self.link.killed.cancel();
            }
        }
        self.link.killed.cancelled().await;
    }

    fn send(&self, signal: Signal) {
        if self.signals.send(signal).is_err() {
            self.link.fail("it has exited by itself");
        }
    }
}

#[derive(Clone)]
struct Entry {
    job: ScheduledJob,
    line: Rc<cron::Line<Work>>,
}

impl TableLine for Entry {
    fn job(&self) -> &ScheduledJob {
        &self.job
    }
}

struct Daemon {
    stage: Rc<Stage>,
    process: usize,
    link: Arc<Link>,
    client: Leasehold,
    table: Table<Entry>,
    /// The keeper and the schedulers of the current load.
    tasks: JoinSet<()>,
    /// The children of every load.
    children: Vec<Rc<Children<Work>>>,
    pids: Pids,
}

impl Daemon {
    fn new(stage: Rc<Stage>, process: usize, link: Arc<Link>) -> Self {
        let name = if stage.plan.is_named { Some(CRONTAB_NAME.to_owned()) } else { None };
        Self {
            // The library would look a usual pid up on the real machine.
            client: stage.client(&link, process, 0),
            stage,
            process,
            link,
            table: Table::new(name),
            tasks: JoinSet::new(),
            children: Vec::new(),
            pids: Pids::default(),
        }
    }

    async fn run(
        mut self,
        version: usize,
        mut signals: UnboundedReceiver<Signal>,
    ) -> Result<(), Box<dyn Error>> {
        self.load(version, Occasion::Start)?;
        while let Some(signal) = signals.recv().await {
            self.link.halt_if_killed().await;
            match signal {
                Signal::Reload { version } => {
                    self.unload(LoadEnd::Reloaded);
                    self.load(version, Occasion::Reload)?;
                }
                Signal::Terminate { drain } => {
                    self.unload(LoadEnd::Stopped);
                    join(self.table.keeper().stop(&self.client), self.drain(drain)).await;
                    break;
                }
            }
        }
        Ok(())
    }

    fn load(&mut self, version: usize, occasion: Occasion) -> Result<(), Box<dyn Error>> {
        let numbers = 0..self.stage.plan.versions[version].len();
        let entries = numbers.map(|number| self.entry(version, number)).collect::<Result<_, _>>()?;
        let lines = self.table.load(entries, occasion, self.client.clock().wall_micros());
        let keeper = self.table.keeper();
        let client = self.client.clone();
        self.tasks.spawn_local(async move { keeper.run(&client, |_| {}).await });
        for (Entry { job, line }, progress) in lines {
            let mut scheduler = Scheduler::new(self.client.clone(), job, progress, |_| {})?;
            let children = Rc::new(Children::new(line, self.pids.clone()));
            self.children.push(children.clone());
            self.tasks.spawn_local(async move { Box::pin(scheduler.run(&*children)).await });
        }
        self.stage.journal.borrow_mut().loads.push(Load {
            process: self.process,
            version,
            is_reload: occasion == Occasion::Reload,
            from: self.stage.now(),
            to: i64::MAX,
            end: None,
        });
        Ok(())
    }

    /// Starts nothing more, and leaves the runs alone.
    fn unload(&mut self, end: LoadEnd) {
        self.tasks = JoinSet::new();
        self.stage.journal.borrow_mut().end_load(self.process, end, self.stage.now());
    }

    async fn drain(&self, limit: i64) {
        if timeout(duration(limit), self.wait_for_children()).await.is_err() {
            self.link.stopped.cancel();
            self.wait_for_children().await;
        }
    }

    async fn wait_for_children(&self) {
        for children in &self.children {
            children.wait().await;
        }
    }

    /// Resolves a line as the command does.
    fn entry(&self, version: usize, number: usize) -> Result<Entry, Box<dyn Error>> {
        let plan = &self.stage.plan;
        let written = plan.versions[version][number];
        let name = written.job(plan.is_named);
        let line = cron::Line {
            name: LockName::parse(&name)?,
            options: JobOptions {
                once: Some(written.schedule.to_string().parse()?),
                tz: Some("UTC".parse()?),
                ..JobOptions::default()
            },
            ttl: duration(TTL),
            catch_up: duration(plan.catch_up),
            command: Rc::new(Work {
                stage: self.stage.clone(),
                process: self.process,
                version,
                line: written,
            }),
            link: self.link.clone(),
        };
        let in_crontab = CrontabLine {
            crontab: if plan.is_named { Some(CRONTAB_NAME.to_owned()) } else { None },
            origin: format!("/etc/crontab line {}", number + 1),
            is_plain: written.form != Form::Run,
            has_generated_name: is_generated(&name),
            ..CrontabLine::default()
        };
        let task = if is_generated(&name) { name } else { written.command() };
        let job = ScheduledJob { task: Some(task.into_bytes()), line: Some(in_crontab), ..line.job()? };
        Ok(Entry { job, line: Rc::new(line) })
    }
}
