//! One server has another clock than the clients and the other servers.

use std::time::Duration;

use leasehold_adapter::{Adapter, Foreign, Key, Kind, Timing};
use leasehold_core::{
    Claim, ClaimId, Clock, Ledger as _, LockDelay, Marker, MarkerKind, Note, ReleaseMode, Renew, Renewal,
    State, Store as _, Sweeper as _,
};

use super::flawed::Flawed;
use super::{HOUR_MICROS, SECOND, TTL, claim, granted, name, state};

const ERROR: i64 = 120_000_000;
const MINUTE: Duration = Duration::from_secs(60);
/// The errors of the writer's server and of the reader's.
const ERRORS: [(i64, i64); 4] = [(-ERROR, 0), (0, ERROR), (-ERROR, -ERROR), (ERROR, ERROR)];

/// Returns a new client. From now on, all clients use a server whose clock is ahead by `error`.
fn through(database: &Flawed, error: i64) -> Adapter<Flawed> {
    database.flaws.lock().unwrap().clock_error = error;
    database.client()
}

async fn is_granted(client: &Adapter<Flawed>) -> bool {
    matches!(state(client).await, State::Granted(_))
}

/// Rewrites the lock as a client that does not hold it. A slow server makes it rewind the stored times.
async fn rewrite(client: &Adapter<Flawed>) {
    client.release(&name(), ClaimId::random().unwrap(), ReleaseMode::Open).await.unwrap();
}

async fn start_cooldown(client: &Adapter<Flawed>) {
    let held = claim();
    granted(client, &held).await;
    let mode = ReleaseMode::Closed { lasting: MINUTE, note: Note::NONE };
    client.release(&held.name, held.id, mode).await.unwrap();
}

fn marker(kind: MarkerKind) -> Marker {
    let key = "key".to_owned();
    Marker {
        kind,
        name: name(),
        key,
        by: String::new(),
        text: String::new(),
        lasting: MINUTE,
        age: Duration::ZERO,
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_server_ends_no_lease_and_keeps_no_dead_one() {
    for (writer, reader) in ERRORS {
        let database = Flawed::new(Timing::CoarseClock);
        let held = claim();
        let holder = through(&database, writer);
        let token = granted(&holder, &held).await.token;
        for _ in 0..10 {
            assert!(!is_granted(&through(&database, reader)).await, "{writer} {reader}");
            database.map.clock.advance(TTL / 3);
            through(&database, writer);
            let renewed = holder.renew(&[Renew::first(&held, token)]).await;
            assert!(matches!(renewed[..], [Ok(Renewal::Kept { .. })]), "{renewed:?}");
        }
        database.map.clock.advance(4 * MINUTE);
        assert!(is_granted(&through(&database, reader)).await, "{writer} {reader}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rivals_write_through_a_slow_server_ends_no_lease() {
    let database = Flawed::new(Timing::CoarseClock);
    granted(&database.client(), &claim()).await;
    rewrite(&through(&database, -ERROR)).await;
    assert!(!is_granted(&through(&database, 0)).await);
}

#[tokio::test(start_paused = true)]
async fn a_holders_own_time_says_nothing_of_the_program_that_replaces_it() {
    let database = Flawed::new(Timing::CoarseClock);
    let ahead = Clock::frozen();
    ahead.step_wall(HOUR_MICROS);
    granted(&Adapter::with_clock(database.clone(), ahead), &claim()).await;
    let renewed = Some(leasehold_core::ServerTime::from_micros(database.map.clock.wall_micros()));
    let key = Key { kind: Kind::Lock, name: name().to_string() };
    database.map.data.lock().unwrap().documents.get_mut(&key).unwrap().foreign =
        Some(Foreign { identity: "pod-1".to_owned(), ttl: TTL, renewed });
    database.map.clock.advance(2 * MINUTE);
    assert!(is_granted(&database.client()).await);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_server_changes_no_markers_lifetime() {
    for timing in [Timing::CoarseClock, Timing::Observed] {
        for (writer, reader) in ERRORS {
            for kind in [MarkerKind::Once, MarkerKind::Pause] {
                let database = Flawed::new(timing);
                through(&database, writer).mark(&marker(kind)).await.unwrap();
                let client = through(&database, reader);
                database.map.clock.advance(MINUTE - SECOND);
                assert_eq!(client.sweep("markers:", false).await.unwrap().removed, 0);
                let found = client.markers(kind, &name()).await.unwrap();
                assert!(matches!(&found[..], [it] if it.lasting == SECOND), "{writer} {reader}: {found:?}");
                database.map.clock.advance(SECOND);
                assert_eq!(client.markers(kind, &name()).await.unwrap(), []);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_server_changes_no_cooldown_however_often_it_is_rewritten() {
    for (writer, reader) in ERRORS {
        let database = Flawed::new(Timing::CoarseClock);
        start_cooldown(&through(&database, writer)).await;
        for error in [reader, writer, reader, writer] {
            rewrite(&through(&database, error)).await;
        }
        let client = through(&database, reader);
        database.map.clock.advance(MINUTE - SECOND);
        assert!(matches!(state(&client).await, State::Closed(_)), "{writer} {reader}");
        database.map.clock.advance(SECOND);
        assert!(is_granted(&client).await, "{writer} {reader}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_server_changes_no_lock_delay() {
    for (writer, reader) in ERRORS {
        for is_watched in [false, true] {
            let database = Flawed::new(Timing::CoarseClock);
            let delay = if is_watched { MINUTE } else { 5 * MINUTE };
            let lock_delay = LockDelay { delay, at_least: Duration::ZERO };
            granted(&through(&database, writer), &Claim { lock_delay, ..claim() }).await;
            let client = through(&database, reader);
            if is_watched {
                state(&client).await;
            }
            database.map.clock.advance(TTL + delay - SECOND);
            assert!(matches!(state(&client).await, State::Closed(_)), "{writer} {reader} {is_watched}");
            database.map.clock.advance(SECOND);
            assert!(is_granted(&client).await, "{writer} {reader} {is_watched}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_far_ahead_prolongs_only_the_marker_of_finished_work() {
    let database = Flawed::new(Timing::CoarseClock);
    let ahead = Clock::frozen();
    ahead.step_wall(HOUR_MICROS);
    let writer = Adapter::with_clock(database.clone(), ahead);
    start_cooldown(&writer).await;
    for kind in [MarkerKind::Once, MarkerKind::Pause] {
        writer.mark(&marker(kind)).await.unwrap();
    }
    database.map.clock.advance(MINUTE);
    let reader = database.client();
    assert!(is_granted(&reader).await);
    assert_eq!(reader.markers(MarkerKind::Pause, &name()).await.unwrap(), []);
    assert_eq!(reader.markers(MarkerKind::Once, &name()).await.unwrap().len(), 1);
}

/// A stored document may lack that time.
#[tokio::test(start_paused = true)]
async fn a_lease_without_its_holders_own_time_still_ends_by_the_clocks() {
    let database = Flawed::new(Timing::CoarseClock);
    granted(&database.client(), &claim()).await;
    for lock in database.map.data.lock().unwrap().documents.values_mut() {
        lock.text = format!("{}}}}}", lock.text.split_once(r#","own_renewed""#).unwrap().0);
    }
    assert!(!is_granted(&database.client()).await);
    database.map.clock.advance(2 * MINUTE);
    assert!(is_granted(&database.client()).await);
}
