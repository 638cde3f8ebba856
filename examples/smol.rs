//! The same API on the smol executor. The client runs its timers and I/O on its own thread.

use std::time::Duration;

use leasehold::{Leasehold, Result};

fn main() -> Result<()> {
    smol::block_on(async {
        let client = Leasehold::memory();
        let lease = client.lock("x").ttl(Duration::from_secs(1)).acquire().await?;
        smol::Timer::after(Duration::from_secs(2)).await;
        println!("still held with token {} after twice its TTL", lease.check()?);
        lease.release().await?;
        client.close().await
    })
}
