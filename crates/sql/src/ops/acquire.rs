//! Claims one lock, or several atomically.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BatchResult, BatchState, Claim, ClaimId, ClaimStatus, Queue};

use crate::conn::database::Database;
use crate::conn::pool::Haste;
use crate::error::{Fail, Result};
use crate::ops::Context;
use crate::ops::group_commit::{Answer, Order};
use crate::ops::transaction::Asked;
use crate::state::status::standing;

impl<D: Database> Context<D> {
    /// Sends a claim. The inner error is a rejection by the queue state machine.
    pub(crate) async fn claim(
        self: &Arc<Self>,
        claim: &Claim,
        allowance: Duration,
    ) -> Result<leasehold_core::Result<ClaimStatus>> {
        let since = self.watcher.hears_since(claim);
        let done = match self.still_waits(claim, allowance).await? {
            Some(stands) => Ok(stands),
            None => {
                let Answer::Stands(done) = self.clone().ask(Order::Claim(claim.clone(), allowance)).await?
                else {
                    return Err(Fail::garbled("wrong response type"));
                };
                self.tidy_seldom().await;
                done
            }
        };
        self.watcher.places.note(claim, done.as_ref().ok(), since);
        let label = self.client.label();
        Ok(done.map(|stands| stands.standing).map_err(|overruled| overruled.into_error(label, claim)))
    }

    /// Claims all locks or none. The inner error is a rejection by the queue state machine.
    pub(crate) async fn claim_all(&self, claims: &[Claim]) -> Result<leasehold_core::Result<BatchResult>> {
        let label = self.client.label();
        let asked: Vec<Asked> = claims.iter().map(|claim| (claim.name.clone(), Some(claim.id))).collect();
        let done = self.step(Haste::Usual, &asked, |lines, at, counter| {
            let mut pairs: Vec<(Queue, &Claim)> = lines.iter().cloned().zip(claims).collect();
            let joint = Queue::claim_all(at, &mut pairs, counter, Some(&self.watcher.ear));
            let done = joint.map(|joint| match joint {
                BatchState::All(states) => {
                    let stand = pairs.iter_mut().zip(states).map(|((line, claim), state)| {
                        reach(line, claim.id, &self.watcher.ear);
                        standing(line, claim.id, state, at)
                    });
                    BatchResult::All(stand.collect())
                }
                BatchState::None { index, state } => {
                    let (line, claim) = &pairs[index];
                    BatchResult::None { index, standing: standing(line, claim.id, state, at) }
                }
            });
            for (line, (ruled, _)) in lines.iter_mut().zip(pairs) {
                *line = ruled;
            }
            done
        });
        Ok(done.await?.map_err(|(index, overruled)| overruled.into_error(label, &claims[index])))
    }
}

/// Directs a claim's notifications to the client that last sent it.
pub(crate) fn reach(line: &mut Queue, id: ClaimId, ear: &Arc<str>) {
    if let Some(member) = line.members.iter_mut().find(|member| member.id == id) {
        member.life = Some(ear.clone());
    }
}
