//! Renews leases in batches.

use leasehold_core::{LockName, Op, Renew, Renewal};

use crate::conn::database::Database;
use crate::conn::pool::Haste;
use crate::error::Result;
use crate::ops::Context;
use crate::ops::transaction::Asked;

/// Maximum renewals per transaction. More would hold row locks for too long.
const MOST_AT_ONCE: usize = 64;

impl<D: Database> Context<D> {
    pub(crate) async fn renew(&self, batch: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> {
        let mut results = Vec::with_capacity(batch.len());
        for chunk in batch.chunks(MOST_AT_ONCE) {
            match self.renew_chunk(chunk).await {
                Ok(renewed) => results.extend(renewed.into_iter().map(Ok)),
                Err(fail) => results.extend(chunk.iter().map(|renew| {
                    Err(fail.clone().into_error(Op::Renew, Some(&renew.claim.name), self.client.label()))
                })),
            }
        }
        results
    }

    async fn renew_chunk(&self, batch: &[Renew]) -> Result<Vec<Renewal>> {
        let mut names: Vec<&LockName> = batch.iter().map(|renew| &renew.claim.name).collect();
        names.sort_unstable();
        names.dedup();
        let asked: Vec<Asked> = names.iter().map(|name| ((*name).clone(), None)).collect();
        let renewed = self.step(Haste::Urgent, &asked, |lines, at, _| {
            let renew = |Renew { claim, tenure, .. }: &Renew| {
                let line = names.binary_search(&&claim.name).ok().and_then(|index| lines.get_mut(index));
                line.map_or(Renewal::Lost, |line| line.renew(at, claim.id, tenure))
            };
            batch.iter().map(renew).collect()
        });
        renewed.await
    }
}
