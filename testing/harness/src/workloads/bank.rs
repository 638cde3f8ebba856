//! A fencing test in which bank workers are frozen past their lease's expiry.
//!
//! Each worker acquires the bank's lock, reads two balances, pauses and writes both back, relying on that
//! lock instead of database locks. A worker frozen during the pause writes stale balances. With fencing the
//! write is rejected; without it money is lost or created.

mod accounts;
mod db;

use std::fmt;
use std::process::Stdio;
use std::time::Duration;

pub use accounts::{ACCOUNTS, Accounts, Audit};
use leasehold::{Clock, Leasehold};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::{BoxError, programs};

/// The name of the lock and of the fence.
pub const NAME: &str = "bank";
/// The number of transfers after which a frozen worker's reads are assumed stale.
const STALE_AFTER_TRANSFERS: usize = 10;
/// Extra time to reach the required counts on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_millis(10);
/// The maximum pause between reading and writing. It dominates the hold time, so that freezes land there.
pub const MAX_THINK_TIME: Duration = Duration::from_millis(50);

/// The workload's configuration.
#[derive(Debug, Clone)]
pub struct Bank {
    /// The URL of the store with the lock.
    pub store: String,
    /// The URL of the database with the accounts: `postgres://`, `mysql://` or `sqlite:`. Its tables are
    /// recreated.
    pub data: String,
    /// Whether the database checks fencing tokens.
    pub fenced: bool,
    /// The number of workers.
    pub workers: u32,
    /// The ttl of each lease.
    pub ttl: Duration,
    /// The minimum duration.
    pub duration: Duration,
    /// The number of stale workers required before the run ends.
    pub late: usize,
    /// The random seed.
    pub seed: u64,
}

/// The results of a run.
#[derive(Debug)]
pub struct Outcome {
    /// Whether the database checked fencing tokens.
    pub fenced: bool,
    /// The number of freezes.
    pub freezes: u32,
    /// The required number of stale workers.
    pub wanted: usize,
    /// The final state of the database.
    pub audit: Audit,
}

impl Outcome {
    /// Checks that balances are correct with fencing, and wrong without it.
    ///
    /// # Errors
    ///
    /// Fails if that does not hold, or too few workers were stale.
    pub fn verify(&self) -> Result<(), BoxError> {
        let Self { fenced, freezes, wanted, audit } = self;
        let late = if *fenced { audit.refused } else { audit.late };
        let wrong = match (audit.is_balanced(), *fenced) {
            (false, true) => "balances are wrong despite fencing".to_owned(),
            (_, true) if audit.late > 0 => format!("{} wrote after a later holder", audit.late),
            _ if audit.transfers < STALE_AFTER_TRANSFERS => {
                format!("inconclusive: only {} transfers", audit.transfers)
            }
            _ if late < *wanted => {
                format!("inconclusive: {late} of {freezes} frozen workers were stale, expected {wanted}")
            }
            (true, false) => "inconclusive: balances are correct even without fencing".to_owned(),
            _ => return Ok(()),
        };
        Err(wrong.into())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fenced, freezes, wanted: _, audit } = self;
        let how = if *fenced { "with fencing" } else { "without   " };
        write!(f, "{how}: {freezes} workers frozen; {audit}")
    }
}

/// A worker process.
struct Worker {
    child: Child,
    pid: Pid,
}

/// Starts the workers, repeatedly freezes the lock holder, and returns the final state.
///
/// # Errors
///
/// Fails if the store or database is unreachable, or a worker exits.
pub async fn open(bank: &Bank) -> Result<Outcome, BoxError> {
    let mut accounts = Accounts::open(&bank.data, bank.fenced).await?;
    accounts.fill().await?;
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(&bank.store).await?;
    let clock = client.clock().clone();
    let mut workers = (0..bank.workers).map(|number| start(bank, number)).collect::<Result<Vec<_>, _>>()?;
    let until = clock.now().after(bank.duration);
    let end = until.after(WAIT_TIMEOUT);
    let mut random = fastrand::Rng::with_seed(bank.seed);
    let mut freezes = 0;
    loop {
        for Worker { child, .. } in &mut workers {
            if let Some(status) = child.try_wait()? {
                return Err(format!("a worker ended with {status}").into());
            }
        }
        let outcome =
            Outcome { fenced: bank.fenced, freezes, wanted: bank.late, audit: accounts.audit().await? };
        let now = clock.now();
        // A stale write may happen to do no damage, so continue until the expected outcome shows.
        if (now >= until && outcome.verify().is_ok()) || now >= end {
            break;
        }
        let holder = client.inspect(NAME).await?.holders.first().and_then(|holder| pid(holder.owner.pid));
        // Freeze at a random point of the work, not only at its start.
        clock.sleep_until(clock.now().after(MAX_THINK_TIME.mul_f64(random.f64()))).await;
        if let Some(worker) = workers.iter().find(|worker| Some(worker.pid) == holder) {
            kill_process(worker.pid, Signal::STOP)?;
            freezes += 1;
            let progress = wait_for_transfers(&mut accounts, &clock, bank.ttl * 4).await;
            kill_process(worker.pid, Signal::CONT)?;
            progress?;
        }
    }
    for worker in &mut workers {
        worker.child.kill().await?;
    }
    client.close().await?;
    Ok(Outcome { fenced: bank.fenced, freezes, wanted: bank.late, audit: accounts.audit().await? })
}

fn pid(number: u32) -> Option<Pid> {
    Pid::from_raw(number.cast_signed())
}

fn start(bank: &Bank, number: u32) -> Result<Worker, BoxError> {
    let mut command = Command::new(programs::harness()?);
    command
        .arg("bank-worker")
        .args(["--store", &bank.store, "--data", &bank.data])
        .args(["--ttl-ms", &bank.ttl.as_millis().to_string()])
        .args(["--seed", &(bank.seed + u64::from(number)).to_string()])
        .args(bank.fenced.then_some("--fenced"))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let child = command.spawn()?;
    let pid = child.id().and_then(pid).ok_or("no process id")?;
    Ok(Worker { child, pid })
}

/// Waits for other workers to make transfers, for at most `max`: a worker frozen while holding database
/// locks blocks them all.
async fn wait_for_transfers(accounts: &mut Accounts, clock: &Clock, max: Duration) -> Result<(), BoxError> {
    let before = accounts.audit().await?.transfers;
    let end = clock.now().after(max);
    while accounts.audit().await?.transfers < before + STALE_AFTER_TRANSFERS && clock.now() < end {
        clock.sleep_until(clock.now().after(PAUSE)).await;
    }
    Ok(())
}
