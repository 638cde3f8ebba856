//! The batch methods of [`Store`], for stores that handle each request by itself.

use futures_util::future::join_all;

use crate::{Claim, ClaimId, ClaimKind, ClaimStatus, LockName, OnResult, Release, ReleaseMode, Store};

/// Implements [`Store::claim_fresh`] with concurrent calls of [`Store::claim`].
pub async fn claim_each(
    store: &(impl Store + ?Sized),
    claims: &[Claim],
    on_result: OnResult<'_, ClaimStatus>,
) {
    let each = claims.iter().enumerate();
    join_all(each.map(|(index, claim)| async move {
        on_result(index, store.claim(claim, ClaimKind::Ordinary).await)
    }))
    .await;
}

/// Implements [`Store::release_settled`] with concurrent calls of [`Store::release`].
pub async fn release_each(
    store: &(impl Store + ?Sized),
    leases: &[(LockName, ClaimId)],
    on_result: OnResult<'_, Release>,
) {
    join_all(leases.iter().enumerate().map(|(index, (name, id))| async move {
        on_result(index, store.release(name, *id, ReleaseMode::Open).await);
    }))
    .await;
}
