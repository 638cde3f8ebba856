//! Runs a plan in virtual time: starts a process for each firing, and waits until all have ended.

use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold::{Leasehold, Owner};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Clock, MemoryStore};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::link::Link;
use super::log::{Log, Outcome, Process};
use super::plan::Plan;
use super::process::Program;
use crate::host::{Host, HostHandle};

/// What all processes share.
#[derive(Debug)]
pub(super) struct World {
    pub(super) store: MemoryStore,
    /// Whether the store has combined requests and transactions of markers.
    pub(super) has_combined_requests: bool,
    began: Instant,
    /// The true time at `began`.
    start: i64,
    log: Mutex<Log>,
}

impl World {
    /// Creates a world with an empty store, whose true time is `start`. Half of the seeds have combined requests.
    pub(super) fn new(seed: u64, start: i64) -> Arc<Self> {
        let began = Instant::now();
        let store = MemoryStore::with_clock(clock(began, start));
        Arc::new(Self { store, has_combined_requests: seed % 4 < 2, began, start, log: Mutex::default() })
    }

    /// Returns the true time.
    pub(super) fn now(&self) -> i64 {
        self.start + millis(self.began.elapsed())
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().ignore_poison()
    }

    /// Returns a clock whose wall time is ahead by `skew`.
    pub(super) fn clock(&self, skew: i64) -> Clock {
        clock(self.began, self.now() + skew)
    }

    /// Creates the client of a process on `host`, whose clock is ahead by `skew`.
    pub(super) fn client(&self, link: &Arc<Link>, host: &str, pid: u32, tag: String, skew: i64) -> Leasehold {
        let owner =
            Owner { host: host.to_owned(), user: "user".to_owned(), pid, program: "job".to_owned(), tag };
        Leasehold::builder().on_local_set().owner(owner).clock(self.clock(skew)).store(link.store())
    }
}

fn clock(began: Instant, wall: i64) -> Clock {
    let clock = Clock::kept(move || began.elapsed());
    clock.step_wall(wall * 1000 - clock.wall_micros().cast_signed());
    clock
}

pub(super) fn duration(millis: i64) -> Duration {
    Duration::from_millis(millis.try_into().unwrap_or_default())
}

pub(super) fn millis(duration: Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

/// Runs the plan, and returns what has happened.
///
/// # Errors
///
/// Fails if the runtime cannot be built.
pub fn run(plan: &Rc<Plan>) -> std::io::Result<Log> {
    fastrand::seed(plan.seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    Ok(LocalSet::new().block_on(&runtime, fire_all(plan)))
}

async fn fire_all(plan: &Rc<Plan>) -> Log {
    let world = World::new(plan.seed, plan.start);
    let mut supervisors = Vec::new();
    for (id, firing) in plan.firings.iter().copied().enumerate() {
        if firing.at > world.now() {
            sleep(duration(firing.at - world.now())).await;
        }
        world.log().processes.push(Process {
            firing,
            called_at: firing.at,
            wall: firing.at,
            claimed_at: None,
            struck_at: None,
            runs: Vec::new(),
            ended_at: firing.at,
            outcome: Outcome::None,
        });
        let link = Arc::new(Link::new(world.clone(), id, firing.fault));
        let program = Program { plan: plan.clone(), firing, id, link: link.clone() };
        supervisors.push(spawn_local(supervise(program, link)));
    }
    for supervisor in supervisors {
        // A panic ends the whole program.
        drop(supervisor.await);
    }
    std::mem::take(&mut world.log())
}

/// Runs a process until it exits or is killed. Either drops all its tasks.
async fn supervise(program: Program, link: Arc<Link>) {
    let exit = link.killed.clone().drop_guard();
    let program = async move {
        Box::pin(Rc::new(program).run()).await;
        drop(exit);
    };
    link.killed.run_until_cancelled(Host::of(program, HostHandle::default())).await;
    link.note(|process, now| {
        if process.outcome == Outcome::None
            && (process.ended_at == process.called_at || !process.is_scheduler())
        {
            process.ended_at = now;
        }
    });
}

/// Runs a schedule, and calls `stop` once the program is `stopping`.
pub(super) async fn until_stopped<T>(
    mut schedule: impl Future<Output = T> + Unpin,
    stopping: &CancellationToken,
    stop: impl FnOnce(),
) -> T {
    if let Some(returned) = stopping.run_until_cancelled(&mut schedule).await {
        return returned;
    }
    stop();
    schedule.await
}
