//! A slow database is waited for, and a dead connection is not. Time is simulated.
#![expect(clippy::disallowed_methods, reason = "the runtime's paused clock is the simulated time")]

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_adapter::{Adapter, Timing};
use leasehold_core::{
    Claim, ClaimKind, Clock, LONG_WAIT, LockName, QueuePolicy, ReleaseMode, Renew, Renewal, State, Store as _,
};
use tokio::time::Instant;

use super::flawed::Flawed;
use super::{SECOND, claim, granted, name, state};

pub(super) fn client(database: &Flawed) -> Adapter<Flawed> {
    let start = Instant::now();
    Adapter::with_clock(database.clone(), Clock::kept(move || start.elapsed()))
}

#[tokio::test(start_paused = true)]
async fn requests_that_exceed_the_timeout_succeed_on_one_connection() {
    for seconds in [2, 8] {
        let database = Flawed::new(Timing::StoreClock);
        let held = claim();
        let client = client(&database);
        let token = granted(&client, &held).await.token;
        database.flaws.lock().unwrap().delay = seconds * SECOND;
        assert!(matches!(client.renew(&[Renew::first(&held, token)]).await[..], [Ok(Renewal::Kept { .. })]));

        // The first connection is still in use.
        database.flaws.lock().unwrap().dead_connections = 1;
        assert!(client.inspect(&name()).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_replaced_at_the_timeout_by_one_new_one() {
    let database = Flawed::new(Timing::StoreClock);
    let client = client(&database);
    client.inspect(&name()).await.unwrap();
    database.flaws.lock().unwrap().dead_connections = 1;
    database.flaws.lock().unwrap().delay = Duration::from_millis(10);
    let claims: Vec<_> =
        (0..10).map(|n| Claim { name: LockName::parse(&format!("n{n}")).unwrap(), ..claim() }).collect();
    let start = Instant::now();
    let results = join_all(claims.iter().map(|claim| client.claim(claim, ClaimKind::Ordinary))).await;
    assert!(results.iter().all(Result::is_err));
    assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
    granted(&client, &claims[0]).await;
    assert_eq!(database.connections.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn a_login_without_a_response_costs_one_timeout() {
    let database = Flawed::new(Timing::StoreClock);
    database.flaws.lock().unwrap().dead_logins = 1;
    let start = Instant::now();
    granted(&client(&database), &claim()).await;
    assert_eq!(start.elapsed(), database.profile.timeout);
}

#[tokio::test(start_paused = true)]
async fn a_slow_login_goes_on_beside_one_other() {
    let database = Flawed::new(Timing::StoreClock);
    database.flaws.lock().unwrap().login_delay = 8 * SECOND;
    let start = Instant::now();
    client(&database).inspect(&name()).await.unwrap();
    assert_eq!(start.elapsed(), 8 * SECOND);
    assert_eq!(database.connections.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_replaced_after_one_slow_login() {
    let database = Flawed::new(Timing::StoreClock);
    let client = client(&database);
    client.inspect(&name()).await.unwrap();
    database.flaws.lock().unwrap().dead_connections = 1;
    database.flaws.lock().unwrap().login_delay = 4 * SECOND;
    let start = Instant::now();
    client.inspect(&name()).await.unwrap_err();
    client.inspect(&name()).await.unwrap();
    assert_eq!(start.elapsed(), database.profile.timeout + 4 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_silent_database_fails_a_request_when_its_patience_ends() {
    for (patience, took) in [(20 * SECOND, 20), (Duration::ZERO, 1)] {
        let mut database = Flawed::new(Timing::StoreClock);
        database.profile.patience = patience;
        database.flaws.lock().unwrap().dead_connections = u32::MAX;
        let start = Instant::now();
        let error = client(&database).inspect(&name()).await.unwrap_err();
        assert!(error.to_string().contains("no response within"), "{error}");
        assert_eq!(start.elapsed().as_secs(), took);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_gets_extra_time_only_while_slow_responses_arrive() {
    let database = Flawed::new(Timing::StoreClock);
    let client = client(&database);
    granted(&client, &claim()).await;
    assert_eq!(client.extra_time(), Duration::ZERO);

    database.flaws.lock().unwrap().delay = 2 * SECOND;
    client.inspect(&name()).await.unwrap();
    assert_eq!(client.extra_time(), 20 * SECOND);
    tokio::time::sleep(7 * SECOND).await;
    assert_eq!(client.extra_time(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_database_that_is_slow_only_to_write_costs_one_attempt() {
    let database = Flawed::new(Timing::StoreClock);
    let held = claim();
    let client = client(&database);
    let renewal = [Renew::first(&held, granted(&client, &held).await.token)];
    database.flaws.lock().unwrap().write_delay = 2 * SECOND;
    assert!(client.renew(&renewal).await[0].is_err(), "a read overtakes the first write");
    for _ in 0..3 {
        tokio::time::sleep(5 * SECOND).await;
        assert!(matches!(client.renew(&renewal).await[..], [Ok(Renewal::Kept { .. })]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_renews_a_lease_only_once_it_may_have_ended() {
    let database = Flawed::new(Timing::Observed);
    let client = client(&database);
    let held = claim();
    // The lease begins at an unknown time during this write.
    database.flaws.lock().unwrap().write_delay = SECOND / 2;
    let first = granted(&client, &held).await;
    database.flaws.lock().unwrap().write_delay = Duration::ZERO;
    tokio::time::sleep(first.ttl - SECOND).await;
    assert_eq!(granted(&client, &held).await.ttl, SECOND / 2);
    tokio::time::sleep(SECOND * 3 / 4).await;
    assert_eq!(granted(&client, &held).await, first);
}

/// The waiter joins with a guess, whose time is late by as long as the holder's request took to arrive.
#[tokio::test(start_paused = true)]
async fn a_slow_request_postpones_a_waiters_priority_by_its_own_duration() {
    let delay = SECOND / 2;
    for (waited, is_overtaken) in [(2 * LONG_WAIT, true), (delay + LONG_WAIT, false)] {
        let mut database = Flawed::new(Timing::StoreClock);
        let start = Instant::now();
        database.map.clock = Clock::kept(move || start.elapsed());
        let client = database.client();
        let holder = claim();
        database.flaws.lock().unwrap().write_delay = delay;
        granted(&client, &holder).await;
        database.flaws.lock().unwrap().write_delay = Duration::ZERO;
        client
            .claim(&Claim { queue_policy: QueuePolicy::Any, ..claim() }, ClaimKind::Ordinary)
            .await
            .unwrap();
        tokio::time::sleep(waited).await;
        client.release(&name(), holder.id, ReleaseMode::Open).await.unwrap();
        let newcomer = state(&database.client()).await;
        assert_eq!(matches!(newcomer, State::Granted(_)), is_overtaken, "after {waited:?}: {newcomer:?}");
    }
}
