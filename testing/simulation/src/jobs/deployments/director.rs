//! Runs a plan in virtual time: rolls out its versions, pauses a job, and keeps reading the list of jobs.

use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{join_all, try_join};
use leasehold::Leasehold;
use leasehold::config::{Config, Overrides};
use leasehold::jobs::list::{Index, JobStatus};
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::crontab::{CRONTAB_NAME, OTHER_CRONTAB_NAME};
use super::daemon::Process;
use super::journal::{Health, Journal, Listing};
use super::plan::{Canary, Method, Pause, Plan, Rollout, SECOND, Stop};
use super::stage::Stage;
use crate::jobs::calendar::MINUTE;
use crate::jobs::cron::daemon::Handle;
use crate::jobs::fleet::{World, duration};
use crate::jobs::link::Link;
use crate::jobs::pause;

/// How long a scenario goes on after its last rollout.
const AFTERMATH: i64 = 80 * SECOND;
/// How long it goes on besides after a canary, so that a lost job of the canary is missed.
const AFTER_CANARY: i64 = 2 * MINUTE;
/// The longest time between two reads of the list.
const MAX_LIST_INTERVAL: i64 = 35 * SECOND;
/// How long a line that restarts its own scheduler is watched.
const RESTART_LOOP: i64 = 7 * MINUTE;

/// Runs the plan, and returns what has happened.
pub(super) fn play(plan: &Rc<Plan>) -> Result<Journal, Box<dyn Error>> {
    fastrand::seed(plan.seed);
    let config = Config::load(Overrides::default())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    LocalSet::new().block_on(&runtime, async {
        let world = World::new(plan.seed, plan.start);
        let link = Arc::new(Link::new(world.clone(), usize::MAX, None));
        let stage = Rc::new(Stage { plan: plan.clone(), world, journal: Journal::default().into() });
        let client = stage.client(&link, usize::MAX, 0);
        let mut fleet = Fleet { stage: stage.clone(), schedulers: Vec::new(), started: 0 };
        let desk = try_join(watch_list(&stage, &client, &config), pause_job(&stage, &client));
        tokio::select! {
            biased;
            Err(error) = Box::pin(desk) => return Err(error),
            () = fleet.deploy() => {}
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

struct Fleet {
    stage: Rc<Stage>,
    /// The latest scheduler of each host.
    schedulers: Vec<Handle<Process>>,
    /// The number of schedulers so far.
    started: usize,
}

impl Fleet {
    async fn deploy(&mut self) {
        let plan = self.stage.plan.clone();
        let _other = plan.other_crontab.map(|version| self.start_as(Some(OTHER_CRONTAB_NAME), version));
        self.schedulers = (0..plan.hosts).map(|_| self.start(0)).collect();
        if plan.self_restarts > 0 {
            return self.restart_during_runs().await;
        }
        for rollout in &plan.rollouts {
            self.stage.sleep_until(rollout.at).await;
            self.roll_out(*rollout).await;
        }
        if let Some(canary) = plan.canary.clone() {
            self.try_canary(canary).await;
        }
        sleep(duration(AFTERMATH)).await;
    }

    fn start(&mut self, version: usize) -> Handle<Process> {
        self.start_as(if self.stage.plan.is_named { Some(CRONTAB_NAME) } else { None }, version)
    }

    fn start_as(&mut self, crontab: Option<&'static str>, version: usize) -> Handle<Process> {
        let id = self.started;
        self.started += 1;
        let link = Link::new(self.stage.world.clone(), id, None);
        Handle::start(Process { stage: self.stage.clone(), id, crontab }, link, version)
    }

    async fn try_canary(&mut self, canary: Canary) {
        self.stage.sleep_until(canary.at).await;
        let schedulers: Vec<_> = canary.stops.iter().map(|_| self.start(canary.version)).collect();
        for (scheduler, (after, stop)) in schedulers.iter().zip(canary.stops) {
            sleep(duration(after)).await;
            scheduler.stop(stop).await;
        }
        sleep(duration(AFTER_CANARY)).await;
    }

    async fn roll_out(&mut self, Rollout { at: _, version, hosts, method, gap, stop }: Rollout) {
        if let Method::Recreate { downtime } = method {
            join_all(self.schedulers[..hosts].iter().map(|scheduler| scheduler.stop(stop))).await;
            sleep(duration(downtime)).await;
        }
        for host in 0..hosts {
            match method {
                Method::Reload => self.schedulers[host].reload(version),
                Method::StopThenStart => {
                    self.schedulers[host].stop(stop).await;
                    sleep(duration(gap)).await;
                    self.schedulers[host] = self.start(version);
                }
                Method::NewBeforeOld => {
                    let new = self.start(version);
                    sleep(duration(gap)).await;
                    self.schedulers[host].stop(stop).await;
                    self.schedulers[host] = new;
                }
                Method::Recreate { downtime: _ } => self.schedulers[host] = self.start(version),
            }
            sleep(duration(gap)).await;
        }
    }

    /// Restarts the scheduler of each of the first runs, as their command would.
    async fn restart_during_runs(&mut self) {
        let stage = self.stage.clone();
        let mut restarts = 0;
        while stage.now() < stage.plan.start + RESTART_LOOP {
            sleep(duration(SECOND)).await;
            let process = stage.journal.borrow().runs.get(restarts).map(|run| run.process);
            if restarts < stage.plan.self_restarts
                && let Some(host) = self.schedulers.iter().position(|it| Some(it.setup.id) == process)
            {
                self.schedulers[host].stop(Stop::Drain(0)).await;
                self.schedulers[host] = self.start(0);
                restarts += 1;
            }
        }
    }
}

async fn pause_job(stage: &Stage, client: &Leasehold) -> Result<(), Box<dyn Error>> {
    let Some(Pause { job, time }) = &stage.plan.pause else { return Ok(()) };
    stage.sleep_until(time.start).await;
    pause::begin(&stage.world, client, job).await?;
    stage.sleep_until(time.end).await;
    pause::end(&stage.world, client, job).await
}

/// Reads the list until that fails.
async fn watch_list(stage: &Stage, client: &Leasehold, config: &Config) -> Result<(), Box<dyn Error>> {
    let mut found = Vec::new();
    loop {
        sleep(duration(fastrand::i64(SECOND..MAX_LIST_INTERVAL))).await;
        let mut index = Index::read(client, config, None).await?;
        if stage.plan.reader_remembers {
            index = index.remember(&found);
        }
        let names = index.names().cloned().collect();
        found = Box::pin(index.jobs(client, config, &names)).await?;
        let jobs = found.iter().map(|job| (job.name.to_string(), health_of(job))).collect();
        stage.journal.borrow_mut().listings.push(Listing { at: stage.now(), jobs });
    }
}

fn health_of(job: &JobStatus) -> Health {
    if job.has_failed() {
        Health::Failed
    } else if job.has_missed() {
        Health::Missed
    } else {
        Health::Fine
    }
}
