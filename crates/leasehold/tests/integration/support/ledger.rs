//! Applies the faults of a [`FaultStore`] to requests about markers and records, which otherwise bypass it.

use std::sync::Arc;

use async_trait::async_trait;
use leasehold::sim::FaultStore;
use leasehold::{
    Leasehold, Ledger, LockName, Marker, MarkerKind, MarkerOutcome, Op, Record, RecordId, Result,
};
use leasehold_core::wrapper::Wrapper;

use super::{display_inner, paused};

/// Creates a client in paused time, and a store whose faults for [`Op::Ledger`] take effect.
pub(crate) fn client_with_ledger_faults() -> (Arc<FaultStore>, Leasehold) {
    let store = paused::fault_store();
    (store.clone(), another_client(store))
}

/// Creates a further client of such a store.
pub(crate) fn another_client(store: Arc<FaultStore>) -> Leasehold {
    paused::builder().store(Arc::new(LedgerFaults(store)))
}

#[derive(Debug)]
struct LedgerFaults(Arc<FaultStore>);

impl LedgerFaults {
    fn target(&self) -> &dyn Ledger {
        self.0.store().ledger().unwrap()
    }

    async fn send<T: Send>(&self, request: impl Future<Output = Result<T>> + Send) -> Result<T> {
        Wrapper::around(&*self.0, Op::Ledger, None, request).await
    }
}

display_inner!(LedgerFaults);

#[async_trait]
impl Wrapper for LedgerFaults {
    fn inner(&self) -> &dyn leasehold::Store {
        &*self.0
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }
}

#[async_trait]
impl Ledger for LedgerFaults {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.send(self.target().mark(mark)).await
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.send(self.target().markers(kind, name)).await
    }

    async fn markers_with_key(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<Vec<Marker>> {
        self.send(self.target().markers_with_key(kind, name, key)).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.send(self.target().unmark(kind, name, key)).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.send(self.target().record(record)).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.send(self.target().records(name, after, limit)).await
    }
}
