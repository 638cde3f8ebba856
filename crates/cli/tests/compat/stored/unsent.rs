//! Notifications that their receiver has not accepted. Dumps have this since 0.1.6.
//!
//! It has a namespace, so that the server of [`super::jobs`] does not send them.

use leasehold::backend::MarkerKind;
use leasehold_testbed::wait;

use super::Store;
use crate::markers;
use crate::webhook::Webhook;

const NAMESPACE: [&str; 2] = ["--namespace", "outbox"];
const SINCE: &str = "outbox:lh:notify:since";
const UNSENT: &str = "outbox:lh:notify:unsent";

/// Leaves the notifications of a failure and of its end. The list of jobs shows only the success.
pub(super) fn record(store: &Store) {
    let client = store.client();
    let count = |name| markers::list(&client, MarkerKind::Job, name).len();
    let run =
        |script| store.run(&[&["run", "flaky", "--overdue", "26h", "-c", script], &NAMESPACE[..]].concat());
    let service = store.serve(&[&["--notify-command", "exit 1"], &NAMESPACE[..]].concat());
    wait::until("notifications are on", || count(SINCE) == 1);
    assert_eq!(run("exit 3").code, Some(3));
    wait::until("the failure waits", || count(UNSENT) == 1);
    assert_eq!(run("true").code, Some(0));
    wait::until("the recovery waits", || count(UNSENT) == 2);
    service.stop();
}

pub(super) fn check(store: &Store) {
    let webhook = Webhook::start();
    let service = store.serve(&[&["--notify-url", &webhook.url()], &NAMESPACE[..]].concat());
    for event in ["failed", "recovered"] {
        assert_eq!(webhook.next_of("flaky")["event"], event);
    }
    let client = store.client();
    wait::until("nothing waits", || markers::list(&client, MarkerKind::Job, UNSENT).is_empty());
    service.stop();
}
