//! A semaphore limits any number of workers to two concurrent emails. A dead worker's permit expires after
//! the TTL.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{Leasehold, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Leasehold::memory();
    let active = AtomicU32::new(0);
    let peak = AtomicU32::new(0);
    let send = async |mail: u32| {
        let slot = client.semaphore("smtp", 2).acquire_within(Duration::from_secs(60)).await?;
        peak.fetch_max(active.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(20)).await;
        active.fetch_sub(1, Ordering::SeqCst);
        println!("sent mail {mail}");
        slot.release().await
    };
    tokio::try_join!(send(1), send(2), send(3), send(4), send(5))?;
    println!("at most {} at once", peak.load(Ordering::SeqCst));
    client.close().await
}
