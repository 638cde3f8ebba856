//! What the schedulers, the monitor and the director share, and the work of a job.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use leasehold::{Lease, Leasehold, LostReason};
use tokio::time::sleep;

use super::crontab::Line;
use super::journal::{Ending, Journal, Run};
use super::plan::{OVERRUN, Plan, Trouble};
use crate::jobs::cron::{Command, Kill, Started};
use crate::jobs::fleet::{World, duration, millis};
use crate::jobs::link::Link;

pub(super) struct Stage {
    pub(super) plan: Rc<Plan>,
    pub(super) world: Arc<World>,
    pub(super) journal: RefCell<Journal>,
}

impl Stage {
    pub(super) fn now(&self) -> i64 {
        self.world.now()
    }

    pub(super) async fn sleep_until(&self, time: i64) {
        sleep(duration(time - self.now())).await;
    }

    /// Creates a client on a host with this name, whose clock is ahead by `skew`.
    pub(super) fn client(&self, link: &Arc<Link>, host: &str, pid: u32, skew: i64) -> Leasehold {
        self.world.client(link, host, pid, host.to_owned(), skew)
    }
}

/// One scheduler. Each has its own host name, as a container does, but shares the clock of its host.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) stage: Rc<Stage>,
    pub(super) id: usize,
    pub(super) host: usize,
}

impl Process {
    pub(super) fn client_of(&self, link: &Arc<Link>, pid: u32) -> Leasehold {
        self.stage.client(link, &format!("container-{}", self.id), pid, self.stage.plan.skews[self.host])
    }
}

/// The command of a line, as one scheduler has loaded it.
pub(super) struct Work {
    pub(super) process: Process,
    pub(super) line: Line,
}

/// Notes the end of the work, also if it is dropped.
struct Working<'a> {
    stage: &'a Stage,
    link: &'a Link,
    lease: &'a Lease,
    /// The index of its run in the journal.
    index: usize,
}

impl Command for Work {
    fn client_of(&self, link: &Arc<Link>, pid: u32) -> Leasehold {
        self.process.client_of(link, pid)
    }

    async fn execute(&self, link: &Link, run: Started<'_>) -> bool {
        link.halt_if_killed().await;
        let stage = &*self.process.stage;
        let firing =
            run.period_start.and_then(|start| start.duration_since(UNIX_EPOCH).ok()).map_or(0, millis);
        let (length, ending) = self.plan_run(firing);
        let from = stage.now();
        let index = stage.journal.borrow().runs.len();
        let planned =
            Run { host: self.process.host, job: self.line.job(), firing, from, to: from + length, ending };
        stage.journal.borrow_mut().runs.push(planned);
        let _working = Working { stage, link, lease: run.lease, index };
        stage.sleep_until(from + length).await;
        link.halt_if_killed().await;
        ending == Ending::Succeeded
    }

    /// The director kills only whole hosts.
    fn draw_kill(&self) -> Option<Kill> {
        None
    }
}

impl Work {
    /// Returns how long an attempt for this firing takes, and how it ends unless something intervenes.
    fn plan_run(&self, firing: i64) -> (i64, Ending) {
        let Stage { plan, journal, .. } = &*self.process.stage;
        let success = (self.line.work, Ending::Succeeded);
        let failure = (self.line.work, Ending::Failed);
        if self.line != plan.subject() || !plan.timeline.troubled.contains(&firing) {
            return success;
        }
        let job = self.line.job();
        let journal = journal.borrow();
        let runs = journal.runs.iter().filter(|run| run.job == job);
        let mut tried: BTreeSet<_> = runs.map(|run| run.firing).collect();
        let is_first_attempt = tried.insert(firing);
        let earlier_firings = tried.range(plan.timeline.troubled.start..firing).count();
        match plan.trouble {
            Trouble::Fails => failure,
            Trouble::FailsAtFirst if is_first_attempt => failure,
            Trouble::Flaky(failures) if earlier_firings % (failures + 1) < failures => failure,
            Trouble::Overruns => (self.line.at_most + OVERRUN, Ending::TimedOut),
            Trouble::Hangs { length, succeeds } if is_first_attempt => {
                (length, if succeeds { Ending::Succeeded } else { Ending::Failed })
            }
            Trouble::None | Trouble::FailsAtFirst | Trouble::Flaky(_) | Trouble::Hangs { .. } => success,
        }
    }
}

impl Drop for Working<'_> {
    fn drop(&mut self) {
        let mut journal = self.stage.journal.borrow_mut();
        // The journal is gone once the scenario is over.
        let Some(run) = journal.runs.get_mut(self.index) else { return };
        let is_complete = self.stage.now() >= run.to;
        run.to = self.stage.now();
        run.ending = match self.lease.check().map_err(|lost| lost.reason) {
            Err(LostReason::HeldTooLong) => Ending::TimedOut,
            _ if self.link.killed.is_cancelled() => Ending::Killed,
            _ if self.link.stopped.is_cancelled() => Ending::Stopped,
            _ if is_complete => run.ending,
            _ => Ending::Lost,
        };
    }
}
