//! A daily report on five servers: the first builds it, and the others read its result.

use std::time::Duration;

use leasehold::{JobOutcome, JobRun, Leasehold, Result, Skip};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    // With `connect("sqlite:/var/lib/app/locks.db")`, the servers can be separate processes.
    let client = Leasehold::memory();
    for server in 1..=5 {
        let report = client.job("report").period("daily").ttl(Duration::from_secs(120));
        match report.run(build_report).await? {
            // An error leaves no marker, so the next server can try.
            JobOutcome::Ran(pages) => println!("server {server} built {} pages", pages?),
            JobOutcome::Skipped(Skip::Done { by, remembered, .. }) => {
                println!(
                    "server {server}: done by {by}, {} pages",
                    remembered.map_or("?".into(), |result| result.text().to_owned())
                );
            }
            JobOutcome::Skipped(Skip::Held(busy)) => println!("server {server}: running elsewhere, {busy}"),
            other => println!("server {server}: skipped, {other:?}"),
        }
    }
    client.close().await
}

async fn build_report(run: &JobRun) -> Result<u32> {
    // Check before each critical step, and send the token with every write.
    run.check()?;
    run.remember_text("17")?;
    Ok(17)
}
