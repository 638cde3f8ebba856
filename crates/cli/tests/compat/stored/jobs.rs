//! The list of jobs, and what a webhook has been told of them. Dumps have this since 0.1.2.

use serde_json::{Value, json};

use super::{Release, Store, json_lines, report, skips};
use crate::service::Service;
use crate::webhook::Webhook;

/// Without history, only the list knows of a run.
const LISTED: [&str; 3] = ["--overdue", "26h", "--no-history"];

pub(super) fn serve(store: &Store, webhook: &Webhook) -> Service {
    store.serve(&["--notify-url", &webhook.url()])
}

pub(super) fn record(store: &Store) {
    report(store, "job:ok", &[&LISTED[..], &["--once", "daily", "--tz", "Asia/Tokyo"]].concat());
    // Its history would bring it back, if the list did not have its retirement.
    report(store, "job:retired", &["--overdue", "26h"]);
    assert_eq!(store.run(&["jobs", "retire", "job:retired"]).code, Some(0));
    for name in ["job:failed", "job:last"] {
        assert_eq!(store.run(&[&["run", name], &LISTED[..], &["-c", "exit 3"]].concat()).code, Some(3));
    }

    let webhook = Webhook::start();
    let service = serve(store, &webhook);
    assert_eq!(webhook.next_of(skips::MISSED)["event"], "missed");
    // The server stores one notification before it sends the next.
    for name in ["job:failed", "job:last"] {
        assert_eq!(webhook.next_of(name)["event"], "failed");
    }
    service.stop();
}

/// Returns a server that has read the list, and posts to the webhook.
pub(super) fn check(store: &Store, release: Release, webhook: &Webhook) -> Service {
    let jobs = json_lines(store, &["jobs", "job:*"]);
    let summary = |job: &Value| {
        let keys = ["name", "state", "period", "tz", "overdue_limit_ms"];
        let days: Vec<_> = job["days"].as_array().unwrap().iter().filter(|day| **day != "none").collect();
        json!([keys.map(|key| &job[key]), days, job["last_failure"]["reason"]])
    };
    let limit = 26 * 3_600_000;
    let expected = [
        json!([["job:failed", "failed", null, null, limit], ["failed"], "exit 3"]),
        json!([["job:last", "failed", null, null, limit], ["failed"], "exit 3"]),
        json!([["job:ok", "ok", "daily", "Asia/Tokyo", limit], ["ok"], null]),
    ];
    assert_eq!(jobs.iter().map(summary).collect::<Vec<_>>(), expected);

    // Only a job whose problem was reported can recover.
    assert_eq!(report(store, "job:failed", &LISTED)["outcome"], "ok");
    let service = serve(store, webhook);
    if release >= Release::V0_1_4 {
        assert_eq!(webhook.next_of(skips::MISSED)["event"], "recovered");
    }
    assert_eq!(webhook.next_of("job:failed")["event"], "recovered");
    service
}
