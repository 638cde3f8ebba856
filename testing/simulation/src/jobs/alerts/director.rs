//! Runs a plan in virtual time: takes its steps, while the monitor watches.

use std::collections::VecDeque;
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;

use leasehold::config::{Config, Overrides};
use leasehold::jobs::list;
use leasehold::{Leasehold, LockName};
use tokio::task::{LocalSet, spawn_local};

use super::journal::Journal;
use super::monitor;
use super::plan::{Plan, Step};
use super::stage::{Process, Stage};
use crate::jobs::cron::daemon::Handle;
use crate::jobs::fleet::World;
use crate::jobs::link::Link;
use crate::jobs::log::Outage;
use crate::jobs::pause;

/// Runs the plan, and returns what has happened.
pub(super) fn play(plan: &Rc<Plan>) -> Result<Journal, Box<dyn Error>> {
    fastrand::seed(plan.seed);
    let config = Config::load(Overrides::default())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    LocalSet::new().block_on(&runtime, async {
        let world = World::new(plan.seed, plan.timeline.time.start);
        let link = Arc::new(Link::new(world.clone(), usize::MAX, None));
        let stage = Rc::new(Stage { plan: plan.clone(), world, journal: Journal::default().into() });
        let mut director = Director {
            operator: stage.client(&link, "desk", 0, 0),
            config: &config,
            schedulers: plan.skews.iter().map(|_| VecDeque::new()).collect(),
            started: 0,
            stage: stage.clone(),
        };
        let monitor = stage.client(&link, "monitor", 0, plan.monitor_skew);
        tokio::select! {
            biased;
            () = Box::pin(monitor::run(&stage, &monitor, &config)) => {}
            directed = Box::pin(director.run()) => directed?,
        }
        let mut journal = stage.journal.take();
        journal.end = stage.now();
        for load in &mut journal.loads {
            load.to = load.to.min(journal.end);
        }
        journal.errors.append(&mut stage.world.log().errors);
        Ok(journal)
    })
}

struct Director<'a> {
    stage: Rc<Stage>,
    operator: Leasehold,
    config: &'a Config,
    /// The schedulers of each host, oldest first.
    schedulers: Vec<VecDeque<Handle<Process>>>,
    /// The number of schedulers so far.
    started: usize,
}

impl Director<'_> {
    async fn run(&mut self) -> Result<(), Box<dyn Error>> {
        let plan = self.stage.plan.clone();
        for (time, step) in &plan.timeline.steps {
            self.stage.sleep_until(*time).await;
            self.take(*step).await?;
        }
        self.stage.sleep_until(plan.timeline.time.end).await;
        Ok(())
    }

    async fn take(&mut self, step: Step) -> Result<(), Box<dyn Error>> {
        let stage = self.stage.clone();
        let subject = stage.plan.subject().job();
        let now = stage.now();
        match step {
            Step::Start { host, version } => {
                self.schedulers[host].push_back(Process { stage, id: self.started, host }.start(version));
                self.started += 1;
            }
            Step::Reload { host, version } => self.schedulers[host].iter().for_each(|it| it.reload(version)),
            Step::Stop { host, how } => {
                let scheduler =
                    self.schedulers[host].pop_front().ok_or("the host has no scheduler to stop")?;
                spawn_local(async move { scheduler.stop(how).await });
            }
            Step::Pause => {
                pause::begin(&stage.world, &self.operator, &subject).await?;
                stage.journal.borrow_mut().pauses.push((subject, now..now));
            }
            Step::Resume => {
                pause::end(&stage.world, &self.operator, &subject).await?;
                if let Some((_, time)) = stage.journal.borrow_mut().pauses.last_mut() {
                    time.end = stage.now();
                }
            }
            Step::Outage { length, hangs } => {
                stage.world.log().outages.push(Outage { from: now, to: now + length, only: None, hangs });
                stage.journal.borrow_mut().outages.push(now..now + length);
            }
            Step::Retire => {
                Box::pin(list::retire(&self.operator, self.config, &LockName::parse(&subject)?)).await?;
                stage.journal.borrow_mut().retirements.push((subject, now));
            }
        }
        Ok(())
    }
}
