//! The batch methods of [`Store`], for stores that must handle each request by itself.

use futures_util::future::join_all;
use leasehold_core::{Claim, ClaimId, ClaimStatus, LockName, OnResult, Release, ReleaseMode, Store};

pub(crate) async fn claim_each(store: &impl Store, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
    let each = claims.iter().enumerate();
    join_all(each.map(|(index, claim)| async move { on_result(index, store.claim(claim).await) })).await;
}

pub(crate) async fn release_each(
    store: &impl Store,
    leases: &[(LockName, ClaimId)],
    on_result: OnResult<'_, Release>,
) {
    join_all(leases.iter().enumerate().map(|(index, (name, id))| async move {
        on_result(index, store.release(name, *id, ReleaseMode::Open).await);
    }))
    .await;
}
