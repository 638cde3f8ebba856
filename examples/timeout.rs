//! Acquires with a timeout. The timeout error identifies the holder.

use std::time::Duration;

use leasehold::{Error, Leasehold, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Leasehold::memory();
    let nightly = client.lock("import").note("nightly import").acquire().await?;
    match client.lock("import").acquire_within(Duration::from_millis(100)).await {
        Ok(lease) => lease.release().await?,
        Err(Error::TimedOut { waited, busy }) => println!("busy for {waited:.1?}: {busy}"),
        Err(error) => return Err(error),
    }
    // `try_acquire` does not wait, and returns `None` instead of an error.
    if client.lock("import").try_acquire().await?.is_none() {
        println!("still busy");
    }
    nightly.release().await?;
    client.close().await
}
