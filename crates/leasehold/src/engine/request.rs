//! Sends single requests to the store, with a timeout, and reports them to the observers.

use std::time::Duration;

use leasehold_core::{BootTime, Claim, Error, LockName, Op, Result, StoreError, StoreErrorKind};

use crate::engine::Engine;
use crate::telemetry::event::Event;

impl Engine {
    /// Awaits a store request for at most `deadline`, plus the store's extra time on a slow link. A request
    /// that times out has an unknown outcome.
    pub(crate) async fn call<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        deadline: Duration,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.clock.now();
        let response = self.timed(op, name, deadline, request).await;
        if response.is_ok() {
            self.latency.record(sent, self.clock.now());
        }
        self.report_request(op, name, sent, response.as_ref().err());
        response
    }

    /// Like [`call`](Self::call), but neither measures nor reports the request.
    pub(super) async fn timed<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        deadline: Duration,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut request = std::pin::pin!(self.guarded(op, name, request));
        let mut response = self.clock.within(deadline, request.as_mut()).await;
        if response.is_none() && !self.store.extra_time().is_zero() {
            response = self.clock.within(self.store.extra_time(), request).await;
        }
        response.unwrap_or_else(|| Err(self.no_response(op, name, deadline)))
    }

    /// Makes one attempt to persist a fresh claim. It is not measured, because many stores have nothing to do.
    pub(super) async fn persist(&self, claim: &Claim) -> Result<()> {
        self.timed(Op::Claim, Some(&claim.name), self.latency.first_attempt(), self.store.persist(claim))
            .await
    }

    pub(crate) fn no_response(&self, op: Op, name: Option<&LockName>, deadline: Duration) -> Error {
        if let Some(error) = self.store.timeout_error(op, name) {
            return error;
        }
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.store_name)
            .saying(format!("no response in {deadline:.1?}"))
            .unknown();
        name.map_or(error.clone(), |name| error.about(name)).into()
    }

    pub(crate) fn report_request(
        &self,
        op: Op,
        name: Option<&LockName>,
        sent: BootTime,
        error: Option<&Error>,
    ) {
        if self.settings.is_observed() {
            let took = self.clock.now().since(sent);
            self.emit(&Event::Asked { op, name: name.cloned(), took, error: error.cloned() });
        }
    }
}
