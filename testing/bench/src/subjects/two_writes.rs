//! The two writes that any lock needs in Kubernetes or MongoDB: a create and a delete, without tokens or expiry.

use leasehold_core::{LockName, Scheme, Store, StoreUrl};
use leasehold_harness::BoxError;

use crate::round::LockClient;

pub(super) struct TwoWrites(Box<dyn Store>);

impl TwoWrites {
    pub(super) fn open(url: &str) -> Result<Self, BoxError> {
        let url: StoreUrl = url.parse()?;
        Ok(Self(match url.scheme {
            Scheme::Kubernetes => Box::new(leasehold_kubernetes::open(&url)?),
            _ => Box::new(leasehold_mongodb::open(&url)?),
        }))
    }
}

impl LockClient for TwoWrites {
    type Lock = String;
    type Held = ();

    /// Leasehold leaves a document under each name that it has used, and a round may reuse those names.
    fn lock(&self, name: &str) -> String {
        format!("bare-{name}")
    }

    /// Makes both writes. Nothing is done while a lock is held, so that costs the same.
    async fn acquire(&self, lock: &String) -> Result<(), BoxError> {
        self.0.doctor().ok_or("the store has no baseline")?.baseline(&LockName::parse(lock)?).await?;
        Ok(())
    }

    async fn release(&self, _lock: &String, (): ()) -> Result<(), BoxError> {
        Ok(())
    }
}
