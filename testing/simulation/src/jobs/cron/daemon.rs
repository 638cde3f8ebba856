//! Stands for the process of `leasehold cron`: it loads a table, reloads it, and drains its runs at the end.

use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join;
use leasehold::jobs::schedule::{CrontabFile, Occasion, ScheduledJob, Scheduler, Table, TableLine};
use leasehold::{Leasehold, LockName};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::timeout;

use super::{Children, Command, Line, Pids};
use crate::host::{Host, HostHandle};
use crate::jobs::fleet::duration;
use crate::jobs::link::Link;

/// What a scenario gives one scheduler: its client, the versions of its crontab, and a journal of its loads.
pub(in crate::jobs) trait Setup: 'static {
    type Command: Command;

    /// Returns the value of `--name`.
    fn crontab_name(&self) -> Option<String>;

    fn client(&self, link: &Arc<Link>) -> Leasehold;

    /// Resolves the lines of a version as the command does.
    fn entries(&self, version: usize, link: &Arc<Link>) -> Result<Vec<Entry<Self::Command>>, Box<dyn Error>>;

    /// Returns the names of a version's lines that are commented out.
    fn commented_out(&self, _version: usize) -> &[String] {
        &[]
    }

    fn note_load(&self, version: usize, occasion: Occasion);

    fn note_end(&self, end: LoadEnd);

    /// Takes a sentence that the keeper has logged.
    fn note_log(&self, _text: &str) {}
}

/// A resolved line of the crontab.
pub(in crate::jobs) struct Entry<C> {
    pub(in crate::jobs) job: ScheduledJob,
    pub(in crate::jobs) line: Rc<Line<C>>,
}

/// How a scheduler is ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) enum Stop {
    /// It stops the runs that have not ended after this time.
    Drain(i64),
    Kill,
}

/// Why a scheduler no longer has a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) enum LoadEnd {
    Reloaded,
    Stopped,
    Killed,
}

pub(in crate::jobs) enum Signal {
    Reload { version: usize },
    Terminate { drain: i64 },
}

/// A scheduler, as its operator sees it.
pub(in crate::jobs) struct Handle<S> {
    pub(in crate::jobs) setup: Rc<S>,
    link: Arc<Link>,
    signals: UnboundedSender<Signal>,
}

impl<S: Setup> Handle<S> {
    /// Starts `leasehold cron` with a version of the crontab.
    pub(in crate::jobs) fn start(setup: S, link: Link, version: usize) -> Self {
        Self::of_program(setup, link, async move |setup, link, signals| {
            Daemon::new(setup, link).run(version, signals).await
        })
    }

    /// Starts any program that schedules jobs.
    pub(in crate::jobs) fn of_program(
        setup: S,
        link: Link,
        program: impl AsyncFnOnce(Rc<S>, Arc<Link>, UnboundedReceiver<Signal>) -> Result<(), Box<dyn Error>>
        + 'static,
    ) -> Self {
        let setup = Rc::new(setup);
        let link = Arc::new(link);
        let (signals, received) = unbounded_channel();
        let handle = Self { setup: setup.clone(), link: link.clone(), signals };
        let killed = link.killed.clone();
        let main = async move {
            if let Err(error) = Box::pin(program(setup, link.clone(), received)).await {
                link.fail(&error.to_string());
            }
            link.killed.cancel();
        };
        spawn_local(killed.run_until_cancelled_owned(Host::of(main, HostHandle::default())));
        handle
    }

    pub(in crate::jobs) fn reload(&self, version: usize) {
        self.send(Signal::Reload { version });
    }

    /// Ends the scheduler, and waits for its exit.
    pub(in crate::jobs) async fn stop(&self, how: Stop) {
        match how {
            Stop::Drain(drain) => self.send(Signal::Terminate { drain }),
            Stop::Kill => {
                self.setup.note_end(LoadEnd::Killed);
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

impl<C> Clone for Entry<C> {
    fn clone(&self) -> Self {
        Self { job: self.job.clone(), line: self.line.clone() }
    }
}

impl<C> TableLine for Entry<C> {
    fn job(&self) -> &ScheduledJob {
        &self.job
    }
}

struct Daemon<S: Setup> {
    setup: Rc<S>,
    link: Arc<Link>,
    client: Leasehold,
    table: Table<Entry<S::Command>>,
    /// The keeper and the schedulers of the current load.
    tasks: JoinSet<()>,
    /// The children of every load.
    children: Vec<Rc<Children<S::Command>>>,
    pids: Pids,
}

impl<S: Setup> Daemon<S> {
    fn new(setup: Rc<S>, link: Arc<Link>) -> Self {
        Self {
            client: setup.client(&link),
            table: Table::new(setup.crontab_name()),
            setup,
            link,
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
        let entries = self.setup.entries(version, &self.link)?;
        let names = self.setup.commented_out(version).iter().map(|name| LockName::parse(name));
        self.table.set_file(CrontabFile { commented_out: names.collect::<Result<_, _>>()?, config: None });
        let of_file = if entries.is_empty() { Occasion::EmptyFile } else { occasion };
        let lines = self.table.load(entries, of_file, self.client.clock().wall_micros());
        let keeper = self.table.keeper();
        let client = self.client.clone();
        let setup = self.setup.clone();
        self.tasks.spawn_local(async move { keeper.run(&client, |text| setup.note_log(text)).await });
        for (Entry { job, line }, progress) in lines {
            let mut scheduler = Scheduler::new(self.client.clone(), job, progress, |_| {})?;
            let children = Rc::new(Children::new(line, self.pids.clone()));
            self.children.push(children.clone());
            self.tasks.spawn_local(async move { Box::pin(scheduler.run(&*children)).await });
        }
        self.setup.note_load(version, occasion);
        Ok(())
    }

    /// Starts nothing more, and leaves the runs alone.
    fn unload(&mut self, end: LoadEnd) {
        self.tasks = JoinSet::new();
        self.setup.note_end(end);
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
}
