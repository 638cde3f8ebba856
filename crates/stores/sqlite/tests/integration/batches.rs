//! Batches of fresh claims and settled releases.

use std::sync::Mutex;

use leasehold_conformance::direct::{granted, renewed, soon};
use leasehold_core::{Claim, ClaimKind, Op, QueuePolicy, Release, ReleaseMode, State, Store};

use crate::support::{claim, connection, open};

#[tokio::test]
async fn only_an_ordinary_release_leaves_a_tombstone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    // More than one transaction holds, and the first name again.
    let claims: Vec<Claim> =
        (0..=100).map(|at| claim(&format!("order:{}", at % 100), QueuePolicy::Now)).collect();
    let granted = Mutex::new(Vec::new());
    let on_claim = |at, status: leasehold_core::Result<leasehold_core::ClaimStatus>| {
        granted.lock().unwrap().extend(matches!(status.unwrap().state, State::Granted(_)).then_some(at));
    };
    store.claim_fresh(&claims, &on_claim).await;
    assert!(granted.into_inner().unwrap().into_iter().eq(0..100));

    let leases: Vec<_> = claims[1..100].iter().map(|claim| (claim.name.clone(), claim.id)).collect();
    let releases = Mutex::new(Vec::new());
    store.release_settled(&leases, &|_, release| releases.lock().unwrap().push(release.unwrap())).await;
    assert_eq!(releases.into_inner().unwrap(), [Release::Released; 99]);
    store.release(&claims[0].name, claims[0].id, ReleaseMode::Open).await.unwrap();

    assert!(store.list("", None).await.unwrap().is_empty());
    let tombstones =
        connection(&path).query_row("SELECT count(*) FROM tombstone", [], |row| row.get::<_, i64>(0));
    assert_eq!(tombstones.unwrap(), 1);
}

#[tokio::test]
async fn a_renewal_overtakes_queued_claims() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let held = claim("held", QueuePolicy::Now);
    let token = granted(&store, &held).await;
    let other = connection(&path);
    let claims: Vec<_> = (0..300).map(|at| claim(&format!("order:{at}"), QueuePolicy::Now)).collect();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let unlock = async { other.execute_batch("COMMIT").unwrap() };
    let claiming = store.claim_fresh(&claims, &|_, status| drop(status.unwrap()));
    tokio::join!(claiming, renewed(&store, &held, token), unlock).1.unwrap();
    let later = "SELECT count(*) FROM member WHERE since > (SELECT renewed FROM member WHERE name = 'held')";
    assert!(other.query_row(later, [], |row| row.get::<_, i64>(0)).unwrap() >= 300 - 64);
}

#[tokio::test]
async fn a_first_claim_that_timed_out_on_a_locked_file_is_never_granted() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let other = connection(&path);
    for is_first in [true, false] {
        let job = claim("job", QueuePolicy::Now);
        other.execute_batch("BEGIN IMMEDIATE").unwrap();
        let time_out = async {
            loop {
                if let Some(error) = store.timeout_error(Op::Claim, None) {
                    other.execute_batch("COMMIT").unwrap();
                    return error;
                }
                tokio::task::yield_now().await;
            }
        };
        let (status, error) =
            tokio::join!(store.claim(&job, ClaimKind::Ordinary), soon("the worker is blocked", time_out));
        assert!(error.to_string().contains("another process keeps writing"), "{error}");
        assert_eq!((error.outcome_unknown(), status.is_ok()), (!is_first, !is_first));
        assert_eq!(store.inspect(&job.name).await.unwrap().holders.is_empty(), is_first);
        granted(&store, &claim(&format!("other:{is_first}"), QueuePolicy::Now)).await;
    }
}
