//! A child process of the run-once workload.

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leasehold::{BootTime, Clock, Code, Error, JobOutcome, JobRun, Leasehold, Skip};
use leasehold_harness::BoxError;
use leasehold_harness::workloads::once::{name, resource, store};
use leasehold_harness::workloads::resource::{EffectOutcome, Resource};

/// How long to wait for another process's run.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest step of the work, before and after its effect, in microseconds.
const MAX_STEP_MICROS: u64 = 8_000;

/// Runs numbered jobs once each until its deadline.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The directory of the store and the resource.
    #[arg(long)]
    folder: PathBuf,
    /// The ttl in milliseconds.
    #[arg(long)]
    ttl_ms: u64,
    /// The deadline on the boot clock, in nanoseconds.
    #[arg(long)]
    until_ns: u64,
    #[arg(long)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { folder, ttl_ms, until_ns, seed } = arguments;
    fastrand::seed(seed);
    let clock = Clock::system();
    let until = BootTime::from_nanos(until_ns);
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(&store(&folder)).await?;
    let records = RefCell::new(Resource::open(&resource(&folder))?);
    // A late starter skips the finished jobs.
    let mut key = records.borrow().last_done()?;
    while clock.now() < until {
        let mut job = client.job(name(key)).key("done").ttl(Duration::from_millis(ttl_ms));
        if fastrand::bool() {
            job = job.wait(WAIT_TIMEOUT);
        }
        match job.run(async |run| pay(&records, key, run).await).await {
            Ok(JobOutcome::Ran(result)) => {
                result?;
                records.borrow().done(key)?;
                key += 1;
            }
            // The process that ran it may have been killed before recording it.
            Ok(JobOutcome::Skipped(Skip::Done { .. })) => {
                records.borrow().done(key)?;
                key += 1;
            }
            Ok(JobOutcome::Skipped(Skip::Held(_))) => pause(20_000).await,
            Ok(other) => return Err(format!("job {key} has an unexpected outcome: {other:?}").into()),
            // This process was frozen past its lease, and another takes over.
            Err(Error::Lost(_)) => {}
            Err(error) if error.code() == Code::LOST => {}
            Err(error) => return Err(error.into()),
        }
    }
    client.close().await?;
    Ok(())
}

/// Does one job, pausing between steps so that it can be killed there.
async fn pay(records: &RefCell<Resource>, key: u64, run: &JobRun) -> Result<EffectOutcome, BoxError> {
    records.borrow().starts(key)?;
    pause(MAX_STEP_MICROS).await;
    let outcome = records.borrow_mut().effect(key, run.token())?;
    pause(MAX_STEP_MICROS).await;
    Ok(outcome)
}

async fn pause(max: u64) {
    tokio::time::sleep(Duration::from_micros(fastrand::u64(0..=max))).await;
}
