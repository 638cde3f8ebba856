//! The namespace of a job, a withdrawn start, and the period that a failure has left undone. Dumps have this since 0.1.5.

use std::task::{Context, Waker};
use std::time::Duration;

use leasehold::backend::MarkerKind;
use leasehold_testbed::wait;

use super::{Store, block_on, json_lines, report};
use crate::markers;

const UNDONE: &str = "entry:undone";
const WITHDRAWN: &str = "entry:withdrawn";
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
