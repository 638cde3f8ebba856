//! Waits for replicas to confirm writes, as `min_replicas` requires.

use std::sync::Arc;

use leasehold_core::{Claim, Op, ReleaseMode, Result, StoreErrorKind};

use super::Context;
use crate::conn::router::Visit;
use crate::error::{self, Fail};

impl Context {
    /// Waits until `min_replicas` replicas have the new grants, and releases the grants if too few do.
    pub(crate) async fn replicate(self: &Arc<Self>, visit: &Visit, claims: &[&Claim]) -> Result<()> {
        let wanted = self.settings.min_replicas;
        if wanted == 0 {
            return Ok(());
        }
        let name = claims.first().map(|claim| &claim.name);
        match Box::pin(visit.node.link.replicated(&visit.live, wanted)).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let mut undone = true;
                for claim in claims {
                    // An upgrade, downgrade or transfer changes a lease that is in use, which must not be released.
                    // Any other claim is retried under the same id, which is then spent.
                    undone &= claim.succeeds.is_none()
                        && Box::pin(self.release(&claim.name, claim.id, ReleaseMode::Open)).await.is_ok();
                }
                let fail = too_few(wanted);
                Err(self.failed(Op::Claim, name)(if undone { fail } else { fail.unknown() }))
            }
            Err(fail) => Err(self.failed(Op::Claim, name)(fail.unknown())),
        }
    }

    /// Waits until `min_replicas` replicas have everything written during this visit.
    pub(crate) async fn await_replicas(&self, visit: &Visit) -> error::Result<()> {
        let wanted = self.settings.min_replicas;
        if wanted == 0 || visit.node.link.replicated(&visit.live, wanted).await.map_err(Fail::unknown)? {
            return Ok(());
        }
        Err(too_few(wanted).unknown())
    }
}

fn too_few(wanted: u32) -> Fail {
    let message = format!("fewer than {wanted} replicas confirmed the write (min_replicas={wanted})");
    Fail::new(StoreErrorKind::Unavailable, message).help("check the replicas: `redis-cli INFO replication`")
}
