//! Under contention, the grant goes first and the other writers give way. Time is simulated.
#![expect(clippy::disallowed_methods, reason = "the runtime's paused clock is the simulated time")]

use std::time::Duration;

use leasehold_adapter::Timing;
use leasehold_core::{Claim, QueuePolicy, ReleaseMode, State, Store as _};
use tokio::time::Instant;

use super::flawed::Flawed;
use super::slow::client;
use super::{SECOND, claim, granted, name};

fn waiter() -> Claim {
    Claim { turn: QueuePolicy::Fifo, ..claim() }
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_cannot_join_responds_in_time_and_joins_later() {
    let database = Flawed::new(Timing::StoreClock);
    let client = client(&database);
    let waiter = waiter();
    granted(&client, &claim()).await;
    database.flaws.lock().unwrap().delay = Duration::from_millis(10);
    database.flaws.lock().unwrap().conflicts = 1000;
    let start = Instant::now();
    assert!(matches!(client.claim(&waiter).await.unwrap().state, State::Waiting { .. }));
    assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
    assert!(client.inspect(&name()).await.unwrap().waiters.is_empty());

    database.flaws.lock().unwrap().conflicts = 0;
    client.claim(&waiter).await.unwrap();
    assert_eq!(client.inspect(&name()).await.unwrap().waiters.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_first_waiter_repeats_its_grant_without_a_pause() {
    let database = Flawed::new(Timing::StoreClock);
    let client = client(&database);
    let held = claim();
    let waiter = waiter();
    granted(&client, &held).await;
    client.claim(&waiter).await.unwrap();
    client.release(&held.name, held.id, ReleaseMode::Open).await.unwrap();
    database.flaws.lock().unwrap().conflicts = 20;
    let start = Instant::now();
    granted(&client, &waiter).await;
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn only_a_few_waiters_of_a_long_queue_rewrite_it_for_a_longer_entry() {
    let database = Flawed::new(Timing::StoreClock);
    let client = database.client();
    let revision = || database.map.data.lock().unwrap().revision;
    let waiters = [(); 40].map(|()| waiter());
    granted(&client, &claim()).await;
    for waiter in &waiters {
        client.claim(waiter).await.unwrap();
    }
    let before = revision();
    for waiter in &waiters {
        client.claim_with_allowance(waiter, 10 * SECOND).await.unwrap();
    }
    assert_eq!(revision() - before, 4);
}
