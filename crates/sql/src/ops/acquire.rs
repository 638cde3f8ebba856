//! Claims one lock, or several atomically.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::batch_result;
use leasehold_core::{BatchResult, BatchState, Claim, ClaimStatus, Queue, QueuePolicy, Rejection, State};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::ops::request::{Request, Response, set_contact};
use crate::ops::transaction::Target;
use crate::schema::contact::{Contact, Offer};
use crate::schema::shedlock::check_clock;
use crate::state::status::TimedStatus;

/// On a link that is slower than this, a waiter asks for its grant itself, so that it can make the grant last.
const MAX_HANDOFF_ROUND_TRIP: Duration = Duration::from_millis(50);

impl<D: Database> Context<D> {
    /// Sends a claim, whose id `is_fresh` if it has never been sent. The inner error is a rejection by the queue state
    /// machine.
    pub(crate) async fn claim(
        self: &Arc<Self>,
        claim: &Claim,
        allowance: Duration,
        is_fresh: bool,
    ) -> Result<leasehold_core::Result<ClaimStatus>> {
        self.client.pool.keep_connection(true);
        let (waiters, sent) = (&self.watcher.waiters, self.client.clock.now());
        if let Some(status) = waiters.take_handoff(claim, sent) {
            return Ok(Ok(status));
        }
        let early = self.watcher.subscribe_early(claim);
        let hears_soon = early.is_some()
            && allowance.is_zero()
            && self.client.pool.pace.round_trip() <= MAX_HANDOFF_ROUND_TRIP;
        let offer = hears_soon.then(|| waiters.offer(claim)).flatten();
        let result = self.send_claim(claim, allowance, offer, is_fresh).await;
        let result = result.inspect_err(|_| waiters.failed(claim.id))?;
        let is_granted = result.as_ref().is_ok_and(|timed| matches!(timed.status.state, State::Granted(_)));
        if claim.turn == QueuePolicy::Now && !is_granted {
            // The caller may go on to wait through another process.
            self.client.pool.keep_connection(false);
        }
        waiters.update(claim, sent, result.as_ref().ok(), early);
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
        allowance: Duration,
        offer: Option<Offer>,
        is_fresh: bool,
    ) -> Result<Result<TimedStatus, Rejection>> {
        // The rare paths are boxed, so that they do not enlarge the future of every claim.
        if self.watcher.waiters.needs_only_a_read(claim.id)
            && !leasehold_core::fault!("sql_takes_the_line_to_wait")
            && let Some(timed) = Box::pin(self.refresh_waiter(claim, allowance, offer)).await?
        {
            return Ok(Ok(timed));
        }
        let request = Request::Claim { claim: claim.clone(), allowance, offer, is_fresh };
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
        let result = self.transact(Priority::Normal, &targets, |queues, at, counter| {
            queues.iter().try_for_each(|queue| check_clock(queue, at.boot))?;
            let mut pairs: Vec<(Queue, &Claim)> = queues.iter().cloned().zip(claims).collect();
            let batch = Queue::claim_all(at, &mut pairs, counter, Some(&self.watcher.listener_id));
            if let Ok(BatchState::All(_)) = batch {
                for (queue, claim) in &mut pairs {
                    set_contact(
                        queue,
                        claim.id,
                        Contact { listener_id: &self.watcher.listener_id, offer: None },
                    );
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
