//! The requests that concern a lock and one of its markers, whose keys are in one slot.

use async_trait::async_trait;
use leasehold_core::{Claim, ClaimId, Combined, Marker, MarkerOutcome, Op, Result, UnlessMarked};
use redis::Value;

use super::{marker_args, outcome_of, parse_reply};
use crate::conn::router::Attempt;
use crate::error::{self, Failure};
use crate::ops::Context;
use crate::schema::claim::{ClaimReply, append_fast_path, is_fast_path};
use crate::schema::keys::{Keys, hex_digits};
use crate::schema::reply::Reply;
use crate::schema::script::{CLAIM_UNLESS_MARKED, MARK_AND_RELEASE};

impl Context {
    async fn claim_or_read(
        &self,
        attempt: &Attempt,
        claim: &Claim,
        keys: &Keys,
        Marker { kind, name, key, .. }: &Marker,
    ) -> error::Result<UnlessMarked> {
        attempt.node.link.check_restart_delay(&attempt.conn)?;
        let rule = attempt.key_rule().await?;
        let mut call = CLAIM_UNLESS_MARKED.call(5, 5 * keys.base.len() + 400);
        keys.append_to(&mut call);
        keys.append_tombstone(claim.id, &mut call);
        call.arg(keys.token_counter(rule)).arg(keys.markers(kind.word()));
        append_fast_path(claim, true, &mut call);
        call.arg(key);
        Ok(match attempt.run(&CLAIM_UNLESS_MARKED, &call).await? {
            Value::Nil => UnlessMarked::Declined,
            value @ Value::Array(_) => parse_reply(*kind, name, key, Reply::new(value)?)?
                .map_or(UnlessMarked::Declined, |marker| UnlessMarked::Marked(Box::new(marker))),
            token => ClaimReply::parse(claim, keys, token)
                .map_err(Failure::unknown)?
                .map_or(UnlessMarked::Declined, |reply| UnlessMarked::Granted(reply.into_status(claim, 0))),
        })
    }
}

#[async_trait]
impl Combined for Context {
    async fn claim_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        if !is_fast_path(claim) {
            return Ok(UnlessMarked::Declined);
        }
        let keys = self.keys(&claim.name)?;
        let to_error = self.error_for(Op::Claim, Some(&claim.name));
        let mut route = self.router.route(keys.plain());
        let attempt = route.next_attempt().await.map_err(&to_error)?;
        match self.claim_or_read(&attempt, claim, &keys, marker).await {
            Ok(granted @ UnlessMarked::Granted(_)) => {
                self.keep_or_undo(self.are_writes_confirmed(&attempt).await, &[claim]).await.map(|()| granted)
            }
            Ok(found) => Ok(found),
            Err(failure) if failure.is_unknown() => {
                Err(to_error(route.on_failure(&attempt, failure.clone()).await.err().unwrap_or(failure)))
            }
            // Separate requests follow a redirection, and explain a refusal.
            Err(_) => Ok(UnlessMarked::Declined),
        }
    }

    async fn mark_and_release(&self, marker: &Marker, id: ClaimId) -> Result<(MarkerOutcome, bool)> {
        let Marker { kind, name, key, .. } = marker;
        let keys = self.keys(name)?;
        let all = [keys.markers(kind.word()), keys.plain().to_owned(), keys.index()];
        let mut args = marker_args(marker).to_vec();
        args.push(hex_digits(id).to_vec());
        let request = async {
            let (attempt, value) = self.router.run_routed(&MARK_AND_RELEASE, &all, &args).await?;
            self.await_replicas(&attempt).await?;
            let mut reply = Reply::new(value)?;
            let is_released = reply.number()? == 1;
            Ok::<_, Failure>((outcome_of(parse_reply(*kind, name, key, reply)?), is_released))
        };
        request.await.map_err(self.marker_error(name, &all[0]))
    }
}
