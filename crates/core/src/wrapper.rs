//! A store that forwards to another, with a hook around each request.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt as _;

use crate::{
    BatchResult, Capabilities, Claim, ClaimId, ClaimKind, ClaimStatus, Combined, Cursor, Direct, Doctor,
    Error, Ledger, LivenessHandle, LockName, OnResult, Op, Owner, Release, ReleaseMode, Renew, Renewal,
    Result, Snapshot, Store, SuspectedLoss,
};

/// Makes a type a [`Store`] that forwards every method to another store, including methods that later versions add.
///
/// Implement [`Wrapper::around`] to log, delay or fail requests, or replace single methods. The methods have the names of
/// `Store`'s, so import only one of the two traits where you call them.
#[async_trait]
pub trait Wrapper: fmt::Debug + fmt::Display + Send + Sync + 'static {
    /// Returns the wrapped store.
    fn inner(&self) -> &dyn Store;

    /// Runs a request about locks. `name` is `None` for batches and listings. The request is sent when it is awaited.
    /// An error that you return after that must have an unknown outcome.
    async fn around<T: Send>(
        &self,
        op: Op,
        name: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let _ = (op, name);
        request.await
    }

    /// [`Store::capabilities`].
    fn capabilities(&self) -> Capabilities {
        self.inner().capabilities()
    }

    /// [`Store::limiting_option`].
    fn limiting_option(&self) -> Option<&str> {
        self.inner().limiting_option()
    }

    /// [`Store::failover_ttl`].
    fn failover_ttl(&self) -> Option<Duration> {
        self.inner().failover_ttl()
    }

    /// [`Store::claim`].
    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        self.around(Op::Claim, Some(&claim.name), self.inner().claim(claim, kind)).await
    }

    /// [`Store::claim_fresh`].
    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        let batch = Batch::new(claims.len(), on_result);
        let report = |index, result| batch.report(index, result);
        batch.finish(self.around(Op::Claim, None, self.inner().claim_fresh(claims, &report).map(Ok)).await);
    }

    /// [`Store::persist`].
    async fn persist(&self, claim: &Claim) -> Result<()> {
        self.around(Op::Claim, Some(&claim.name), self.inner().persist(claim)).await
    }

    /// [`Store::claim_all`].
    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        self.around(Op::Claim, None, self.inner().claim_all(claims)).await
    }

    /// [`Store::changed`].
    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.around(Op::Wait, Some(name), self.inner().changed(name, since)).await
    }

    /// [`Store::renew`].
    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let results = self.around(Op::Renew, None, self.inner().renew(batch).map(Ok)).await;
        results.unwrap_or_else(|error| vec![Err(error); batch.len()])
    }

    /// [`Store::release`].
    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        self.around(Op::Release, Some(name), self.inner().release(name, id, mode)).await
    }

    /// [`Store::release_settled`].
    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        let batch = Batch::new(leases.len(), on_result);
        let report = |index, result| batch.report(index, result);
        batch.finish(
            self.around(Op::Release, None, self.inner().release_settled(leases, &report).map(Ok)).await,
        );
    }

    /// [`Store::direct`]. It is `None`, because direct requests would bypass [`Wrapper::around`].
    fn direct(&self) -> Option<&dyn Direct> {
        None
    }

    /// [`Store::end_cooldown`].
    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        self.around(Op::Release, Some(name), self.inner().end_cooldown(name, by)).await
    }

    /// [`Store::inspect`].
    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.around(Op::Inspect, Some(name), self.inner().inspect(name)).await
    }

    /// [`Store::list`].
    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.around(Op::List, None, self.inner().list(prefix, after)).await
    }

    /// [`Store::scan`].
    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        self.around(Op::List, None, self.inner().scan(prefix, from)).await
    }

    /// [`Store::liveness_handle`].
    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        self.inner().liveness_handle().await
    }

    /// [`Store::extra_time`].
    fn extra_time(&self) -> Duration {
        self.inner().extra_time()
    }

    /// [`Store::timeout_error`].
    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        self.inner().timeout_error(op, name)
    }

    /// [`Store::ledger`]. Its requests bypass [`Wrapper::around`].
    fn ledger(&self) -> Option<&dyn Ledger> {
        self.inner().ledger()
    }

    /// [`Store::suspected_loss`].
    async fn suspected_loss(&self) -> SuspectedLoss {
        self.inner().suspected_loss().await
    }

    /// [`Store::doctor`].
    fn doctor(&self) -> Option<&dyn Doctor> {
        self.inner().doctor()
    }

    /// [`Store::close`].
    async fn close(&self) -> Result<()> {
        self.inner().close().await
    }
}

#[deny(clippy::missing_trait_methods)]
#[diagnostic::do_not_recommend]
#[async_trait]
impl<W: Wrapper> Store for W {
    fn capabilities(&self) -> Capabilities {
        Wrapper::capabilities(self)
    }

    fn limiting_option(&self) -> Option<&str> {
        Wrapper::limiting_option(self)
    }

    fn failover_ttl(&self) -> Option<Duration> {
        Wrapper::failover_ttl(self)
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        Wrapper::claim(self, claim, kind).await
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        Wrapper::claim_fresh(self, claims, on_result).await;
    }

    async fn persist(&self, claim: &Claim) -> Result<()> {
        Wrapper::persist(self, claim).await
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        Wrapper::claim_all(self, claims).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        Wrapper::changed(self, name, since).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        Wrapper::renew(self, batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        Wrapper::release(self, name, id, mode).await
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        Wrapper::release_settled(self, leases, on_result).await;
    }

    fn direct(&self) -> Option<&dyn Direct> {
        Wrapper::direct(self)
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        Wrapper::end_cooldown(self, name, by).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        Wrapper::inspect(self, name).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        Wrapper::list(self, prefix, after).await
    }

    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        Wrapper::scan(self, prefix, from).await
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Wrapper::liveness_handle(self).await
    }

    fn extra_time(&self) -> Duration {
        Wrapper::extra_time(self)
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        Wrapper::timeout_error(self, op, name)
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Wrapper::ledger(self)
    }

    /// Combined requests would bypass the wrapper's own methods.
    fn combined(&self) -> Option<&dyn Combined> {
        None
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        Wrapper::suspected_loss(self).await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Wrapper::doctor(self)
    }

    async fn close(&self) -> Result<()> {
        Wrapper::close(self).await
    }
}

/// Gives each request of a batch a result, even if the hook fails the batch.
struct Batch<'a, T> {
    is_reported: Vec<AtomicBool>,
    on_result: OnResult<'a, T>,
}

impl<'a, T> Batch<'a, T> {
    fn new(size: usize, on_result: OnResult<'a, T>) -> Self {
        Self { is_reported: (0..size).map(|_| AtomicBool::new(false)).collect(), on_result }
    }

    fn report(&self, index: usize, result: Result<T>) {
        self.is_reported.get(index).inspect(|flag| flag.store(true, Ordering::Relaxed));
        (self.on_result)(index, result);
    }

    fn finish(&self, result: Result<()>) {
        let Err(error) = result else { return };
        let missing = self.is_reported.iter().enumerate().filter(|(_, flag)| !flag.load(Ordering::Relaxed));
        missing.for_each(|(index, _)| (self.on_result)(index, Err(error.clone())));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::{MemoryStore, StoreError, StoreErrorKind};

    #[derive(Debug)]
    struct Refusing(MemoryStore);

    impl fmt::Display for Refusing {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("refusing")
        }
    }

    #[async_trait]
    impl Wrapper for Refusing {
        fn inner(&self) -> &dyn Store {
            &self.0
        }

        async fn around<T: Send>(
            &self,
            op: Op,
            _: Option<&LockName>,
            _: impl Future<Output = Result<T>> + Send,
        ) -> Result<T> {
            Err(StoreError::new(StoreErrorKind::Unavailable, op, self).into())
        }
    }

    #[test]
    fn a_refused_batch_fails_each_request() {
        let store: &dyn Store = &Refusing(MemoryStore::new());
        let lease = (LockName::parse("a").unwrap(), ClaimId::from_bytes([1; 16]));
        let results = Mutex::new(Vec::new());
        let report = |index, result: Result<Release>| results.lock().unwrap().push((index, result.is_err()));
        store.release_settled(&[lease.clone(), lease], &report).now_or_never().unwrap();
        assert_eq!(results.into_inner().unwrap(), [(0, true), (1, true)]);
    }
}
