//! Batches of fresh claims and settled releases.

use std::sync::Mutex;

use leasehold_core::{Claim, QueuePolicy, Release, ReleaseMode, State, Store};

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
