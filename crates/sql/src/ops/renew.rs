//! Renews leases in batches.

use leasehold_core::{LockName, Op, Renew, Renewal};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::Result;
use crate::ops::Context;
use crate::ops::transaction::Target;
use crate::schema::shedlock::check_clock;

/// Maximum renewals per transaction. More would hold row locks for too long.
const MAX_BATCH: usize = 64;

impl<D: Database> Context<D> {
    pub(crate) async fn renew(&self, batch: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> {
        let mut results = Vec::with_capacity(batch.len());
        for chunk in batch.chunks(MAX_BATCH) {
            match self.renew_chunk(chunk).await {
                Ok(renewed) => results.extend(renewed.into_iter().map(Ok)),
                Err(failure) => results.extend(chunk.iter().map(|renew| {
                    Err(failure.clone().into_error(Op::Renew, Some(&renew.claim.name), self.client.label()))
                })),
            }
        }
        results
    }

    async fn renew_chunk(&self, batch: &[Renew]) -> Result<Vec<Renewal>> {
        let mut names: Vec<&LockName> = batch.iter().map(|renew| &renew.claim.name).collect();
        names.sort_unstable();
        names.dedup();
        let targets: Vec<Target> = names.iter().map(|name| ((*name).clone(), None)).collect();
        let renewed = self.transact(Priority::Urgent, &targets, |queues, at, _| {
            let renew = |Renew { claim, tenure, .. }: &Renew| {
                let queue = names.binary_search(&&claim.name).ok().and_then(|index| queues.get_mut(index));
                // A ShedLock node whose clock is ahead takes the row from a live holder.
                let queue = queue.filter(|queue| check_clock(queue, at.boot).is_ok());
                queue.map_or(Renewal::Lost, |queue| queue.renew(at, claim.id, tenure))
            };
            batch.iter().map(renew).collect()
        });
        renewed.await
    }
}
