//! A child process of the bank workload, which transfers money under the lock until it is killed.

use std::time::Duration;

use clap::Args;
use leasehold::{Clock, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::workloads::bank::{ACCOUNTS, Accounts, MAX_THINK_TIME, NAME};

const MAX_AMOUNT: i64 = 100;

/// Transfers money between accounts in a loop.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The URL of the store with the lock.
    #[arg(long)]
    store: String,
    /// The URL of the database with the money.
    #[arg(long)]
    data: String,
    /// The ttl in milliseconds.
    #[arg(long)]
    ttl_ms: u64,
    /// Pass each lease's fencing token to the database.
    #[arg(long)]
    fenced: bool,
    #[arg(long)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { store, data, ttl_ms, fenced, seed } = arguments;
    fastrand::seed(seed);
    let clock = Clock::system();
    let mut accounts = Accounts::open(&data, fenced).await?;
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(&store).await?;
    let lock = client.lock(NAME).ttl(Duration::from_millis(ttl_ms));
    loop {
        let lease = lock.acquire().await?;
        let source = fastrand::i64(0..ACCOUNTS);
        let target = (source + fastrand::i64(1..ACCOUNTS)) % ACCOUNTS;
        if let Some(pair) = accounts.read(lease.token(), source, target).await? {
            clock.sleep_until(clock.now().after(MAX_THINK_TIME.mul_f64(fastrand::f64()))).await;
            // Calling `lease.check()` here would make stale writes rarer, but not impossible. It is omitted
            // to provoke them.
            accounts.write(lease.token(), pair, fastrand::i64(1..=MAX_AMOUNT)).await?;
        }
        // The release fails if the lease expired during a freeze.
        drop(lease.release().await);
    }
}
