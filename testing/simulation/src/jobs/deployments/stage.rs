//! What the schedulers and the director share, and the work of a line.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use leasehold::Leasehold;
use tokio::time::sleep;

use super::crontab::Line;
use super::journal::{Ending, Journal, Run};
use super::plan::Plan;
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

    /// Creates a client for a scheduler or one of its children. Each scheduler has its own host name, as a container does.
    pub(super) fn client(&self, link: &Arc<Link>, process: usize, pid: u32) -> Leasehold {
        self.world.client(link, &format!("host-{process}"), pid, format!("process{process}"), 0)
    }
}

/// The command of a line, as one scheduler has loaded it. It succeeds unless it is interrupted.
pub(super) struct Work {
    pub(super) stage: Rc<Stage>,
    pub(super) process: usize,
    pub(super) version: usize,
    pub(super) line: Line,
}

/// Notes the end of the work, also if it is dropped.
struct Working<'a> {
    stage: &'a Stage,
    link: &'a Link,
    /// The index of its run in the journal.
    index: usize,
    is_complete: bool,
}

impl Command for Work {
    fn client_of(&self, link: &Arc<Link>, pid: u32) -> Leasehold {
        self.stage.client(link, self.process, pid)
    }

    async fn execute(&self, link: &Link, run: Started<'_>) -> bool {
        link.halt_if_killed().await;
        let stage = &*self.stage;
        let firing = run.period_start.and_then(|start| start.duration_since(UNIX_EPOCH).ok());
        let from = stage.now();
        let to = from + self.line.work;
        let index = stage.journal.borrow().runs.len();
        stage.journal.borrow_mut().runs.push(Run {
            process: self.process,
            version: self.version,
            job: self.line.job(stage.plan.is_named),
            firing: firing.map_or(0, millis),
            from,
            to,
            ending: Ending::Completed,
        });
        let working = Working { stage, link, index, is_complete: false };
        stage.sleep_until(to).await;
        link.halt_if_killed().await;
        working.complete();
        true
    }

    /// The director kills only whole hosts.
    fn draw_kill(&self) -> Option<Kill> {
        None
    }
}

impl Working<'_> {
    fn complete(mut self) {
        self.is_complete = true;
    }
}

impl Drop for Working<'_> {
    fn drop(&mut self) {
        let mut journal = self.stage.journal.borrow_mut();
        // The journal is gone once the scenario is over.
        let Some(run) = journal.runs.get_mut(self.index) else { return };
        run.to = self.stage.now();
        run.ending = if self.is_complete {
            Ending::Completed
        } else if self.link.killed.is_cancelled() {
            Ending::Killed
        } else if self.link.stopped.is_cancelled() {
            Ending::Stopped
        } else {
            Ending::Lost
        };
    }
}
