//! The run-once workload: many processes run numbered jobs while being killed and frozen at random.

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use leasehold::{BootTime, Clock, Leasehold, Ledger, LockName, MarkerKind};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::workloads::resource::{Audit, Resource};
use crate::{BoxError, programs};

/// The workload's configuration.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The number of processes.
    pub processes: u32,
    /// The duration.
    pub duration: Duration,
    /// The ttl of each lease.
    pub ttl: Duration,
    /// The random seed.
    pub seed: u64,
}

/// The results of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The resource's records.
    pub audit: Audit,
    /// How many processes were killed.
    pub kills: u32,
    /// How many were frozen beyond their ttl.
    pub freezes: u32,
    /// Jobs recorded as done that have no marker in the store.
    pub unmarked: u64,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { audit, kills, freezes, unmarked } = self;
        let Audit { effects, starts, done, again, stale, started_after_done, done_without_effect, last: _ } =
            audit;
        write!(
            f,
            "{done} keys done, {starts} starts, {effects} effects; {again} effects were already applied, \
             {stale} stale tokens were rejected; killed {kills}, frozen {freezes}; started after done: \
             {started_after_done}, done without effect: {done_without_effect}, without marker: {unmarked}"
        )
    }
}

impl Outcome {
    /// Checks that each job ran once, and that enough happened for a run of `seconds`.
    ///
    /// # Errors
    ///
    /// Fails if a job restarted after it was reported done, is done without an effect or marker, or too
    /// little happened. A run in which no job started twice is inconclusive.
    pub fn verify(&self, seconds: u64) -> Result<(), BoxError> {
        let Self { audit, kills, freezes: _, unmarked } = self;
        if (audit.started_after_done, audit.done_without_effect, *unmarked) != (0, 0, 0) {
            return Err(format!("a job did not run exactly once: {self}").into());
        }
        // The last key may have been started, and neither done nor marked, when the time was up.
        if audit.effects > audit.done + 1 || audit.effects < audit.done {
            return Err(format!("effects do not match the finished jobs: {self}").into());
        }
        if audit.done < seconds || u64::from(*kills) < seconds || audit.starts <= audit.done {
            return Err(format!("inconclusive, too few events: {self}").into());
        }
        Ok(())
    }
}

struct Workers<'a> {
    plan: &'a Plan,
    folder: &'a Path,
    until: BootTime,
    clock: Clock,
    workers: HashMap<u32, (Child, Pid)>,
    random: fastrand::Rng,
    frozen: Option<(u32, BootTime)>,
    kills: u32,
    freezes: u32,
}

/// Returns the URL of the lock store.
#[must_use]
pub fn store(folder: &Path) -> String {
    format!("sqlite:{}", folder.join("locks.db").display())
}

/// Returns the path of the resource.
#[must_use]
pub fn resource(folder: &Path) -> PathBuf {
    folder.join("resource.db")
}

/// Returns the run-once name of a job.
#[must_use]
pub fn name(key: u64) -> String {
    format!("payment:{key}")
}

/// Runs the workload and collects the results.
///
/// # Errors
///
/// Fails if a process cannot be started or exits unexpectedly.
pub async fn once(plan: &Plan, folder: &Path) -> Result<Outcome, BoxError> {
    let clock = Clock::system();
    let audit = Resource::open(&resource(folder))?;
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(&store(folder)).await?;
    let mut pool = Workers {
        plan,
        folder,
        until: clock.now().after(plan.duration),
        clock: clock.clone(),
        workers: HashMap::new(),
        random: fastrand::Rng::with_seed(plan.seed),
        frozen: None,
        kills: 0,
        freezes: 0,
    };
    for _ in 0..plan.processes {
        pool.start()?;
    }
    while clock.now() < pool.until {
        pool.disturb(&audit).await?;
    }
    pool.thaw(true)?;
    pool.wait().await?;
    let Workers { kills, freezes, .. } = pool;
    let found = audit.audit()?;
    let mut unmarked = 0;
    for key in 0..=audit.last_done()? {
        unmarked += u64::from(!is_marked(&client, key).await?);
    }
    client.close().await?;
    Ok(Outcome { audit: found, kills, freezes, unmarked })
}

impl Workers<'_> {
    fn start(&mut self) -> Result<(), BoxError> {
        let plan = self.plan;
        let mut command = Command::new(programs::harness()?);
        command
            .args(["once-worker", "--folder"])
            .arg(self.folder)
            .args(["--ttl-ms", &plan.ttl.as_millis().to_string()])
            .args(["--until-ns", &self.until.as_nanos().to_string()])
            .args(["--seed", &self.random.u64(..).to_string()])
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let child = command.spawn()?;
        let id = child.id().ok_or("no process id")?;
        let pid = Pid::from_raw(id.cast_signed()).ok_or("no process id")?;
        self.workers.insert(id, (child, pid));
        Ok(())
    }

    /// Waits briefly, then kills or freezes a process: usually the last to start a job, which is probably
    /// still running it.
    async fn disturb(&mut self, audit: &Resource) -> Result<(), BoxError> {
        let pause = Duration::from_millis(self.random.u64(5..150));
        self.clock.sleep_until(self.clock.now().after(pause)).await;
        self.thaw(false)?;
        let last_starter =
            if self.random.u8(..) < 220 { audit.last_start()?.map(|(pid, _)| pid) } else { None };
        let frozen = self.frozen.map(|(pid, _)| pid);
        let others: Vec<u32> = self.workers.keys().copied().filter(|pid| Some(*pid) != frozen).collect();
        let chosen = last_starter.filter(|pid| others.contains(pid)).or_else(|| self.random.choice(others));
        let Some(pid) = chosen else { return Ok(()) };
        let left = self.until.since(self.clock.now());
        if self.frozen.is_none() && self.random.u8(..) < 30 && left > self.plan.ttl * 2 {
            return self.freeze(pid);
        }
        self.kill(pid).await
    }

    async fn kill(&mut self, id: u32) -> Result<(), BoxError> {
        let Some((mut child, pid)) = self.workers.remove(&id) else { return Ok(()) };
        kill_process(pid, Signal::KILL)?;
        child.wait().await?;
        self.kills += 1;
        self.start()
    }

    fn freeze(&mut self, id: u32) -> Result<(), BoxError> {
        let Some((_, pid)) = self.workers.get(&id) else { return Ok(()) };
        kill_process(*pid, Signal::STOP)?;
        self.freezes += 1;
        self.frozen = Some((id, self.clock.now().after(self.plan.ttl.mul_f64(1.3))));
        Ok(())
    }

    fn thaw(&mut self, now: bool) -> Result<(), BoxError> {
        let Some((id, until)) = self.frozen else { return Ok(()) };
        if !now && self.clock.now() < until {
            return Ok(());
        }
        self.frozen = None;
        let Some((_, pid)) = self.workers.get(&id) else { return Ok(()) };
        Ok(kill_process(*pid, Signal::CONT)?)
    }

    /// Waits until all have ended by themselves.
    async fn wait(&mut self) -> Result<(), BoxError> {
        let max = self.plan.ttl * 20 + Duration::from_secs(30);
        for (pid, (mut child, _)) in self.workers.drain() {
            let ended = tokio::time::timeout(max, child.wait()).await;
            let status = ended.map_err(|_| format!("process {pid} never ended"))??;
            if !status.success() {
                return Err(format!("process {pid} ended with {status}").into());
            }
        }
        Ok(())
    }
}

/// Whether a key is marked as done.
async fn is_marked(client: &Leasehold, key: u64) -> Result<bool, BoxError> {
    let name = LockName::parse(&name(key))?;
    Ok(client.read_ledger(IsMarked(name)).await?)
}

#[derive(Clone)]
struct IsMarked(LockName);

impl leasehold::AsyncLedger<bool> for IsMarked {
    fn run(
        self,
        ledger: &dyn Ledger,
    ) -> std::pin::Pin<Box<dyn Future<Output = leasehold::Result<bool>> + Send + '_>> {
        Box::pin(async move { Ok(!ledger.markers(MarkerKind::Once, &self.0).await?.is_empty()) })
    }
}
