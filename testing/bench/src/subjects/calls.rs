//! Idempotent calls, each of which takes the place of a lock in a round.

use std::convert::Infallible;

use leasehold::{Idempotent, Lease, Leasehold};
use leasehold_harness::BoxError;

use crate::round::LockClient;

pub(super) struct Calls(pub(super) Leasehold);

impl LockClient for Calls {
    type Lock = Idempotent;
    type Held = ();

    fn lock(&self, name: &str) -> Idempotent {
        self.0.idempotent(name)
    }

    async fn acquire(&self, call: &Idempotent) -> Result<(), BoxError> {
        Box::pin(call.run(token)).await??;
        Ok(())
    }

    async fn release(&self, _call: &Idempotent, (): ()) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Work that takes no time. Its result differs in each run, which tells a stored result from a new one.
pub(crate) async fn token(lease: &Lease) -> Result<String, Infallible> {
    Ok(lease.token().to_string())
}
