//! Waits for replicas to confirm writes, as `min_replicas` requires.

use std::sync::Arc;

use leasehold_core::{Claim, Op, ReleaseMode, Result, StoreErrorKind};

use super::Context;
use crate::conn::router::Attempt;
use crate::error::{self, Failure};

impl Context {
    /// Waits until `min_replicas` replicas have the new grants, and releases the grants if too few do.
    pub(crate) async fn confirm_grants(self: &Arc<Self>, attempt: &Attempt, claims: &[&Claim]) -> Result<()> {
        if self.settings.min_replicas == 0 {
            return Ok(());
        }
        self.keep_or_undo(self.are_writes_confirmed(attempt).await, claims).await
    }

    /// Returns whether `min_replicas` replicas have every write that this connection has had a reply to.
    pub(crate) async fn are_writes_confirmed(&self, attempt: &Attempt) -> error::Result<bool> {
        let required = self.settings.min_replicas;
        Ok(required == 0 || Box::pin(attempt.node.link.wait_for_replicas(&attempt.conn, required)).await?)
    }

    /// Succeeds if new grants were confirmed, and releases them if too few replicas did so.
    pub(crate) async fn keep_or_undo(&self, confirmed: error::Result<bool>, claims: &[&Claim]) -> Result<()> {
        let name = claims.first().map(|claim| &claim.name);
        let to_error = self.error_for(Op::Claim, name);
        let failure = match confirmed {
            Ok(true) => return Ok(()),
            Ok(false) => too_few_replicas(self.settings.min_replicas),
            // The server refuses `WAIT`, so a retry cannot confirm the grants either.
            Err(failure) if failure.kind() == StoreErrorKind::Denied => failure,
            Err(failure) => return Err(to_error(failure.unknown())),
        };
        let mut undone = true;
        for claim in claims {
            // An upgrade, downgrade or transfer changes a lease that is in use, which must not be released.
            // Any other claim is retried under the same id, which is then spent.
            undone &= claim.succeeds.is_none()
                && Box::pin(self.release(&claim.name, claim.id, ReleaseMode::Open)).await.is_ok();
        }
        Err(to_error(if undone { failure } else { failure.unknown() }))
    }

    /// Waits until `min_replicas` replicas have everything written during this visit.
    pub(crate) async fn await_replicas(&self, attempt: &Attempt) -> error::Result<()> {
        if self.are_writes_confirmed(attempt).await.map_err(Failure::unknown)? {
            return Ok(());
        }
        Err(too_few_replicas(self.settings.min_replicas).unknown())
    }
}

pub(super) fn too_few_replicas(required: u32) -> Failure {
    let message = format!("fewer than {required} replicas confirmed the write (min_replicas={required})");
    Failure::new(StoreErrorKind::Unavailable, message)
        .help("check the replicas: `redis-cli INFO replication`")
}
