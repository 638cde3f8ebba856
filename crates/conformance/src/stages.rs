//! Counts the requests of a job's run, for stores that pipeline the calls that start together.
#![expect(clippy::unwrap_used, reason = "only tests come here, and one that cannot go on has failed")]

use std::time::Duration;

use futures_util::future::{join, join3};
use leasehold_core::{
    Claim, ClaimKind, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind, Release, State, Store,
};

use crate::direct::{claim, end, granted};

/// Returns a marker of the lock `job` that lasts an hour.
#[must_use]
pub fn marker(kind: MarkerKind, key: &str) -> Marker {
    Marker {
        kind,
        name: claim("job").name,
        key: key.into(),
        by: "me".into(),
        text: key.into(),
        lasting: Duration::from_secs(3600),
        age: Duration::ZERO,
    }
}

/// Makes the calls of a job's first run, in the six stages that a run has. Returns how much `requests` has grown in each.
///
/// # Panics
///
/// Panics on an unexpected response.
pub async fn count_stage_requests(store: &dyn Store, requests: impl Fn() -> u64) -> Vec<u64> {
    let ledger = store.ledger().unwrap();
    let held = Claim { anchored: true, ..claim("job") };
    let keys = async |kind| -> Vec<_> {
        ledger.markers(kind, &held.name).await.unwrap().into_iter().map(|marker| marker.key).collect()
    };
    let mark = async |kind, key| ledger.mark(&marker(kind, key)).await.unwrap();
    let unmark = async |key| ledger.unmark(MarkerKind::Job, &held.name, key).await.unwrap();
    let mut totals = vec![requests()];

    assert_eq!(join(keys(MarkerKind::Pause), keys(MarkerKind::Once)).await, (vec![], vec![]));
    totals.push(requests());
    granted(store, &held).await;
    totals.push(requests());
    join3(keys(MarkerKind::Pause), keys(MarkerKind::Once), keys(MarkerKind::Job)).await;
    totals.push(requests());
    let once = mark(MarkerKind::Once, "today");
    let started = mark(MarkerKind::Job, "started");
    let outcomes = join3(once, started, unmark("absent")).await;
    assert_eq!(outcomes, (MarkerOutcome::Made, MarkerOutcome::Made, false));
    totals.push(requests());
    let history = ledger.records(Some(&held.name), RecordId(0), 1);
    let (released, history, entry) = join3(end(store, &held), history, keys(MarkerKind::Job)).await;
    assert_eq!((released, history.unwrap(), entry), (Release::Released, vec![], vec!["started".to_owned()]));
    totals.push(requests());
    let Marker { name, by, text, age, .. } = marker(MarkerKind::Job, "{}");
    let record = Record { kind: RecordKind::Run, name, by, text, age };
    let (id, ended, existed) =
        join3(ledger.record(&record), mark(MarkerKind::Job, "ended"), unmark("started")).await;
    assert_eq!((ended, existed), (MarkerOutcome::Made, true));
    totals.push(requests());

    assert_eq!(ledger.records(None, RecordId(0), 9).await.unwrap().pop().unwrap().0, id.unwrap());
    assert_eq!(keys(MarkerKind::Job).await, ["ended"]);
    let twice = join(mark(MarkerKind::Once, "tomorrow"), mark(MarkerKind::Once, "tomorrow")).await;
    assert!(matches!(twice, (MarkerOutcome::Made, MarkerOutcome::Already(_))), "{twice:?}");
    assert_eq!(
        store.claim(&held, ClaimKind::Ordinary).await.unwrap().state,
        State::Spent,
        "the release leaves a tombstone"
    );
    totals.windows(2).map(|pair| pair[1] - pair[0]).collect()
}
