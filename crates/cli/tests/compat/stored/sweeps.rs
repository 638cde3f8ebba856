//! The turns that clients take at sweeping. Dumps have this since 0.1.6.

use std::time::Duration;

use leasehold::backend::MarkerKind;
use leasehold::blocking::Leasehold;
use leasehold_testbed::wait;

use super::{Store, TIMEOUT, Target};
use crate::fixture::Kind;
use crate::markers;

/// Only stores whose data does not expire by itself have this.
const EXPIRED_TURN: &str = "lh:sweep:turn";
const HISTORY_TURN: &str = "swept:lh:prune:4c585c108e635295";
const HISTORY_KEEP: Duration = Duration::from_secs(7 * 86_400);

fn numbers(client: &Leasehold, name: &str) -> Vec<u64> {
    markers::list(client, MarkerKind::Job, name).iter().map(|turn| turn.key.parse().unwrap()).collect()
}

/// Writes until a sweep is due, and its turn at the history has this number.
fn sweep(store: &Store, number: u64) {
    let builder = Leasehold::builder().timeout(TIMEOUT).namespace("swept").history_keep(HISTORY_KEEP);
    let client = builder.connect(&store.url).unwrap();
    wait::until("the client takes its turn", || {
        for _ in 0..16 {
            client.lock("written").acquire().unwrap().release().unwrap();
        }
        numbers(&client, HISTORY_TURN).contains(&number)
    });
    if store.target == Target::Plain(Kind::Sqlite) {
        wait::until("the other pass has a turn", || !numbers(&client, EXPIRED_TURN).is_empty());
    }
    client.close().unwrap();
}

/// Only SQLite's check takes the next turn, for which the recorded one must be old. On etcd, an old one would have expired.
pub(super) fn record_earlier(store: &Store) {
    if store.target == Target::Plain(Kind::Sqlite) {
        sweep(store, 0);
    }
}

pub(super) fn record(store: &Store) {
    if store.target != Target::Plain(Kind::Sqlite) {
        sweep(store, 0);
    }
}

pub(super) fn check(store: &Store) {
    let client = store.client();
    assert_eq!(numbers(&client, HISTORY_TURN), [0]);
    // The rest is the same on every store, and takes hundreds of writes.
    if store.target == Target::Plain(Kind::Sqlite) {
        assert!(numbers(&client, EXPIRED_TURN).contains(&0));
        sweep(store, 1);
    }
}
