//! Stands for `leasehold cron`: a scheduler that claims a placeholder for each try, and makes the try in a child process.
//!
//! A child has its own client, link and tasks. It dies with its host, and may also be killed alone.

mod child;
pub(super) mod daemon;
mod guard;

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use leasehold::config::LockSettings;
use leasehold::jobs::schedule::{Firing, Firings, Launcher, Progress, ScheduledJob, Scheduler, TryResult};
use leasehold::jobs::{FirstTry, JobOptions, JobSettings, Requested, RunSpec};
use leasehold::{JobRun, Lease, Leasehold, LockName};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::child::Child;
use super::check::Event;
use super::fleet::duration;
use super::link::Link;
use super::plan::{Fault, Trigger};
use crate::host::{Host, HostHandle};

/// No real process has this pid or a higher one. The library compares pids with those of the real machine.
const FIRST_PID: u32 = 10_000_000;
/// The longest time that a process needs to start, in milliseconds.
const MAX_START_TIME: i64 = 50;
/// How long a process waits at its exit for the requests that the library sends in the background.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a scenario puts into a line of the crontab.
pub(super) trait Command: 'static {
    /// Creates the client of a process on its host.
    fn client_of(&self, link: &Arc<Link>, pid: u32) -> Leasehold;

    /// Does the work in the process that has this link. Returns whether it has succeeded.
    async fn execute(&self, link: &Link, run: Started<'_>) -> bool;

    /// Decides whether the next child is killed.
    fn draw_kill(&self) -> Option<Kill>;
}

/// What the library tells the work.
#[derive(Clone, Copy)]
pub(super) struct Started<'a> {
    pub(super) lease: &'a Lease,
    pub(super) attempt: u32,
    pub(super) period_start: Option<SystemTime>,
}

/// How a child is killed while its scheduler lives on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kill {
    pub(super) trigger: Trigger,
    pub(super) spares_guard: bool,
}

/// A line of the crontab.
pub(super) struct Line<C> {
    pub(super) name: LockName,
    /// Its period, if it is scheduled, is its schedule.
    pub(super) options: JobOptions,
    pub(super) ttl: Duration,
    pub(super) catch_up: Duration,
    pub(super) command: Rc<C>,
    /// The scheduler's link.
    pub(super) link: Arc<Link>,
}

/// Starts the children of a line, one at a time.
pub(super) struct Children<C> {
    line: Rc<Line<C>>,
    /// A child has this for as long as it runs.
    turn: Arc<Mutex<()>>,
    pids: Pids,
}

/// Numbers the children of one scheduler. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Pids(Rc<Cell<u32>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exit {
    Clean,
    Failed,
}

impl<'a> Started<'a> {
    pub(super) fn of(run: &'a JobRun) -> Self {
        Self { lease: run.lease(), attempt: run.attempt(), period_start: run.period_start() }
    }
}

impl Pids {
    fn take(&self) -> u32 {
        self.0.set(self.0.get() + 1);
        FIRST_PID + self.0.get()
    }
}

impl<C> Children<C> {
    pub(super) fn new(line: Rc<Line<C>>, pids: Pids) -> Self {
        Self { line, turn: Arc::default(), pids }
    }

    /// Waits until no child runs.
    pub(super) async fn wait(&self) {
        drop(self.turn.lock().await);
    }
}

impl<C: Command> Launcher for Children<C> {
    type Turn = OwnedMutexGuard<()>;

    fn free_turn(&self) -> Option<Self::Turn> {
        self.turn.clone().try_lock_owned().ok()
    }

    async fn next_turn(&self) -> Option<Self::Turn> {
        Some(self.turn.clone().lock_owned().await)
    }

    fn can_take_over(&self) -> bool {
        true
    }

    fn start(&self, firing: &Firing, turn: Self::Turn) -> impl Future<Output = TryResult> {
        let pid = self.pids.take();
        let firing = serde_json::json!(firing).to_string();
        let child = spawn_local(self.line.clone().run_child(firing, pid, turn));
        async move {
            match child.await {
                Ok(Exit::Clean) => TryResult::Exited { pid, code: 0 },
                Ok(Exit::Failed) => TryResult::Exited { pid, code: 1 },
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            }
        }
    }
}

impl<C: Command> Line<C> {
    /// Schedules the line until it is `retired`, and then waits for its child. Dropping it leaves that alone.
    pub(super) async fn run(
        self,
        client: &Leasehold,
        retired: &CancellationToken,
    ) -> Result<(), Box<dyn Error>> {
        let progress = Progress::new(client.clock().wall_micros());
        let mut scheduler = Scheduler::new(client.clone(), self.job()?, progress, |_| {})?;
        let children = Children::new(Rc::new(self), Pids::default());
        if retired.run_until_cancelled(Box::pin(scheduler.run(&children))).await.is_some() {
            return Err("the scheduler's client was closed".into());
        }
        drop(scheduler);
        children.wait().await;
        Ok(())
    }

    /// Runs the line once in this process, without a scheduler, as `leasehold run` does.
    pub(super) async fn call(self, client: &Leasehold) -> leasehold::Result<()> {
        let spec =
            RunSpec::new(self.name.clone(), Vec::new(), self.settings()?, client.clock().wall_micros());
        let run = Child { link: self.link.clone(), line: Rc::new(self), for_guard: Rc::default() };
        run.drive(client, Requested::new(spec), None).await;
        Ok(())
    }

    fn settings(&self) -> leasehold::Result<JobSettings> {
        Ok(JobSettings::resolve(as_command(self.options.clone()), &LockSettings::default())?)
    }

    pub(super) fn job(&self) -> Result<ScheduledJob, Box<dyn Error>> {
        let settings = self.settings()?;
        let once = settings.once.as_ref().ok_or("the line has no period")?;
        Ok(ScheduledJob {
            name: self.name.clone(),
            also: Vec::new(),
            firings: Firings::of_period(&once.spec, &once.zone).ok_or("the line has no schedule")?,
            settings,
            excludes_standby: false,
            ttl: self.ttl,
            catch_up: self.catch_up,
            task: Some(b"make report".to_vec()),
            siblings: Arc::default(),
            overrun_advice: "",
            line: None,
        })
    }

    /// Runs a child for the JSON of a firing. If that is killed, its guard may go on after the scheduler has noticed.
    async fn run_child(self: Rc<Self>, firing: String, pid: u32, _turn: OwnedMutexGuard<()>) -> Exit {
        let kill = self.command.draw_kill();
        let link = Arc::new(self.link.of_child(kill.map(|kill| (kill.trigger, Fault::Kill))));
        let for_guard = Rc::new(RefCell::new(None));
        let child = Child { line: self.clone(), link: link.clone(), for_guard: for_guard.clone() };
        let program = async move |client: &Leasehold| child.run(client, &firing).await;
        if let Some(exit) = self.clone().run_process(link, pid, program).await {
            return exit;
        }
        if let Some(kill) = kill
            && let Some(run) = for_guard.take()
        {
            if kill.spares_guard {
                let link = Arc::new(self.link.of_child(None));
                let line = self.clone();
                let program = async move |client: &Leasehold| guard::clean_up(&line, client, &run).await;
                spawn_local(self.run_process(link, pid + FIRST_PID, program));
            } else {
                self.link.count(Event::GuardKilledToo);
            }
        }
        Exit::Failed
    }

    /// Runs a process until it exits, or returns `None` once it is killed. Either drops all its tasks.
    async fn run_process<T: 'static>(
        self: Rc<Self>,
        link: Arc<Link>,
        pid: u32,
        program: impl AsyncFnOnce(&Leasehold) -> T + 'static,
    ) -> Option<T> {
        let killed = link.killed.clone();
        let (sender, mut result) = oneshot::channel();
        let main = async move {
            sleep(duration(fastrand::i64(1..=MAX_START_TIME))).await;
            let client = self.command.client_of(&link, pid);
            let returned = Box::pin(program(&client)).await;
            drop(timeout(CLOSE_TIMEOUT, client.close()).await);
            link.halt_if_killed().await;
            drop(sender.send(returned));
            link.killed.cancel();
        };
        killed.run_until_cancelled(Host::of(main, HostHandle::default())).await;
        result.try_recv().ok()
    }
}

/// Adds the option that the command gives every run.
fn as_command(options: JobOptions) -> JobOptions {
    JobOptions { first_try: FirstTry::WithoutStandby, ..options }
}
