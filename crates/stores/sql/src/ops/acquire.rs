//! Claims one lock, or several atomically.

use std::sync::Arc;

use leasehold_core::store_support::batch_result;
use leasehold_core::{
    BatchResult, BatchState, Claim, ClaimKind, ClaimStatus, Queue, QueuePolicy, Rejection, State,
};

use crate::conn::database::Database;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::ops::request::{Request, Response, set_listener};
use crate::ops::transaction::{Role, Target};
use crate::schema::shedlock::check_clock;
use crate::state::status::TimedStatus;

impl<D: Database> Context<D> {
    /// Sends a claim, whose id `is_fresh` if it has never been sent. The inner error is a rejection by the queue state
    /// machine.
    pub(crate) async fn claim(
        self: &Arc<Self>,
        claim: &Claim,
        kind: ClaimKind,
        is_fresh: bool,
    ) -> Result<leasehold_core::Result<ClaimStatus>> {
        self.client.pool.keep_connection(true);
        let early = self.watcher.subscribe_early(claim);
        self.ungranted.insert(claim.id);
        let sent = self.client.clock.now();
        let result = self.send_claim(claim, kind, is_fresh).await?;
        let is_granted = result.as_ref().is_ok_and(|timed| matches!(timed.status.state, State::Granted(_)));
        let waits = result
            .as_ref()
            .is_ok_and(|timed| matches!(timed.status.state, State::Waiting { .. } | State::Closed(_)));
        if !waits || claim.queue_policy == QueuePolicy::Now || claim.mode_sequence > 0 {
            self.ungranted.remove(claim.id);
        }
        if claim.queue_policy == QueuePolicy::Now && !is_granted {
            // The caller may go on to wait through another process.
            self.client.pool.keep_connection(false);
        }
        if is_granted && let Some(shortcuts) = &self.shortcuts {
            shortcuts.note_grant(claim, kind);
        }
        self.watcher.waiters.update(claim, sent, result.as_ref().ok(), early);
        let label = self.client.label();
        let status = result.map(|mut timed| {
            self.client.pool.pace.advance(&mut timed.status.server_time, timed.seen);
            timed.status
        });
        Ok(status.map_err(|rejection| rejection.into_error(label, claim)))
    }

    async fn send_claim(
        self: &Arc<Self>,
        claim: &Claim,
        kind: ClaimKind,
        is_fresh: bool,
    ) -> Result<Result<TimedStatus, Rejection>> {
        // The rare paths are boxed, so that they do not enlarge the future of every claim.
        if self.watcher.waiters.needs_only_a_read(claim.id)
            && !leasehold_core::fault!("sql_waiter_takes_row_lock")
            && let Some(timed) = Box::pin(self.refresh_waiter(claim, kind.allowance())).await?
        {
            return Ok(Ok(timed));
        }
        let goes_first = claim.mode_sequence > 0
            || claim.succeeds.is_some()
            || self.watcher.waiters.has_turn(claim.id)
            || leasehold_core::fault!("sql_waiter_takes_row_lock");
        let role = if goes_first { Role::Holder } else { Role::Waiter };
        let request = Request::Claim { claim: claim.clone(), kind, is_fresh, role };
        let Response::Claimed(result) = self.clone().submit(request).await? else {
            return Err(Failure::invalid_data("wrong response type"));
        };
        Ok(*result)
    }

    /// Claims all locks or none. The inner error is a rejection by the queue state machine.
    pub(crate) async fn claim_all(&self, claims: &[Claim]) -> Result<leasehold_core::Result<BatchResult>> {
        let label = self.client.label();
        self.client.pool.keep_connection(true);
        let targets: Vec<Target> = claims.iter().map(|claim| (claim.name.clone(), Some(claim.id))).collect();
        let result = self.transact(Role::Waiter, &targets, |queues, at, counter| {
            queues.iter().try_for_each(|queue| check_clock(queue, at.boot))?;
            let mut pairs: Vec<(Queue, &Claim)> = queues.iter().cloned().zip(claims).collect();
            let batch = Queue::claim_all(at, &mut pairs, counter, None);
            if let Ok(BatchState::All(_)) = batch {
                for (queue, claim) in &mut pairs {
                    set_listener(queue, claim.id, self.watcher.address());
                }
            }
            let result = batch.map(|batch| batch_result(&pairs, batch, at));
            for (queue, (updated, _)) in queues.iter_mut().zip(pairs) {
                *queue = updated;
            }
            Ok(result)
        });
        let result = result.await.flatten()?;
        self.client.pool.keep_connection(matches!(result, Ok(BatchResult::All(_))));
        Ok(result.map_err(|(index, rejection)| rejection.into_error(label, &claims[index])))
    }
}
