//! The namespace of a job, a withdrawn start, and the period that a failure has left undone. Dumps have this since 0.1.5.
//!
//! Since 0.1.6, they also have what each run carries forward: the count of failed firings, and the longest success.

use std::task::{Context, Waker};
use std::time::Duration;

use leasehold::backend::MarkerKind;
use leasehold_testbed::wait;
use serde_json::Value;

use super::{Store, block_on, json_lines, report};
use crate::markers;

const UNDONE: &str = "entry:undone";
const WITHDRAWN: &str = "entry:withdrawn";
const FAILING: &str = "entry:failing";
const LONG: &str = "entry:long";
/// The store has answered a request after this long.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Polls the first run of a job step by step, and drops it between its start and its work.
async fn record_withdrawal(store: &Store) {
    let reader = store.client();
    let has_fact = |fact: &str| {
        let facts = markers::list(&reader, MarkerKind::Job, WITHDRAWN);
        facts.iter().any(|marker| marker.text.contains(&format!(r#""fact":"{fact}""#)))
    };
    let client = store.async_client().await;
    let job = client.job(WITHDRAWN).period("daily");
    let mut run = Box::pin(job.run(async |_| -> Result<(), ()> { panic!("the work has begun") }));
    wait::until("the start is stored", || {
        assert!(run.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        std::thread::sleep(POLL_INTERVAL);
        has_fact("started")
    });
    drop(run);
    wait::until("the start is withdrawn", || has_fact("withdrawn"));
    client.close().await.unwrap();
}

pub(super) fn record(store: &Store) {
    report(store, "purge", &["--namespace", "billing", "--overdue", "26h"]);
    assert_eq!(store.run(&["run", UNDONE, "--once", "monthly", "-c", "exit 3"]).code, Some(3));
    block_on(record_withdrawal(store));
}

pub(super) fn check(store: &Store) {
    // The pause would not stop the job, which obeys those of its own namespace.
    let refused = store.run(&["pause", "billing:purge", "--for", "1h"]);
    assert_eq!(refused.code, Some(64), "{refused:?}");
    assert!(refused.stderr.contains("--namespace billing"), "{refused:?}");

    let job = json_lines(store, &["jobs", WITHDRAWN]).remove(0);
    assert!(job["last_start"].is_null(), "{job}");

    assert_eq!(report(store, UNDONE, &["--once", "hourly"])["outcome"], "ok");
    assert_eq!(json_lines(store, &["jobs", UNDONE])[0]["state"], "failed");
}

/// Without history, only the list knows of the run.
fn run_listed(store: &Store, name: &str, script: &str) -> Option<i32> {
    store.run(&["run", name, "--overdue", "26h", "--no-history", "-c", script]).code
}

pub(super) fn record_series(store: &Store) {
    for _ in 0..2 {
        assert_eq!(run_listed(store, FAILING, "exit 3"), Some(3));
    }
    assert_eq!(run_listed(store, LONG, "sleep 5"), Some(0));
}

pub(super) fn check_series(store: &Store) {
    assert_eq!(run_listed(store, FAILING, "exit 3"), Some(3));
    assert_eq!(json_lines(store, &["jobs", FAILING])[0]["failures_in_a_row"], 3);

    // Only the alert of a run that has hung for an hour shows the longest success.
    let client = store.client();
    let longest = || {
        let facts = markers::list(&client, MarkerKind::Job, LONG);
        let mut texts = facts.iter().map(|fact| serde_json::from_str::<Value>(&fact.text).unwrap());
        let longest = &texts.find(|text| text["fact"] == "succeeded").unwrap()["longest"];
        longest["ms"].as_u64().max(longest["earlier_ms"].as_u64()).unwrap()
    };
    let recorded = longest();
    assert_eq!(run_listed(store, LONG, "true"), Some(0));
    assert!(longest() >= recorded, "{} after {recorded}", longest());
}
