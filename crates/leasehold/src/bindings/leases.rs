//! Operations on the leases that one acquire returned: one, or several for a multi-lock. No slice here may be empty.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join_all, select_all, try_join_all};
use leasehold_core::{Error, Lost, LostReason, Result};

use crate::lease::{Lease, check_all, confirm_all};
use crate::primitives::run::{LeaseGroup, release_after_run};

/// Returns second handles to the leases, which do not release them when they are dropped.
pub fn views(leases: &[Lease]) -> Vec<Lease> {
    leases.iter().map(view_with_origin).collect()
}

/// Returns a second handle to a lease, which does not release it when it is dropped.
pub fn view(lease: &Lease) -> Lease {
    lease.view()
}

/// Like [`view`], but the handle still shows whether the lease is that of an enclosing `leasehold run`.
pub(super) fn view_with_origin(lease: &Lease) -> Lease {
    let mut view = lease.view();
    view.keeps_on_drop = lease.keeps_on_drop;
    view
}

/// Fails if any lease is lost.
pub fn check(leases: &[Lease]) -> Result<(), Lost> {
    check_all(leases)
}

/// Returns whether a release would free a lock that is still held.
pub fn would_free(leases: &[Lease]) -> bool {
    check(leases).is_ok() && !leases.iter().all(Lease::is_reentered)
}

/// Returns the shortest remaining validity.
pub fn remaining(leases: &[Lease]) -> Duration {
    leases.iter().map(Lease::remaining).min().unwrap_or_default()
}

/// Sets or removes the deadline of each lease, except one that belongs to an enclosing `leasehold run`.
pub fn set_deadline(leases: &[Lease], after: Option<Duration>) -> Result<()> {
    leases.iter().filter(|lease| !lease.keeps_on_drop).try_for_each(|lease| lease.set_deadline(after))
}

/// Renews each lease that has less than `validity` left.
pub async fn ensure(leases: &[Lease], validity: Duration) -> Result<()> {
    try_join_all(leases.iter().map(|lease| lease.ensure(validity))).await.map(drop)
}

/// Asks the store whether it still has the leases, just before a commit. An outage is no error while they are valid.
pub async fn confirm(leases: &[Lease]) -> Result<()> {
    Ok(confirm_all(leases).await?)
}

/// Renews every lease now, which shows whether the store still has it.
pub async fn renew(leases: &[Lease]) -> Result<()> {
    check(leases)?;
    try_join_all(leases.iter().map(Lease::renew_now)).await?;
    check(leases)?;
    Ok(())
}

/// Waits until any lease is lost or released.
pub async fn lost(leases: &[Lease]) -> Lost {
    select_all(leases.iter().map(|lease| lease.lost().boxed())).await.0
}

/// Releases all leases, even if one fails.
pub async fn release(leases: Vec<Lease>, cooldown: Duration) -> Result<()> {
    let releases = leases.into_iter().map(|lease| lease.release_with_cooldown(cooldown, ""));
    let errors = join_all(releases).await.into_iter().filter_map(Result::err);
    // A loss matters more to the caller than a failed release.
    errors.min_by_key(|error| !matches!(error, Error::Lost(_))).map_or(Ok(()), Err)
}

/// Releases the leases of work that has succeeded. It fails only if one was lost during that work, and logs other failures.
pub async fn release_after_work(leases: Vec<Lease>) -> Result<()> {
    let held = check(&leases);
    if held.is_ok() {
        return Ok(release_after_run(Group(leases)).await?);
    }
    drop(release(leases, Duration::ZERO).await);
    Ok(held?)
}

struct Group(Vec<Lease>);

impl LeaseGroup for Group {
    fn leases(&self) -> Vec<&Lease> {
        self.0.iter().collect()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        release(self.0, Duration::ZERO)
    }
}

/// Returns the name by which other languages know a reason.
pub fn reason_name(reason: LostReason) -> &'static str {
    match reason {
        LostReason::Broken => "broken",
        LostReason::Superseded => "superseded",
        LostReason::StoreForgot => "store_forgot",
        LostReason::HeldTooLong => "held_too_long",
        LostReason::Released => "released",
        LostReason::Forked => "forked",
        _ => "expired",
    }
}
