//! Many tasks that each take one permit of a semaphore, work and finish.

use std::sync::Arc;
use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::BoxError;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::protocol::RoundResult;

const PERMITS: u32 = 5;
const WORK: Duration = Duration::from_millis(10);

/// Runs the tasks under a semaphore of `client`. An error or a holder too many fails the round.
pub(super) async fn run_round(client: &Leasehold, tasks: usize) -> Result<RoundResult, BoxError> {
    let clock = Clock::system();
    let local = Arc::new(Semaphore::new(PERMITS as usize));
    let started = clock.now();
    let mut running = JoinSet::new();
    for _ in 0..tasks {
        running.spawn(run_task(client.clone(), local.clone()));
    }
    while let Some(done) = running.join_next().await {
        done??;
    }
    let spent_us = clock.now().since(started).as_micros() as u64;
    Ok(RoundResult { pairs: tasks as u64, spent_us, ..RoundResult::default() })
}

async fn run_task(client: Leasehold, local: Arc<Semaphore>) -> Result<(), BoxError> {
    let lease = client.semaphore("smtp", PERMITS).acquire().await?;
    let permit = local.try_acquire().map_err(|_| "the semaphore has more holders than permits")?;
    tokio::time::sleep(WORK).await;
    drop(permit);
    Ok(lease.release().await?)
}
