//! Under contention, the grant goes first and the other writers give way. Time is simulated.
#![expect(clippy::disallowed_methods, reason = "the runtime's paused clock is the simulated time")]

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_adapter::Timing;
use leasehold_core::{Claim, ClaimKind, Clock, QueuePolicy, ReleaseMode, Renew, Renewal, State, Store as _};
use tokio::time::{Instant, sleep, timeout};

use super::flawed::Flawed;
use super::slow::client;
use super::{SECOND, claim, granted, name};

fn waiter() -> Claim {
    Claim { queue_policy: QueuePolicy::Fifo, ..claim() }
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
    assert!(matches!(client.claim(&waiter, ClaimKind::Ordinary).await.unwrap().state, State::Waiting { .. }));
    assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
    assert!(client.inspect(&name()).await.unwrap().waiters.is_empty());

    database.flaws.lock().unwrap().conflicts = 0;
    client.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    assert_eq!(client.inspect(&name()).await.unwrap().waiters.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_first_waiter_repeats_its_grant_without_a_pause() {
    let database = Flawed::new(Timing::StoreClock);
    let client = client(&database);
    let held = claim();
    let waiter = waiter();
    granted(&client, &held).await;
    client.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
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
        client.claim(waiter, ClaimKind::Ordinary).await.unwrap();
    }
    let before = revision();
    for waiter in &waiters {
        client.claim(waiter, ClaimKind::SlowLink(10 * SECOND)).await.unwrap();
    }
    assert_eq!(revision() - before, 4);
}

#[tokio::test(start_paused = true)]
async fn a_lone_waiter_on_a_slow_link_joins_right_after_a_renewal() {
    let mut database = Flawed::new(Timing::StoreClock);
    let start = Instant::now();
    database.map.clock = Clock::kept(move || start.elapsed());
    let client = database.client();
    let held = claim();
    let token = granted(&client, &held).await.token;
    sleep(2 * SECOND).await;
    client.renew(&[Renew::first(&held, token)]).await.remove(0).unwrap();
    database.flaws.lock().unwrap().delay = SECOND * 3 / 4;
    let waiter = waiter();
    database.client().claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    database.flaws.lock().unwrap().delay = Duration::ZERO;
    assert_eq!(client.inspect(&name()).await.unwrap().waiters.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn impatient_waiters_starve_neither_a_renewal_nor_the_release() {
    const SEEDS: u64 = 4;
    // An attempt takes 200 ms. While the crowd is still gathering, up to five in a row may fail.
    const LIMIT: Duration = Duration::from_secs(2);
    for (seed, timing) in (0..SEEDS).zip([Timing::StoreClock, Timing::Observed].into_iter().cycle()) {
        // The pauses after a conflict are random.
        fastrand::seed(seed);
        let mut database = Flawed::new(timing);
        let start = Instant::now();
        database.map.clock = Clock::kept(move || start.elapsed());
        let holder = database.client();
        let held = claim();
        let token = granted(&holder, &held).await.token;
        database.flaws.lock().unwrap().delay = SECOND / 10;
        let come_and_go = async |index: u32| {
            let client = database.client();
            sleep(SECOND * index / 31).await;
            loop {
                let waiter = waiter();
                client.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
                sleep(SECOND / 2).await;
                let withdrawal = client.release(&waiter.name, waiter.id, ReleaseMode::Open);
                timeout(8 * SECOND, withdrawal).await.expect("the withdrawal ends").unwrap();
            }
        };
        let hold = async {
            for _ in 0..4 {
                sleep(2 * SECOND).await;
                let renewed = timeout(LIMIT, holder.renew(&[Renew::first(&held, token)])).await;
                assert!(matches!(renewed.expect("the renewal goes first")[..], [Ok(Renewal::Kept { .. })]));
            }
            let release = holder.release(&held.name, held.id, ReleaseMode::Open);
            timeout(LIMIT, release).await.expect("the release goes first").unwrap();
        };
        tokio::select! {
            biased;
            () = hold => {}
            _ = join_all((0..32).map(come_and_go)) => unreachable!("they go on for ever"),
        }
    }
}
