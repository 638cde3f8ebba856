//! The marker of a run that works under a script's lease. Dumps have this since 0.1.4.

use std::time::Duration;

use leasehold::backend::{Marker, MarkerKind};
use leasehold_testbed::wait;

use super::{Store, json_lines, report};
use crate::fixture::{Finish as _, Process};
use crate::markers;

const SHARERS: &str = "lh:sharers:080a026ee7d87df4";
const SCRIPT: &str = r#"eval "$("$LH" acquire shared --ttl 10m --print sh)"
"$LH" run shared -c 'touch sharing; while test -e sharing; do sleep 0.1; done'"#;
/// The marker's own lifetime of a year is too long for the loader to move.
const LIFETIME: Duration = Duration::from_secs(100 * 86_400);

/// The marker's key has the token of its lease.
fn is_supported(store: &Store) -> bool {
    store.restores_leases() && store.has_counter()
}

/// Leaves the lease, and the marker as it was during the run.
pub(super) fn record(store: &Store) {
    if !is_supported(store) {
        return;
    }
    let script = Process::spawn(store.fixture.shell(SCRIPT).env("LEASEHOLD_STORE", &store.url));
    wait::until("the run starts", || store.fixture.path("sharing").exists());
    let client = store.client();
    let marker = markers::only(&client, MarkerKind::Once, SHARERS);
    std::fs::remove_file(store.fixture.path("sharing")).unwrap();
    assert_eq!(script.wait().code, Some(0));
    markers::write(&client, Marker { lasting: LIFETIME, ..marker });
}

pub(super) fn check(store: &Store) {
    if !is_supported(store) {
        return;
    }
    let token = json_lines(store, &["status", "shared"])[0]["token"].to_string();
    let released = store.leasehold(&["release", "shared"]).env("LEASE_TOKEN", token).finish();
    assert_eq!(released.code, Some(0), "{released:?}");
    // The release leaves a cooldown, because the run may still be at work.
    assert_eq!(report(store, "shared", &[])["reason"], "busy");
}
