//! Submits a claim, and registers it as a waiter if it is not granted.

use std::sync::Arc;

use leasehold_core::{Claim, ClaimStatus, Op, QueuePolicy, Rejection, Result, State, WAITER_TTL};

use super::Context;
use crate::conn::router::Visit;
use crate::error;
use crate::schema::claim::{Stated, tell_claim};
use crate::schema::keys::Keys;
use crate::schema::script::CLAIM;
use crate::watch::handoff::Stood;
use crate::watch::keyspace::channel_of;
use crate::watch::registry::Ear;

impl Context {
    /// Submits a claim, in a batch if the client is busy.
    pub(crate) async fn acquire(self: &Arc<Self>, claim: &Claim) -> Result<ClaimStatus> {
        let _under_way = self.batches.under_way();
        let granted = self.claim_in_batch(claim).await;
        match granted.map_err(self.failed(Op::Claim, Some(&claim.name)))? {
            Some(token) => Ok(Stated::simply(claim, token).standing(claim, 0)),
            // Boxed so that batched claims do not pay for the size of this future.
            None => Box::pin(self.claim_alone(claim, true)).await,
        }
    }

    /// With `notify` off, a waiter is neither notified nor handed the lock on release: it polls.
    pub(crate) async fn claim_alone(self: &Arc<Self>, claim: &Claim, notify: bool) -> Result<ClaimStatus> {
        let keys = self.keys(&claim.name)?;
        let fails = self.failed(Op::Claim, Some(&claim.name));
        let mut route = self.servers.route(keys.plain());
        let mut stands = false;
        let (visit, standing) = loop {
            let visit = route.here().await.map_err(&fails)?;
            match self.claim_at(&visit, claim, &keys, notify, &mut stands).await {
                Ok(standing) => break (visit, standing),
                Err(fail) => {
                    let on = route.turn(&visit, fail).await;
                    on.map_err(|fail| if stands { fail.unknown() } else { fail }).map_err(&fails)?;
                }
            }
        };
        let standing = standing.map_err(|overruled| overruled.into_error(&self.settings.label, claim))?;
        if matches!(standing.state, State::Granted(_)) {
            self.replicate(&visit, &[claim]).await?;
        }
        Ok(standing)
    }

    /// Runs the claim script once on the lock's server. Notifications go to `ear`, if given.
    async fn claim_once(
        &self,
        visit: &Visit,
        claim: &Claim,
        keys: &Keys,
        ear: Option<&Ear>,
    ) -> error::Result<Result<Stated, Rejection>> {
        let untold = self.untold(keys, claim.succeeds.as_slice());
        let mut call = CLAIM.call(4 + untold.len(), 5 * keys.base.len() + 560);
        keys.tell(&mut call);
        keys.tell_tombstone(claim.id, &mut call);
        // Proposed tokens use a per-lock counter, so that proposals for different locks cannot reject each
        // other.
        call.arg(claim.proposed.map_or_else(|| self.servers.tokens(keys), |_| keys.proposals().into()));
        call.arg(untold);
        tell_claim(claim, ear.map_or("", |ear| &ear.channel), self.passes_on(), &mut call);
        Stated::parse(claim, keys, visit.run(&CLAIM, &call).await?)
    }

    /// Submits a claim to one server. Sets `stands` once the server has executed it, so that the caller knows
    /// the claim may exist if a later step fails.
    async fn claim_at(
        &self,
        visit: &Visit,
        claim: &Claim,
        keys: &Keys,
        notify: bool,
        stands: &mut bool,
    ) -> error::Result<Result<ClaimStatus, Rejection>> {
        let Self { wakes, clock, servers, settings, .. } = self;
        let node = &visit.node;
        node.link.may_grant(&visit.live)?;
        if let Some((grant, at)) = wakes.handed(claim, &visit.live, clock.now()) {
            wakes.forget(claim.id);
            return Ok(Ok(Stated::granted(grant, at).standing(claim, 0)));
        }
        let waits = claim.turn != QueuePolicy::Now;
        let slot = servers.slot(keys.plain());
        let mut ear = wakes.ear(node, slot);
        // A notification can arrive before the response, so register the waiter before sending the claim.
        let mut hears = notify && wakes.hears(&ear);
        let mut sent = clock.now();
        let mut claimed = if waits && hears { wakes.expect(claim.id, sent, Some(&ear)) } else { 0 };
        let mut stated = match self.claim_once(visit, claim, keys, hears.then_some(&ear)).await? {
            Ok(stated) => stated,
            Err(overruled) => return Ok(Err(overruled)),
        };
        *stands = true;
        let pending = |stated: &Stated| {
            stated.wants || (waits && matches!(stated.state, State::Waiting { .. } | State::Closed(_)))
        };
        // Subscribe only once a claim has to wait, because an immediate grant needs no notification. If
        // subscribing fails, the waiter polls, which is slower but still correct.
        if pending(&stated) && !notify {
            claimed = wakes.expect(claim.id, sent, None);
        } else if pending(&stated) && (!hears || !waits) {
            let heard = Box::pin(wakes.listen(node, slot)).await;
            hears = heard.is_ok();
            ear = heard.unwrap_or(ear);
            sent = clock.now();
            claimed = wakes.expect(claim.id, sent, Some(&ear));
            if hears {
                stated = match Box::pin(self.claim_once(visit, claim, keys, Some(&ear))).await? {
                    Ok(stated) => stated,
                    Err(overruled) => return Ok(Err(overruled)),
                };
            }
        }
        if pending(&stated) {
            // A queue entry expires unless it is refreshed, so the waiter must also wake up in time for that.
            let retry = stated.retry.unwrap_or(WAITER_TTL);
            let retry = if stated.wants { retry } else { retry.min(WAITER_TTL) };
            let by = Arc::downgrade(&visit.live);
            let stood = Stood { sent, at: stated.at, reshape: claim.reshape, by };
            wakes.look_at(claim.id, stood, hears.then(|| self.after(retry)));
            let foreign = (hears && stated.foreign).then(|| channel_of(settings.database, keys.plain()));
            wakes.mind(claim.id, foreign);
        } else {
            wakes.forget(claim.id);
        }
        Ok(Ok(stated.standing(claim, claimed)))
    }
}
