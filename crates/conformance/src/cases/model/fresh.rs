//! The steps of a random run that use `claim_fresh`, `persist` and `release_settled`.
//!
//! The contract leaves open how long a fresh lease outlasts its TTL, and whether its id is spent afterwards. So a
//! run renews, persists or releases each fresh lease before time passes, and forgets its id once it has ended.

use leasehold_core::{Claim, ClaimKind, State, Store};

use super::Pair;
use super::steps::{AfterGrant, ClaimParams};
use crate::Check;

impl Pair<'_> {
    /// Sends claims for different names in one call. They take even slots, which belong to the first client.
    pub(super) async fn claim_fresh(
        &mut self,
        batch: &[(usize, ClaimParams, AfterGrant)],
        at: usize,
    ) -> Check {
        let claims =
            batch.iter().enumerate().map(|(index, (_, params, _))| self.new_claim(params, 8 * at + index));
        let claims = claims.collect::<Check<Vec<Claim>>>()?;
        let results = self.ctx.one.fresh(&claims).await?;
        for (((slot, _, after), claim), one) in batch.iter().zip(claims).zip(results) {
            let granted = matches!(&one, Ok(status) if matches!(status.state, State::Granted(_)));
            let model = self.model.claim(&claim, ClaimKind::Ordinary).await;
            self.put(*slot, claim.clone());
            self.compare_responses(*slot, &claim, false, (one, model))?;
            if let Some(submitted) = self.slots.get_mut(slot).filter(|_| granted) {
                submitted.fresh = true;
                self.count("fresh");
                match after {
                    AfterGrant::Renew => self.renew(&[*slot], at).await?,
                    AfterGrant::Persist => self.persist(*slot).await?,
                    AfterGrant::Release => self.release(*slot, None).await?,
                }
            }
            self.compare_snapshots(&claim.name).await?;
        }
        Ok(())
    }

    pub(super) fn is_fresh(&self, slot: usize) -> bool {
        self.slots.get(&slot).is_some_and(|submitted| submitted.fresh)
    }

    /// Makes the claims of these slots safe to send again: persists those that are fresh and still held, and
    /// forgets those that have ended.
    pub(super) async fn prepare_repeat(&mut self, slots: &[usize], at: usize) -> Check {
        for slot in slots {
            let Some(submitted) = self.slots.get(slot).filter(|submitted| submitted.fresh) else { continue };
            let holders = self.model.inspect(&submitted.claim.name).await?.holders;
            if holders.iter().any(|entry| entry.id == submitted.claim.id) {
                self.persist(*slot).await?;
                // A store may extend the lease when it persists it. A renewal aligns it with the model again.
                self.renew(&[*slot], at).await?;
            } else {
                self.slots.remove(slot);
            }
        }
        Ok(())
    }

    async fn persist(&mut self, slot: usize) -> Check {
        let Some(submitted) = self.slots.get_mut(&slot) else { return Ok(()) };
        submitted.fresh = false;
        self.ctx.one.persist(&submitted.claim).await?;
        self.count("persisted");
        Ok(())
    }
}
