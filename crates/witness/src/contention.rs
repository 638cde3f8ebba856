//! A multi-process contention test. Processes compete for one lock while holders and waiters are killed and
//! frozen, and their combined history is then checked.

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use leasehold::{BootTime, Clock, Leasehold, Snapshot};
use leasehold_history::{EventKind, FaultKind, HistoryWriter, MinActivity, Record, Report, read_history};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::BoxError;
use crate::contender::ContenderArgs;
use crate::latency::takeovers;

/// How long to retry a request before concluding that the store is down.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum attempts to stop a process while it holds the lock.
const MAX_STOP_ATTEMPTS: u32 = 50;
/// The extra delay that a dead waiter's queue entry can cause, whatever the TTL.
const DEAD_WAITER_DELAY: Duration = Duration::from_secs(2);
/// The longest life of a dead waiter's entry. A waiter whose claims are slow asks for more than the usual time.
const SLOW_WAITER_TTL: Duration = Duration::from_secs(20);

/// The parameters of a contention test.
#[derive(Debug, Clone)]
pub struct ContentionTest {
    /// The lock name.
    pub name: String,
    /// The number of concurrent contenders.
    pub processes: u32,
    /// The duration of the test.
    pub duration: Duration,
    /// The TTL of each lease.
    pub ttl: Duration,
    /// The maximum time of a normal hold.
    pub max_hold: Duration,
    /// The maximum pause between a contender's leases. Without pauses all contenders are always queued, and
    /// none arrives while the lock is held.
    pub max_rest: Duration,
    /// Whether contenders use strict FIFO order.
    pub fair: bool,
    /// Whether holders and waiters are killed and frozen.
    pub inject_faults: bool,
    /// Whether contenders continue after store errors.
    pub continue_after_errors: bool,
    /// The maximum interval between injected faults. Each killed holder blocks the others for a TTL.
    pub max_fault_interval: Duration,
    /// The random seed.
    pub seed: u64,
}

/// The result of a contention test.
#[derive(Debug)]
pub struct ContentionResult {
    /// The records of all processes.
    pub history: Vec<Record>,
    /// The number of holders and waiters killed.
    pub kills: u32,
    /// The number of processes frozen for longer than the TTL.
    pub freezes: u32,
    /// The longest scheduling delay of the supervising process.
    pub max_scheduling_delay: Duration,
    /// The holders and waiters still in the store long after all contenders exited.
    pub orphans: usize,
}

impl ContentionResult {
    /// Checks that the guarantees held, and that there was enough activity to tell.
    ///
    /// # Errors
    ///
    /// Returns an error for overlapping leases, decreasing tokens, orphans or a late recovery. Also fails a
    /// run with too little activity, because uncontended leases cannot overlap.
    pub fn check(&self, report: &Report, test: &ContentionTest) -> Result<(), BoxError> {
        self.check_recovery(test)?;
        report.judge(&test.min_activity()).map_err(|failure| failure.to_string().into())
    }

    /// Checks that nothing was left in the store, and that every killed holder was succeeded in time.
    ///
    /// # Errors
    ///
    /// Describes the first check that failed.
    pub fn check_recovery(&self, test: &ContentionTest) -> Result<(), BoxError> {
        if self.orphans > 0 {
            return Err(format!("{} holders or waiters were left behind", self.orphans).into());
        }
        let late = takeovers(&self.history).pop().unwrap_or_default();
        if late > test.max_takeover_time() {
            return Err(format!("takeover from a killed holder was too slow: {late:.2?}").into());
        }
        Ok(())
    }
}

impl ContentionTest {
    /// Returns the counts that a run must reach to be conclusive: half of what is usual.
    #[must_use]
    pub fn min_activity(&self) -> MinActivity {
        let seconds = self.duration.as_secs();
        let faults = (self.duration.as_millis() / (2 * self.max_fault_interval).as_millis().max(1)) as u64;
        MinActivity { grants: 5 * seconds, contended: seconds, faults }
    }

    /// Returns the maximum time from a holder's death to the next grant, if no other process dies. Some
    /// stores notice a death only after twice the TTL.
    #[must_use]
    pub fn max_takeover_time(&self) -> Duration {
        self.ttl * 2 + DEAD_WAITER_DELAY
    }
}

/// A running contender process.
#[derive(Debug)]
struct Contender {
    child: Child,
    pid: Pid,
    number: u32,
}

/// The state of a running contention test.
struct Supervisor<'a> {
    test: &'a ContentionTest,
    folder: &'a Path,
    command: &'a dyn Fn(&ContenderArgs) -> Command,
    until: BootTime,
    clock: Clock,
    contenders: HashMap<u32, Contender>,
    next: u32,
    fault_log: HistoryWriter,
    rng: fastrand::Rng,
    frozen: Option<(u32, BootTime)>,
    /// Whether a takeover from a killed holder has been observed with no other fault in between.
    takeover_seen: bool,
    kills: u32,
    freezes: u32,
    max_scheduling_delay: Duration,
}

/// Runs a contention test and collects its history. `client` inspects the same store meanwhile, the history
/// files stay in `folder`, and `command` builds a process that runs [`ContenderArgs::contend`].
///
/// # Cancel safety
///
/// All contenders are killed. Their leases expire on their own.
///
/// # Errors
///
/// Returns an error if a contender cannot be started or does not exit successfully.
pub async fn run(
    test: &ContentionTest,
    client: &Leasehold,
    folder: &Path,
    command: &dyn Fn(&ContenderArgs) -> Command,
) -> Result<ContentionResult, BoxError> {
    let clock = Clock::system();
    let mut supervisor = Supervisor {
        test,
        folder,
        command,
        until: clock.now().after(test.duration),
        clock: clock.clone(),
        contenders: HashMap::new(),
        next: 1,
        fault_log: HistoryWriter::open(folder.join("0.history"))?,
        rng: fastrand::Rng::with_seed(test.seed),
        frozen: None,
        takeover_seen: false,
        kills: 0,
        freezes: 0,
        max_scheduling_delay: Duration::ZERO,
    };
    for _ in 0..test.processes {
        supervisor.start()?;
    }
    while clock.now() < supervisor.until {
        if test.inject_faults {
            supervisor.inject_fault(client).await?;
        } else {
            clock.sleep_until(supervisor.until).await;
        }
    }
    supervisor.thaw(true)?;
    supervisor.wait().await?;
    let orphans = orphans(client, test).await?;
    let Supervisor { kills, freezes, max_scheduling_delay, .. } = supervisor;
    Ok(ContentionResult { history: read_histories(folder)?, kills, freezes, max_scheduling_delay, orphans })
}

/// Reads the records that all processes have written so far.
fn read_histories(folder: &Path) -> Result<Vec<Record>, BoxError> {
    let mut history = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "history") {
            history.extend(read_history(&path)?);
        }
    }
    Ok(history)
}

impl Supervisor<'_> {
    fn start(&mut self) -> Result<(), BoxError> {
        let number = self.next;
        self.next += 1;
        let test = self.test;
        let args = ContenderArgs {
            name: test.name.clone(),
            history: self.folder.join(format!("{number}.history")),
            process: number,
            ttl_ms: saturating_u64(test.ttl.as_millis()),
            until_ns: self.until.as_nanos(),
            hold_us: saturating_u64(test.max_hold.as_micros()),
            rest_us: saturating_u64(test.max_rest.as_micros()),
            fair: test.fair,
            continue_after_errors: test.continue_after_errors,
            seed: self.rng.u64(..),
        };
        let mut command = (self.command)(&args);
        command.stdin(Stdio::null()).kill_on_drop(true);
        let child = command.spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or("no process id")?;
        self.contenders.insert(child.id().unwrap_or_default(), Contender { child, pid, number });
        Ok(())
    }

    fn record_fault(&mut self, at: BootTime, process: u32, kind: FaultKind) -> Result<(), BoxError> {
        Ok(self.fault_log.write(&Record { at, process, claim: 0, what: EventKind::Fault(kind) })?)
    }

    /// Waits for a random time, then kills or freezes a contender.
    async fn inject_fault(&mut self, client: &Leasehold) -> Result<(), BoxError> {
        let pause = self.test.max_fault_interval.mul_f64(0.04 + 0.96 * self.rng.f64());
        let wanted = self.clock.now().after(pause);
        self.clock.sleep_until(wanted).await;
        self.max_scheduling_delay = self.max_scheduling_delay.max(self.clock.now().since(wanted));
        self.thaw(false)?;
        // Holder deaths matter most, but each leaves the lock idle for a TTL, so target the holder only
        // sometimes.
        let holder =
            if !self.takeover_seen || self.rng.u8(..) < 80 { self.stop_holder(client).await? } else { None };
        let others: Vec<u32> = self.contenders.keys().copied().filter(|pid| !self.is_frozen(*pid)).collect();
        let Some(pid) = holder.or_else(|| self.rng.choice(others)) else { return Ok(()) };
        let left = self.until.since(self.clock.now());
        if self.frozen.is_none() && self.rng.u8(..) < 40 && left > self.test.ttl * 2 {
            return self.freeze(pid);
        }
        self.kill(pid).await?;
        if holder.is_some() && !self.takeover_seen {
            self.await_takeover(client).await?;
        }
        Ok(())
    }

    fn is_frozen(&self, pid: u32) -> bool {
        self.frozen.is_some_and(|(frozen, _)| frozen == pid)
    }

    /// Returns the holder's process id, if it is a contender that is alive and not frozen.
    async fn running_holder(&self, client: &Leasehold) -> Result<Option<u32>, BoxError> {
        let snapshot = match inspect(client, &self.test.name).await {
            Ok(snapshot) => snapshot,
            // The store was stopped on purpose, and the test continues.
            Err(_) if self.test.continue_after_errors => return Ok(None),
            Err(error) => return Err(error),
        };
        let pid = snapshot.holders.first().map(|holder| holder.owner.pid);
        Ok(pid.filter(|pid| self.contenders.contains_key(pid) && !self.is_frozen(*pid)))
    }

    /// Stops the current holder and returns its process id. Leases are held so briefly that a running holder
    /// would release before it could be killed.
    async fn stop_holder(&self, client: &Leasehold) -> Result<Option<u32>, BoxError> {
        let end = self.clock.now().after(self.test.max_rest);
        for _ in 0..MAX_STOP_ATTEMPTS {
            let pid = match self.running_holder(client).await? {
                Some(pid) => pid,
                // All contenders may be resting.
                None if self.clock.now() < end => {
                    tokio::time::sleep(self.test.max_rest / MAX_STOP_ATTEMPTS).await;
                    continue;
                }
                None => return Ok(None),
            };
            let process = self.contenders[&pid].pid;
            kill_process(process, Signal::STOP)?;
            let still = self.running_holder(client).await;
            if matches!(still, Ok(Some(holder)) if holder == pid) {
                return Ok(Some(pid));
            }
            kill_process(process, Signal::CONT)?;
            still?;
        }
        Ok(None)
    }

    /// Injects no faults until another process holds the lock, so that the takeover time can be measured.
    async fn await_takeover(&mut self, client: &Leasehold) -> Result<(), BoxError> {
        let end = self.clock.now().after(self.test.max_takeover_time()).min(self.until);
        while !self.takeover_seen && self.clock.now() < end {
            // The killed process is no longer a contender, so any match is a new holder.
            self.takeover_seen = self.running_holder(client).await?.is_some();
            self.clock.sleep_until(self.clock.now().after(Duration::from_millis(20))).await;
        }
        // The killed process may not have seen its grant yet, or may have been releasing. Then the history
        // shows no holder death, and another is needed. A starting process's file may be unreadable.
        self.takeover_seen &=
            read_histories(self.folder).is_ok_and(|history| !takeovers(&history).is_empty());
        Ok(())
    }

    async fn kill(&mut self, pid: u32) -> Result<(), BoxError> {
        let Some(mut contender) = self.contenders.remove(&pid) else { return Ok(()) };
        let before = self.clock.now();
        kill_process(contender.pid, Signal::KILL)?;
        self.record_fault(before, contender.number, FaultKind::Killed)?;
        contender.child.wait().await?;
        self.kills += 1;
        self.start()
    }

    fn freeze(&mut self, pid: u32) -> Result<(), BoxError> {
        let Some(contender) = self.contenders.get(&pid) else { return Ok(()) };
        let process = contender.pid;
        let number = contender.number;
        let before = self.clock.now();
        kill_process(process, Signal::STOP)?;
        self.freezes += 1;
        self.frozen = Some((pid, before.after(self.test.ttl.mul_f64(1.3))));
        self.record_fault(before, number, FaultKind::Stopped)
    }

    fn thaw(&mut self, now: bool) -> Result<(), BoxError> {
        let Some((pid, until)) = self.frozen else { return Ok(()) };
        if !now && self.clock.now() < until {
            return Ok(());
        }
        self.frozen = None;
        let Some(contender) = self.contenders.get(&pid) else { return Ok(()) };
        let process = contender.pid;
        let number = contender.number;
        let before = self.clock.now();
        kill_process(process, Signal::CONT)?;
        self.record_fault(before, number, FaultKind::Continued)
    }

    /// Waits for all contenders to exit on their own.
    async fn wait(&mut self) -> Result<(), BoxError> {
        let timeout = self.test.ttl * 20 + Duration::from_secs(30);
        for (pid, mut contender) in self.contenders.drain() {
            let ended = tokio::time::timeout(timeout, contender.child.wait()).await;
            let status = ended.map_err(|_| format!("process {pid} did not exit"))??;
            if !status.success() {
                return Err(format!("process {pid} failed: {status}").into());
            }
        }
        Ok(())
    }
}

fn saturating_u64(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// Inspects the lock, with retries because requests can time out on a busy machine.
async fn inspect(client: &Leasehold, name: &str) -> Result<Snapshot, BoxError> {
    let clock = client.clock();
    let end = clock.now().after(INSPECT_TIMEOUT);
    loop {
        match client.inspect(name).await {
            Ok(snapshot) => return Ok(snapshot),
            Err(error) if !error.is_retryable() || clock.now() >= end => return Err(error.into()),
            Err(_) => {}
        }
    }
}

/// Returns how many holders and waiters remain after the entries of dead processes should have expired.
async fn orphans(client: &Leasehold, test: &ContentionTest) -> Result<usize, BoxError> {
    let clock = client.clock();
    let end = clock.now().after(test.max_takeover_time() + SLOW_WAITER_TTL);
    loop {
        let snapshot = inspect(client, &test.name).await?;
        let left = snapshot.holders.len() + snapshot.waiters.len();
        if left == 0 || clock.now() >= end {
            return Ok(left);
        }
        clock.sleep_until(clock.now().after(Duration::from_millis(20))).await;
    }
}
