//! Runs a plan in virtual time: keeps the journal, and starts and stops the hosts' processes.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold::config::{Config, Overrides};
use tokio::sync::Notify;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::director::Director;
use super::journal::{Journal, Process, Run};
use super::plan::{LEAD, Plan, Restart, SCHEDULES};
use super::process::Program;
use crate::host::{Host, HostHandle};
use crate::jobs::cron::Command as _;
use crate::jobs::fleet::{World, duration};
use crate::jobs::link::Link;

/// How long a process stays after its call, for the requests that the library sends in the background.
const EXIT_DELAY: Duration = Duration::from_secs(1);

/// What the processes and the director share.
pub(super) struct Stage {
    pub(super) plan: Rc<Plan>,
    pub(super) world: Arc<World>,
    pub(super) journal: RefCell<Journal>,
    /// Announces each new run.
    pub(super) started: Notify,
    /// The schedule that the next process of each host gets.
    schedules: RefCell<Vec<&'static str>>,
    /// One for each process of the journal.
    controls: RefCell<Vec<Controls>>,
}

#[derive(Clone)]
struct Controls {
    link: Arc<Link>,
    retired: CancellationToken,
}

/// How a process is ended.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stop {
    Kill,
    /// Its call is dropped.
    Cancel,
    /// Its scheduler finishes a run in progress first.
    Retire,
}

/// Runs the plan with these restarts, and returns what has happened.
pub(super) fn play(plan: &Rc<Plan>, restarts: &[Restart]) -> Result<Journal, Box<dyn Error>> {
    fastrand::seed(plan.seed);
    let config = Config::load(Overrides::default())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    Ok(LocalSet::new().block_on(&runtime, async {
        let stage = Rc::new(Stage {
            plan: plan.clone(),
            world: World::new(plan.seed, plan.periods[0].at - LEAD),
            journal: RefCell::default(),
            started: Notify::new(),
            schedules: RefCell::new(vec![SCHEDULES[0]; plan.skews.len()]),
            controls: RefCell::default(),
        });
        for host in (0..plan.skews.len()).filter(|_| plan.is_scheduled()) {
            spawn_local(stage.clone().keep_scheduler_up(host));
        }
        let director = Director::new(stage.clone(), config);
        let periods = join_all((0..plan.periods.len()).map(|period| director.direct(period)));
        join(periods, stage.restart_idle(restarts)).await;
        director.read_history().await;
        let mut journal = stage.journal.borrow_mut();
        journal.outages.clone_from(&stage.world.log().outages);
        journal.occurrences.clone_from(&stage.world.log().occurrences);
        journal.errors.append(&mut stage.world.log().errors);
        std::mem::take(&mut *journal)
    }))
}

impl Stage {
    pub(super) fn now(&self) -> i64 {
        self.world.now()
    }

    pub(super) async fn sleep_until(&self, time: i64) {
        sleep(duration(time - self.now())).await;
    }

    /// Returns the schedule in a host's file.
    pub(super) fn schedule(&self, host: usize) -> &'static str {
        self.schedules.borrow()[host]
    }

    /// Replaces the schedule in a host's file with the other one.
    pub(super) fn edit_schedule(&self, host: usize) {
        let other = SCHEDULES[usize::from(self.schedule(host) == SCHEDULES[0])];
        self.schedules.borrow_mut()[host] = other;
    }

    /// Waits for the first run that `is_wanted`.
    pub(super) async fn run_where(&self, is_wanted: impl Fn(&Run) -> bool) -> Run {
        loop {
            let found = self.journal.borrow().runs.iter().find(|run| is_wanted(run)).cloned();
            match found {
                Some(run) => return run,
                None => self.started.notified().await,
            }
        }
    }

    /// Runs a process until it exits or is killed. Either drops all its tasks. Without a `period` it is a scheduler.
    pub(super) async fn run_process(self: Rc<Self>, host: usize, period: Option<usize>) {
        let id = self.controls.borrow().len();
        let link = Arc::new(Link::new(self.world.clone(), id, None));
        let retired = CancellationToken::new();
        let process =
            Process { host, schedule: self.schedule(host), period, from: self.now(), stopped_at: None };
        self.controls.borrow_mut().push(Controls { link: link.clone(), retired: retired.clone() });
        self.journal.borrow_mut().processes.push(process.clone());
        let exit = link.killed.clone().drop_guard();
        let program = Rc::new(Program { stage: self, id, process, link: link.clone(), retired });
        let main = async move {
            // The library would look a usual pid up on the real machine.
            let client = program.client_of(&program.link, 0);
            program.link.stopped.run_until_cancelled(Box::pin(program.run(&client))).await;
            sleep(EXIT_DELAY).await;
            drop(exit);
        };
        link.killed.run_until_cancelled(Host::of(main, HostHandle::default())).await;
    }

    async fn keep_scheduler_up(self: Rc<Self>, host: usize) {
        loop {
            self.clone().run_process(host, None).await;
        }
    }

    pub(super) fn stop(&self, process: usize, how: Stop) {
        let Controls { link, retired } = self.controls.borrow()[process].clone();
        self.journal.borrow_mut().processes[process].stopped_at.get_or_insert(self.now());
        match how {
            Stop::Kill => link.killed.cancel(),
            Stop::Cancel => link.stopped.cancel(),
            Stop::Retire => retired.cancel(),
        }
    }

    /// Returns the latest process of a host.
    pub(super) fn process_on(&self, host: usize) -> usize {
        self.journal.borrow().processes.iter().rposition(|process| process.host == host).unwrap_or_default()
    }

    async fn restart_idle(&self, restarts: &[Restart]) {
        for Restart { at, host } in restarts {
            self.sleep_until(*at).await;
            let process = self.process_on(*host);
            let is_working =
                self.journal.borrow().runs.iter().any(|run| run.process == process && run.to >= *at);
            if !is_working {
                self.stop(process, Stop::Retire);
            }
        }
    }
}
