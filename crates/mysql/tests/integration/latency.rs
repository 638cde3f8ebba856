//! Measures handoff latency with notifications and with polling. Run it manually on an idle machine:
//! `-- latency --ignored --nocapture`.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_conformance::by_hand::{claim, end};
use leasehold_core::{BootTime, Clock, State, Store, WAITER_TTL};
use leasehold_harness::servers::mysql::{Mysqld, ask, url};
use leasehold_harness::servers::{Server, there};
use leasehold_mysql::MySqlStore;

/// How long each waiter holds the lock.
const HOLD: Duration = Duration::from_millis(20);
const HAND_OFFS: usize = 60;

/// The state shared by all waiters for one lock.
struct Meeting {
    clock: Clock,
    released: Cell<Option<BootTime>>,
    gaps: RefCell<Vec<Duration>>,
}

#[tokio::test]
#[ignore = "a measurement: cargo test -p leasehold-mysql --test integration latency:: -- --ignored --nocapture"]
async fn told_and_polling() {
    let lines = ["max_connections = 4000", "innodb_file_per_table = OFF"];
    let Some(server) = there(lines.into_iter().fold(Mysqld::mariadb(), Mysqld::line).start()) else {
        return;
    };
    for waiters in [1, 16, 128] {
        for every in [None, Some(Duration::from_millis(25)), Some(Duration::from_millis(100))] {
            measure(&server, waiters, every).await;
        }
    }
}

async fn measure(server: &Server, waiters: usize, every: Option<Duration>) {
    let url = format!("{}?timeout=10s", url(server)).parse().unwrap();
    let stores: Vec<_> = (0..=waiters).map(|_| MySqlStore::open(&url).unwrap()).collect();
    let meeting = Meeting { clock: Clock::system(), released: Cell::default(), gaps: RefCell::default() };
    let name = format!("waiting:{waiters}:{every:?}");
    join_all(stores.iter().map(|store| async { store.inspect(&claim(&name).name).await.unwrap() })).await;
    let questions = || -> f64 {
        let told = ask(server, "SHOW GLOBAL STATUS LIKE 'Questions'").unwrap();
        told.split_whitespace().last().unwrap().parse().unwrap()
    };
    let (asked, begin) = (questions(), meeting.clock.now());
    join_all(stores.iter().map(|store| play(store, &name, every, &meeting))).await;
    let (asked, lasted) = (questions() - asked, meeting.clock.now().since(begin));
    let mut gaps = meeting.gaps.take();
    gaps.sort();
    let at = |share: f64| gaps[((gaps.len() - 1) as f64 * share) as usize];
    println!(
        "{waiters:>4} wait, {:<14} p50 {:>7.1?}  p99 {:>7.1?}  {:>6.1} statements each, {lasted:.1?}",
        every.map_or("told".to_owned(), |every| format!("ask each {every:?}")),
        at(0.5),
        at(0.99),
        asked / gaps.len() as f64,
    );
}

async fn play(store: &MySqlStore, name: &str, every: Option<Duration>, meeting: &Meeting) {
    while meeting.gaps.borrow().len() < HAND_OFFS {
        let mine = claim(name);
        loop {
            // Under heavy contention some claim requests fail. Retry them.
            let Ok(standing) = store.claim(&mine).await else { continue };
            if matches!(standing.state, State::Granted(_)) {
                break;
            }
            match every {
                Some(every) => tokio::time::sleep(every.mul_f64(0.5 + fastrand::f64())).await,
                None => {
                    let _ = tokio::time::timeout(WAITER_TTL / 3, store.changed(&mine.name, &standing.cursor))
                        .await;
                }
            }
        }
        if let Some(released) = meeting.released.take() {
            meeting.gaps.borrow_mut().push(meeting.clock.now().since(released));
        }
        tokio::time::sleep(HOLD).await;
        meeting.released.set(Some(meeting.clock.now()));
        end(store, &mine).await;
    }
}
