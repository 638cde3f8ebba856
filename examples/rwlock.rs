//! A read-write lock, including a reader that upgrades to a writer without releasing the lock.

use std::time::Duration;

use leasehold::{Leasehold, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Leasehold::memory();
    let config = client.rwlock("config");
    let one = config.read().acquire().await?;
    let two = config.read().acquire().await?;
    println!("two readers with tokens {} and {}", one.token(), two.token());
    one.release().await?;
    two.release().await?;

    // One upgradeable reader at a time can hold the lock, alongside any number of plain readers.
    let mut lease = config.upgradeable().acquire().await?;
    println!("reading with token {}", lease.token());
    let token = lease.upgrade_within(Duration::from_secs(30)).await?;
    println!("writing with the higher token {token}");
    lease.downgrade().await?;
    println!("others may read: {}", config.read().try_acquire().await?.is_some());
    lease.release().await?;
    client.close().await
}
