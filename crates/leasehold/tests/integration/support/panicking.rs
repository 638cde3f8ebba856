//! A store whose calls panic.

use std::sync::Mutex;

use async_trait::async_trait;
use leasehold::{LockName, MemoryStore, Op, Result, Store};

use super::display_inner;

/// Panics without running the panic hook, which may spend seconds on a backtrace.
pub(crate) fn fail() -> ! {
    std::panic::resume_unwind(Box::new("injected panic"))
}

#[derive(Debug)]
pub(crate) struct PanickingStore {
    store: MemoryStore,
    armed: Mutex<Vec<Op>>,
}

impl PanickingStore {
    pub(crate) fn new(store: MemoryStore) -> Self {
        Self { store, armed: Mutex::default() }
    }

    /// Makes the next request of this type panic.
    pub(crate) fn arm(&self, op: Op) {
        self.armed.lock().unwrap().push(op);
    }
}

display_inner!(PanickingStore);

#[async_trait]
impl leasehold_core::wrapper::Wrapper for PanickingStore {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let is_armed = self.armed.lock().unwrap().extract_if(.., |armed| *armed == op).count() > 0;
        if is_armed {
            fail();
        }
        request.await
    }
}
