//! Writes the tombstones that a fresh claim went without.

use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Op, Result};

use super::Context;
use super::renew::{TOMBSTONE_MARGIN, tombstone_ttl};
use crate::error;
use crate::schema::claim::millis;
use crate::schema::keys::hex;
use crate::schema::script::{PERSIST, TOMBSTONE};

impl Context {
    /// Makes sure that the claim's id is granted at most once.
    pub(crate) async fn persist(&self, claim: &Claim) -> Result<()> {
        if !self.skips_tombstones() {
            return Ok(());
        }
        let keys = self.keys(&claim.name)?;
        let to_error = self.error_for(Op::Claim, Some(&claim.name));
        self.contended.set(&claim.name, true);
        self.stop_batch_of(claim.id).await.map_err(&to_error)?;
        let keys = [keys.tombstone(claim.id), keys.plain().to_owned()];
        let held = tombstone_ttl(claim.ttl);
        // The script does not read Redisson's hash, so any claim in that layout counts as held.
        let not_held = if self.is_redisson() { held } else { claim.ttl + TOMBSTONE_MARGIN };
        let args = [arg(not_held), arg(held), hex(claim.id).into_bytes()];
        self.router.run(&PERSIST, &keys, &args).await.map(drop).map_err(to_error)
    }

    /// If the claim was in a batch that has not been answered, makes the server decline that batch from now on. This must
    /// come before the claim is released or repeated.
    pub(super) async fn stop_batch_of(&self, id: ClaimId) -> error::Result<()> {
        let Some(tombstone) = self.unanswered.tombstone_of(id) else { return Ok(()) };
        Box::pin(self.router.run(&TOMBSTONE, &[tombstone], &[arg(TOMBSTONE_MARGIN)])).await?;
        self.unanswered.remove_claim(id);
        Ok(())
    }
}

fn arg(ttl: Duration) -> Vec<u8> {
    millis(ttl).into_bytes()
}
