//! A key that the library's `once` has marked, and a period that its `once_per` has. Only releases have these methods.
//!
//! Dumps have the key since 0.1.1, and the period since 0.1.6.

use leasehold::{Code, JobOutcome, Skip};

use super::Store;
use crate::version::released_program;

const KEY: &str = "remembered";
const JOB: &str = "periodic";

pub(super) fn record_key(store: &Store) {
    store.output(&released_program("once"), &["once", KEY, "first"]);
}

/// The key is done, although the text that `once` has remembered is no result. A job still gets that text.
pub(super) fn check_key(store: &Store) {
    let client = store.client();
    let repeated = client.idempotent(KEY).run(|_| Ok::<_, ()>("second".to_owned()));
    assert_eq!(repeated.unwrap_err().code(), Code::NO_RESULT);
    match client.job(KEY).key("done").run(|run| run.remember_text("second")).unwrap() {
        JobOutcome::Skipped(Skip::Done { remembered, .. }) => assert_eq!(remembered.unwrap().text(), "first"),
        other => panic!("{other:?}"),
    }
}

pub(super) fn record_period(store: &Store) {
    store.output(&released_program("once"), &["once-per", "daily", JOB, "first"]);
}

pub(super) fn check_period(store: &Store) {
    let outcome = store.client().job(JOB).period("daily").run(|_| Ok::<_, ()>(())).unwrap();
    assert!(matches!(outcome, JobOutcome::Skipped(Skip::Done { .. })), "{outcome:?}");
}
