//! Waits for replicas to confirm writes, as `min_replicas` requires.

use std::sync::Arc;

use leasehold_core::{Claim, Op, ReleaseMode, Result, StoreErrorKind};

use super::Context;
use crate::conn::router::Attempt;
use crate::error::{self, Failure};

impl Context {
    /// Waits until `min_replicas` replicas have the new grants, and releases the grants if too few do.
    pub(crate) async fn confirm_grants(self: &Arc<Self>, attempt: &Attempt, claims: &[&Claim]) -> Result<()> {
        let required = self.settings.min_replicas;
        if required == 0 {
            return Ok(());
        }
        let name = claims.first().map(|claim| &claim.name);
        match Box::pin(attempt.node.link.wait_for_replicas(&attempt.conn, required)).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let mut undone = true;
                for claim in claims {
                    // An upgrade, downgrade or transfer changes a lease that is in use, which must not be released.
                    // Any other claim is retried under the same id, which is then spent.
                    undone &= claim.succeeds.is_none()
                        && Box::pin(self.release(&claim.name, claim.id, ReleaseMode::Open)).await.is_ok();
                }
                let failure = too_few_replicas(required);
                Err(self.error_for(Op::Claim, name)(if undone { failure } else { failure.unknown() }))
            }
            Err(failure) => Err(self.error_for(Op::Claim, name)(failure.unknown())),
        }
    }

    /// Waits until `min_replicas` replicas have everything written during this visit.
    pub(crate) async fn await_replicas(&self, attempt: &Attempt) -> error::Result<()> {
        let required = self.settings.min_replicas;
        if required == 0
            || attempt.node.link.wait_for_replicas(&attempt.conn, required).await.map_err(Failure::unknown)?
        {
            return Ok(());
        }
        Err(too_few_replicas(required).unknown())
    }
}

fn too_few_replicas(required: u32) -> Failure {
    let message = format!("fewer than {required} replicas confirmed the write (min_replicas={required})");
    Failure::new(StoreErrorKind::Unavailable, message)
        .help("check the replicas: `redis-cli INFO replication`")
}
