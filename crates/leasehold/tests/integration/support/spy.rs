//! A store that records which of the fast paths a client takes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use leasehold::sim::FaultStore;
use leasehold::{LockName, Result, Store};
use leasehold_core::{
    Claim, ClaimId, ClaimKind, ClaimStatus, Direct, Grant, OnResult, QueuePolicy, Release, ReleaseMode,
    ServerTime, State,
};

use super::display_inner;

/// Records the calls for fresh claims, and offers blocking callers a direct connection.
#[derive(Debug)]
pub(crate) struct Spy {
    pub(crate) faults: FaultStore,
    calls: Mutex<Vec<(&'static str, usize)>>,
}

impl Spy {
    pub(crate) fn on(store: Arc<dyn Store>) -> Arc<Self> {
        Arc::new(Self { faults: FaultStore::around(store), calls: Mutex::default() })
    }

    /// Returns the calls since the last look, with the size of their batches.
    pub(crate) fn take_calls(&self) -> Vec<(&'static str, usize)> {
        std::mem::take(&mut self.calls.lock().unwrap())
    }

    /// Like `take_calls`, without the sizes.
    pub(crate) fn take_methods(&self) -> Vec<&'static str> {
        self.take_calls().into_iter().map(|(method, _)| method).collect()
    }

    fn log(&self, method: &'static str, size: usize) {
        self.calls.lock().unwrap().push((method, size));
    }
}

display_inner!(Spy);

#[async_trait]
impl leasehold_core::wrapper::Wrapper for Spy {
    fn inner(&self) -> &dyn Store {
        &self.faults
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        self.log("claim_fresh", claims.len());
        Store::claim_fresh(&self.faults, claims, on_result).await;
    }

    async fn persist(&self, claim: &Claim) -> Result<()> {
        self.log("persist", 1);
        Store::persist(&self.faults, claim).await
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        self.log("release_settled", leases.len());
        Store::release_settled(&self.faults, leases, on_result).await;
    }

    fn direct(&self) -> Option<&dyn Direct> {
        Some(self)
    }
}

impl Direct for Spy {
    fn claim(&self, claim: &Claim, _: Duration) -> Option<Result<(Grant, ServerTime)>> {
        self.log("direct claim", 1);
        let claim = Claim { queue_policy: QueuePolicy::Now, ..claim.clone() };
        match pollster::block_on(Store::claim(&self.faults, &claim, ClaimKind::Ordinary)) {
            Ok(ClaimStatus { state: State::Granted(grant), server_time, .. }) => {
                Some(Ok((grant, server_time?)))
            }
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    }

    fn release(&self, name: &LockName, id: ClaimId, _: Duration) -> Option<Result<Release>> {
        self.log("direct release", 1);
        Some(pollster::block_on(Store::release(&self.faults, name, id, ReleaseMode::Open)))
    }
}
