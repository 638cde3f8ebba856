//! The epoch by which servers notice a loss of data, and the marker of a reported loss. Dumps have this since 0.1.3.

use leasehold::backend::MarkerKind;
use leasehold_testbed::wait;

use super::{Store, Target, jobs};
use crate::fixture::Kind;
use crate::markers::{self, EPOCH};
use crate::webhook::Webhook;

const LOST: &str = "lh:notify:lost";

/// Leaves an epoch, and the marker of the notification that its loss causes.
pub(super) fn record(store: &Store) {
    let client = store.client();
    let webhook = Webhook::start();
    let service = jobs::serve(store, &webhook);
    wait::until("the server writes an epoch", || !markers::list(&client, MarkerKind::Job, EPOCH).is_empty());
    let epoch = markers::only(&client, MarkerKind::Job, EPOCH);
    markers::remove_epoch(&client, "");
    webhook.next_with("/event", "data_lost");
    service.stop();
    markers::remove_epoch(&client, "");
    markers::write(&client, epoch);
}

/// A server must have read the list of jobs, and must post to the webhook.
pub(super) fn check(store: &Store, webhook: &Webhook) {
    let client = store.client();
    let epoch = markers::only(&client, MarkerKind::Job, EPOCH);
    let reported = markers::only(&client, MarkerKind::Job, LOST);
    // The rest is the same on every store, and a slow one is read only every 30 s.
    if store.target != Target::Plain(Kind::Sqlite) {
        return;
    }
    // Servers of both versions must give a loss the same id and marker, so that only one of them reports it.
    let id = reported.key.clone();
    markers::remove(&client, reported);
    markers::remove(&client, epoch);
    assert_eq!(webhook.next_with("/event", "data_lost")["id"], id);
    assert_eq!(markers::only(&client, MarkerKind::Job, LOST).key, id);
}
