//! Claims one lock, or several atomically.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::batch_result;
use leasehold_core::{BatchResult, BatchState, Claim, ClaimId, ClaimStatus, Queue, QueuePolicy, State};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::ops::group_commit::{Request, Response};
use crate::ops::transaction::Target;

impl<D: Database> Context<D> {
    /// Sends a claim. The inner error is a rejection by the queue state machine.
    pub(crate) async fn claim(
        self: &Arc<Self>,
        claim: &Claim,
        allowance: Duration,
    ) -> Result<leasehold_core::Result<ClaimStatus>> {
        self.client.pool.keep_connection(true);
        let early = self.watcher.subscribe_early(claim);
        let result = match self.refresh_waiter(claim, allowance).await? {
            Some(timed) => Ok(timed),
            None => {
                let Response::Claimed(result) =
                    self.clone().submit(Request::Claim(claim.clone(), allowance)).await?
                else {
                    return Err(Failure::invalid_data("wrong response type"));
                };
                self.cleanup_if_due().await;
                result
            }
        };
        let is_granted = result.as_ref().is_ok_and(|timed| matches!(timed.status.state, State::Granted(_)));
        if claim.turn == QueuePolicy::Now && !is_granted {
            // The caller may go on to wait through another process.
            self.client.pool.keep_connection(false);
        }
        self.watcher.waiters.update(claim, result.as_ref().ok(), early);
        let label = self.client.label();
        Ok(result.map(|timed| timed.status).map_err(|rejection| rejection.into_error(label, claim)))
    }

    /// Claims all locks or none. The inner error is a rejection by the queue state machine.
    pub(crate) async fn claim_all(&self, claims: &[Claim]) -> Result<leasehold_core::Result<BatchResult>> {
        let label = self.client.label();
        self.client.pool.keep_connection(true);
        let targets: Vec<Target> = claims.iter().map(|claim| (claim.name.clone(), Some(claim.id))).collect();
        let result = self.transact(Priority::Normal, &targets, |queues, at, counter| {
            let mut pairs: Vec<(Queue, &Claim)> = queues.iter().cloned().zip(claims).collect();
            let batch = Queue::claim_all(at, &mut pairs, counter, Some(&self.watcher.listener_id));
            if let Ok(BatchState::All(_)) = batch {
                for (queue, claim) in &mut pairs {
                    set_listener(queue, claim.id, &self.watcher.listener_id);
                }
            }
            let result = batch.map(|batch| batch_result(&pairs, batch, at));
            for (queue, (updated, _)) in queues.iter_mut().zip(pairs) {
                *queue = updated;
            }
            result
        });
        let result = result.await?;
        self.client.pool.keep_connection(matches!(result, Ok(BatchResult::All(_))));
        Ok(result.map_err(|(index, rejection)| rejection.into_error(label, &claims[index])))
    }
}

/// Directs a claim's notifications to the client that last sent it.
pub(crate) fn set_listener(queue: &mut Queue, id: ClaimId, listener_id: &Arc<str>) {
    if let Some(entry) = queue.members.iter_mut().find(|entry| entry.id == id) {
        entry.life = Some(listener_id.clone());
    }
}
