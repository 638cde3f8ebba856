//! Wall clocks end a lease only together, and only after a margin.

use std::time::Duration;

use leasehold_adapter::{Adapter, Foreign, Key, Kind, Timing};
use leasehold_core::{Clock, Renew, Renewal, ServerTime, State, Store as _};

use super::flawed::Flawed;
use super::{HOUR_MICROS, SECOND, TTL, claim, granted, name, state, sweep};

const MARGIN: Duration = Duration::from_secs(30);
const HOUR: Duration = Duration::from_secs(3600);

async fn is_busy_for_a_new_client(database: &Flawed) -> bool {
    let is_shown = !database.client().inspect(&name()).await.unwrap().holders.is_empty();
    let is_busy = !matches!(state(&database.client()).await, State::Granted(_));
    assert_eq!(is_shown, is_busy, "a look and a claim disagree");
    is_busy
}

#[tokio::test(start_paused = true)]
async fn a_new_client_takes_a_lease_after_its_ttl_and_the_margin() {
    for timing in [Timing::CoarseClock, Timing::Observed] {
        let database = Flawed::new(timing);
        granted(&database.client(), &claim()).await;
        database.map.clock.advance(TTL + MARGIN);
        assert!(is_busy_for_a_new_client(&database).await);
        database.map.clock.advance(SECOND);
        assert_eq!(is_busy_for_a_new_client(&database).await, timing == Timing::Observed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_removes_a_dead_holders_lock() {
    let database = Flawed::new(Timing::CoarseClock);
    granted(&database.client(), &claim()).await;
    database.map.clock.advance(600 * SECOND);
    let client = database.client();
    assert_eq!(sweep(&client).await, 1);
    granted(&client, &claim()).await;
}

#[tokio::test(start_paused = true)]
async fn a_frozen_stamp_ends_no_lease() {
    let database = Flawed::new(Timing::CoarseClock);
    let held = claim();
    database.flaws.lock().unwrap().is_stamp_frozen = true;
    let holder = database.client();
    let token = granted(&holder, &held).await.token;
    for _ in 0..10 {
        database.map.clock.advance(TTL / 3);
        assert!(matches!(holder.renew(&[Renew::first(&held, token)]).await[..], [Ok(Renewal::Kept { .. })]));
        assert!(is_busy_for_a_new_client(&database).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_holders_wrong_time_of_renewal_ends_no_lease() {
    let database = Flawed::new(Timing::CoarseClock);
    granted(&database.client(), &claim()).await;
    let renewed = Some(ServerTime::from_micros(1));
    let key = Key { kind: Kind::Lock, name: name().to_string() };
    database.map.data.lock().unwrap().documents.get_mut(&key).unwrap().foreign =
        Some(Foreign { identity: "pod-1".to_owned(), ttl: TTL, renewed });
    assert!(is_busy_for_a_new_client(&database).await);
    database.map.clock.advance(TTL + MARGIN + SECOND);
    assert!(!is_busy_for_a_new_client(&database).await);
}

#[tokio::test(start_paused = true)]
async fn one_clock_that_is_ahead_ends_no_lease() {
    let database = Flawed::new(Timing::CoarseClock);
    granted(&database.client(), &claim()).await;
    let ahead = Clock::frozen();
    ahead.step_wall(HOUR_MICROS);
    assert!(matches!(state(&Adapter::with_clock(database.clone(), ahead)).await, State::Waiting { .. }));
    database.flaws.lock().unwrap().date_ahead = HOUR;
    assert!(is_busy_for_a_new_client(&database).await);
}
