//! Measures handoff latency with the store's own polling and with fixed intervals. Run it manually on an idle machine:
//! `-- latency --ignored --nocapture`.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, end};
use leasehold_core::{BootTime, ClaimKind, Clock, State, Store, WAITER_TTL};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};

/// How long each waiter holds the lock.
const HOLD: Duration = Duration::from_millis(20);
const HANDOFFS: usize = 60;

/// The state shared by all waiters for one lock.
struct Measurement {
    clock: Clock,
    released: Cell<Option<BootTime>>,
    gaps: RefCell<Vec<Duration>>,
}

#[tokio::test]
#[ignore = "a measurement: cargo test -p leasehold-mysql --test integration latency:: -- --ignored --nocapture"]
async fn handoff_latency() {
    // The measurement has hundreds of clients.
    let lines = ["max_connections = 4000", "innodb_file_per_table = OFF"];
    let Some(server) = or_skip(lines.into_iter().fold(Mysqld::mariadb(), Mysqld::line).start()) else {
        return;
    };
    for waiters in [1, 16, 128] {
        for poll_interval in [None, Some(Duration::from_millis(25)), Some(Duration::from_millis(100))] {
            measure(&server, waiters, poll_interval).await;
        }
    }
}

async fn measure(server: &Server, waiters: usize, poll_interval: Option<Duration>) {
    let url = format!("{}?timeout=10s", url(server)).parse().unwrap();
    let stores: Vec<_> = (0..=waiters).map(|_| MySqlStore::open(&url).unwrap()).collect();
    let measurement =
        Measurement { clock: Clock::system(), released: Cell::default(), gaps: RefCell::default() };
    let name = format!("waiting:{waiters}:{poll_interval:?}");
    join_all(stores.iter().map(|store| async { store.inspect(&claim(&name).name).await.unwrap() })).await;
    let questions = || -> f64 {
        let reported = query(server, "SHOW GLOBAL STATUS LIKE 'Questions'").unwrap();
        reported.split_whitespace().last().unwrap().parse().unwrap()
    };
    let statements = questions();
    let begin = measurement.clock.now();
    join_all(stores.iter().map(|store| contend(store, &name, poll_interval, &measurement))).await;
    let statements = questions() - statements;
    let lasted = measurement.clock.now().since(begin);
    let mut gaps = measurement.gaps.take();
    gaps.sort();
    let at = |quantile: f64| gaps[((gaps.len() - 1) as f64 * quantile) as usize];
    println!(
        "{waiters:>4} wait, {:<14} p50 {:>7.1?}  p99 {:>7.1?}  {:>6.1} statements each, {lasted:.1?}",
        poll_interval.map_or("by turn".to_owned(), |poll_interval| format!("poll every {poll_interval:?}")),
        at(0.5),
        at(0.99),
        statements / gaps.len() as f64,
    );
}

async fn contend(store: &MySqlStore, name: &str, poll_interval: Option<Duration>, measurement: &Measurement) {
    while measurement.gaps.borrow().len() < HANDOFFS {
        let mine = claim(name);
        let mut is_woken = false;
        loop {
            let kind = if is_woken { ClaimKind::Woken } else { ClaimKind::Ordinary };
            let request = store.claim(&mine, kind);
            // Under heavy contention some claim requests fail. Retry them.
            let Ok(status) = request.await else { continue };
            if matches!(status.state, State::Granted(_)) {
                break;
            }
            match poll_interval {
                Some(poll_interval) => tokio::time::sleep(poll_interval.mul_f64(0.5 + fastrand::f64())).await,
                None => {
                    let changed = store.changed(&mine.name, &status.cursor);
                    is_woken = tokio::time::timeout(WAITER_TTL / 3, changed).await.is_ok();
                }
            }
        }
        if let Some(released) = measurement.released.take() {
            measurement.gaps.borrow_mut().push(measurement.clock.now().since(released));
        }
        tokio::time::sleep(HOLD).await;
        measurement.released.set(Some(measurement.clock.now()));
        end(store, &mine).await;
    }
}
