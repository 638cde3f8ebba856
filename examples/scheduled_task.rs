//! A short scheduled task on five hosts with slightly different clocks runs once instead of five times in a
//! row.

use std::time::Duration;

use leasehold::{Leasehold, Outcome, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Leasehold::memory();
    let task = client
        .lock("cleanup")
        // Cancel a hung run after this long.
        .max_hold(Duration::from_secs(600))
        // Even if the run finishes early or is killed, exclude other hosts for the maximum clock skew.
        .at_least(Duration::from_secs(30));
    for host in 1..=5 {
        match task
            .try_run(async |lease| println!("host {host} cleans up with token {}", lease.token()))
            .await?
        {
            Outcome::Ran(()) => {}
            Outcome::Skipped(busy) => println!("host {host} skips the task: {busy}"),
        }
    }
    client.close().await
}
