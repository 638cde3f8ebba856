//! A store wrapper that tracks calls in flight, so that a hung case can report where it hangs.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, Capabilities, Claim, ClaimId, ClaimStatus, Cursor, Direct, Doctor, Error, Ledger,
    LivenessHandle, LockName, OnResult, Op, Owner, Release, ReleaseMode, Renew, Renewal, Result, Snapshot,
    Store, SuspectedLoss,
};

/// The calls in flight, oldest first.
#[derive(Debug, Clone, Default)]
pub(crate) struct InFlightCalls(Arc<Mutex<Vec<(u64, String)>>>);

impl InFlightCalls {
    fn enter(&self, what: String) -> Entered {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let number = open.last().map_or(0, |(number, _)| number + 1);
        open.push((number, what));
        Entered { calls: self.clone(), number }
    }

    /// Describes the calls in flight.
    pub(crate) fn describe(&self) -> String {
        let open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let calls: Vec<&str> = open.iter().map(|(_, what)| what.as_str()).collect();
        if calls.is_empty() {
            "outside any store call".to_owned()
        } else {
            format!("in {}", calls.join(" and "))
        }
    }
}

struct Entered {
    calls: InFlightCalls,
    number: u64,
}

impl Drop for Entered {
    fn drop(&mut self) {
        let mut open = self.calls.0.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(number, _)| *number != self.number);
    }
}

/// A store whose calls are tracked.
#[derive(Debug)]
pub(crate) struct TrackedStore {
    pub(crate) inner: Arc<dyn Store>,
    pub(crate) calls: InFlightCalls,
}

/// For every clause but the tenth, a holder that seems to be dead is a holder.
fn stale_as_waiting(status: ClaimStatus) -> ClaimStatus {
    let leasehold_core::State::Stale { left } = status.state else { return status };
    ClaimStatus {
        state: leasehold_core::State::Waiting { ahead: Some(1), retry_after: Some(left) },
        ..status
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Store for TrackedStore {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn limiting_option(&self) -> Option<&str> {
        self.inner.limiting_option()
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        let _open = self.calls.enter(format!("claim({:?}, {:?})", claim.name, claim.turn));
        self.inner.claim(claim).await.map(stale_as_waiting)
    }

    async fn claim_with_allowance(&self, claim: &Claim, allowance: Duration) -> Result<ClaimStatus> {
        let _open = self.calls.enter(format!("claim_with_allowance({:?})", claim.name));
        self.inner.claim_with_allowance(claim, allowance).await.map(stale_as_waiting)
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        let _open = self.calls.enter(format!("claim_fresh({} claims)", claims.len()));
        self.inner.claim_fresh(claims, &|index, result| on_result(index, result.map(stale_as_waiting))).await;
    }

    async fn persist(&self, claim: &Claim) -> Result<()> {
        let _open = self.calls.enter(format!("persist({:?})", claim.name));
        self.inner.persist(claim).await
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        let _open = self.calls.enter(format!("claim_all({} claims)", claims.len()));
        self.inner.claim_all(claims).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let _open = self.calls.enter(format!("changed({name:?})"));
        self.inner.changed(name, since).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let _open = self.calls.enter(format!("renew({} claims)", batch.len()));
        self.inner.renew(batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        let _open = self.calls.enter(format!("release({name:?}, {mode:?})"));
        self.inner.release(name, id, mode).await
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        let _open = self.calls.enter(format!("release_settled({} leases)", leases.len()));
        self.inner.release_settled(leases, on_result).await;
    }

    fn direct(&self) -> Option<&dyn Direct> {
        self.inner.direct()
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let _open = self.calls.enter(format!("end_cooldown({name:?})"));
        self.inner.end_cooldown(name, by).await
    }

    fn extra_time(&self) -> Duration {
        self.inner.extra_time()
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        self.inner.timeout_error(op, name)
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let _open = self.calls.enter(format!("inspect({name:?})"));
        self.inner.inspect(name).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let _open = self.calls.enter(format!("list({prefix:?}, {after:?})"));
        self.inner.list(prefix, after).await
    }

    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        let _open = self.calls.enter(format!("scan({prefix:?}, {from:?})"));
        self.inner.scan(prefix, from).await
    }

    async fn anchor(&self) -> Result<Option<LivenessHandle>> {
        self.inner.anchor().await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.inner.ledger()
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.inner.suspected_loss().await
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        self.doubt().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        self.inner.doctor()
    }

    async fn close(&self) -> Result<()> {
        let _open = self.calls.enter("close()".to_owned());
        self.inner.close().await
    }
}

impl fmt::Display for TrackedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
