//! The client of the soak test: uses locks of several kinds in a loop, then prints its lease count.

use std::time::Duration;

use clap::Args;
use leasehold::{BootTime, Clock, Error, Leasehold, Queueing};
use leasehold_harness::BoxError;

/// Names are reused, so that per-name state in the store stays bounded.
const NAMES: u64 = 500;
/// Tasks at once.
const TASKS: u64 = 4;
/// The pause between operations, so that one machine can run all stores.
const PAUSE: Duration = Duration::from_millis(5);
const TTL: Duration = Duration::from_secs(5);

/// Runs a mix of lock operations against a store.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[arg(long)]
    store: String,
    /// The deadline on the boot clock, in nanoseconds.
    #[arg(long)]
    until_ns: u64,
    #[arg(long)]
    seed: u64,
    /// Run only the operation with this number, without pauses, to isolate a leak.
    #[arg(long)]
    only: Option<u8>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { store, until_ns, seed, only } = arguments;
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(&store).await?;
    let clock = Clock::system();
    let until = BootTime::from_nanos(until_ns);
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..TASKS {
        let client = client.clone();
        let clock = clock.clone();
        let mut rng = fastrand::Rng::with_seed(seed.wrapping_add(task));
        tasks.spawn(async move {
            let mut leases = 0_u64;
            while clock.now() < until {
                leases += match run_operation(&client, &mut rng, only).await {
                    // On a busy machine the store may not respond for a whole TTL.
                    Err(Error::Lost(_)) => 0,
                    done => done?,
                };
                if only.is_none() {
                    tokio::time::sleep(PAUSE).await;
                }
            }
            Ok::<_, Error>(leases)
        });
    }
    let mut leases = 0;
    while let Some(done) = tasks.join_next().await {
        leases += done??;
    }
    client.close().await?;
    println!("{leases}");
    Ok(())
}

/// Runs one operation and returns its lease count.
async fn run_operation(client: &Leasehold, rng: &mut fastrand::Rng, only: Option<u8>) -> Result<u64, Error> {
    let name = format!("soak:{}", rng.u64(..NAMES));
    let capabilities = client.capabilities();
    match only.unwrap_or_else(|| rng.u8(..10)) {
        // A contended lock.
        0 => client.lock("soak:all").ttl(TTL).acquire().await?.release().await?,
        // A lease held long enough to be renewed.
        1 if rng.u8(..50) == 0 => {
            let lease = client.lock(&name).ttl(TTL).acquire().await?;
            tokio::time::sleep(TTL / 2).await;
            lease.release().await?;
        }
        // A cancelled acquire.
        2 => {
            let lock = client.lock("soak:all").ttl(TTL);
            drop(tokio::time::timeout(Duration::from_micros(rng.u64(..3000)), lock.acquire()).await);
            return Ok(0);
        }
        // A lease released in the background on drop.
        3 => drop(client.lock(&name).ttl(TTL).acquire().await?),
        4 if capabilities.queueing != Queueing::Never => {
            client.rwlock("soak:book").read().ttl(TTL).acquire().await?.release().await?;
        }
        5 if capabilities.queueing != Queueing::Never => {
            client.semaphore("soak:five", 5).ttl(TTL).acquire().await?.release().await?;
        }
        6 => client.lock_all([&*name, "soak:all"]).ttl(TTL).acquire().await?.release().await?,
        _ => {
            if let Some(lease) = client.lock(&name).ttl(TTL).try_acquire().await? {
                lease.release().await?;
            }
        }
    }
    Ok(1)
}
