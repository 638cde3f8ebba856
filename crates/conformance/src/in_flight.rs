//! A store wrapper that tracks calls in flight, so that a hung case can report where it hangs.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Claim, ClaimKind, ClaimStatus, Direct, LockName, OnResult, Op, Result, Store};

/// What a case is doing.
#[derive(Debug, Clone, Default)]
pub(crate) struct InFlightCalls {
    /// Oldest first.
    open: Arc<Mutex<Vec<(u64, String)>>>,
    has_progressed: Arc<AtomicBool>,
}

impl InFlightCalls {
    pub(crate) fn note_progress(&self) {
        self.has_progressed.store(true, Ordering::Relaxed);
    }

    /// Returns whether progress has been noted since the last call.
    pub(crate) fn take_progress(&self) -> bool {
        self.has_progressed.swap(false, Ordering::Relaxed)
    }

    fn enter(&self, what: String) -> Entered {
        let mut open = self.open.lock().ignore_poison();
        let number = open.last().map_or(0, |(number, _)| number + 1);
        open.push((number, what));
        Entered { calls: self.clone(), number }
    }

    /// Describes the calls in flight.
    pub(crate) fn describe(&self) -> String {
        let open = self.open.lock().ignore_poison();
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
        let mut open = self.calls.open.lock().ignore_poison();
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

#[async_trait]
impl leasehold_core::wrapper::Wrapper for TrackedStore {
    fn inner(&self) -> &dyn Store {
        &*self.inner
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        name: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let _open = self.calls.enter(format!("{op:?}({:?})", name.map_or("", LockName::as_str)));
        request.await
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        let _open = self.calls.enter(format!("claim({:?}, {:?}, {kind:?})", claim.name, claim.queue_policy));
        self.inner.claim(claim, kind).await.map(stale_as_waiting)
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        let _open = self.calls.enter(format!("claim_fresh({} claims)", claims.len()));
        self.inner.claim_fresh(claims, &|index, result| on_result(index, result.map(stale_as_waiting))).await;
    }

    fn direct(&self) -> Option<&dyn Direct> {
        self.inner.direct()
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
