//! The requests that concern a lock and one of its markers, whose keys are in one slot.

use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Claim, ClaimId, Combined, Marker, MarkerOutcome, Op, Result, UnlessMarked};
use redis::{Cmd, Value};

use super::{marker_args, outcome_of, parse_reply};
use crate::conn::blocking::Socket;
use crate::conn::router::Attempt;
use crate::error::{self, Failure};
use crate::ops::Context;
use crate::schema::claim::{ClaimReply, append_fast_path, is_fast_path};
use crate::schema::keys::{KeyRule, Keys, hex_digits};
use crate::schema::reply::Reply;
use crate::schema::script::{CLAIM_UNLESS_MARKED, MARK_AND_RELEASE};

/// What a request does about the tombstone of its claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tombstone {
    Written,
    Skipped,
}

impl Context {
    async fn claim_with_marker(
        &self,
        claim: &Claim,
        marker: &Marker,
        tombstone: Tombstone,
    ) -> Result<UnlessMarked> {
        if !is_fast_path(claim) {
            return Ok(UnlessMarked::Declined);
        }
        let keys = self.keys(&claim.name)?;
        let to_error = self.error_for(Op::Claim, Some(&claim.name));
        let mut route = self.router.route(keys.plain());
        let attempt = route.next_attempt().await.map_err(&to_error)?;
        match self.claim_or_read(&attempt, claim, &keys, marker, tombstone).await {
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

    async fn claim_or_read(
        &self,
        attempt: &Attempt,
        claim: &Claim,
        keys: &Keys,
        marker: &Marker,
        tombstone: Tombstone,
    ) -> error::Result<UnlessMarked> {
        attempt.node.link.check_restart_delay(&attempt.conn)?;
        if attempt.conn.policy.is_refused() {
            return Ok(UnlessMarked::Declined);
        }
        let rule = attempt.key_rule().await?;
        let call = claim_call(claim, keys, marker, rule, tombstone);
        parse_claim(claim, keys, marker, attempt.run(&CLAIM_UNLESS_MARKED, &call).await?)
    }

    async fn release_with_marker(
        &self,
        marker: &Marker,
        id: ClaimId,
        tombstone: Tombstone,
    ) -> Result<(MarkerOutcome, bool)> {
        let keys = self.keys(&marker.name)?;
        let mut all = Vec::from(release_keys(&keys, marker));
        if tombstone == Tombstone::Written {
            all.push(keys.tombstone(id));
        }
        let args = release_args(marker, id);
        let request = async {
            let (attempt, reply) = self.router.run_routed(&MARK_AND_RELEASE, &all, &args).await?;
            self.await_replicas(&attempt).await?;
            parse_release(marker, reply)
        };
        request.await.map_err(self.marker_error(&marker.name, &all[0]))
    }

    /// Sends [`Combined::claim_unless_marked`] on the socket of a blocking caller.
    pub(crate) fn claim_with_marker_on(
        &self,
        socket: &mut Socket,
        claim: &Claim,
        marker: &Marker,
        timeout: Duration,
    ) -> error::Result<Option<UnlessMarked>> {
        let Ok(keys) = self.keys(&claim.name) else { return Ok(None) };
        let call = claim_call(claim, &keys, marker, socket.rule, Tombstone::Skipped);
        let found = parse_claim(claim, &keys, marker, socket.run(&CLAIM_UNLESS_MARKED, &call, timeout)?)?;
        if matches!(found, UnlessMarked::Granted(_)) {
            self.confirm_on(socket)?;
        }
        Ok(Some(found))
    }

    /// Sends [`Combined::mark_and_release`] on the socket of a blocking caller.
    pub(crate) fn release_with_marker_on(
        &self,
        socket: &mut Socket,
        marker: &Marker,
        id: ClaimId,
        timeout: Duration,
    ) -> error::Result<Option<(MarkerOutcome, bool)>> {
        let Ok(keys) = self.keys(&marker.name) else { return Ok(None) };
        let call = MARK_AND_RELEASE.call_with(&release_keys(&keys, marker), &release_args(marker, id));
        let reply = socket.run(&MARK_AND_RELEASE, &call, timeout)?;
        self.confirm_on(socket)?;
        parse_release(marker, reply).map(Some).map_err(Failure::unknown)
    }
}

#[async_trait]
impl Combined for Context {
    async fn claim_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        if is_fast_path(claim) {
            self.open_direct_if_wanted();
        }
        self.claim_with_marker(claim, marker, Tombstone::Skipped).await
    }

    async fn claim_ordinary_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        self.claim_with_marker(claim, marker, Tombstone::Written).await
    }

    async fn mark_and_release(&self, marker: &Marker, id: ClaimId) -> Result<(MarkerOutcome, bool)> {
        self.release_with_marker(marker, id, Tombstone::Skipped).await
    }

    async fn mark_and_release_ordinary(
        &self,
        marker: &Marker,
        id: ClaimId,
    ) -> Result<Option<(MarkerOutcome, bool)>> {
        self.release_with_marker(marker, id, Tombstone::Written).await.map(Some)
    }

    fn allows_direct(&self) -> bool {
        true
    }
}

fn claim_call(claim: &Claim, keys: &Keys, marker: &Marker, rule: KeyRule, tombstone: Tombstone) -> Cmd {
    let Marker { kind, key, .. } = marker;
    let mut call = CLAIM_UNLESS_MARKED.call(5, 5 * keys.base.len() + 400);
    keys.append_to(&mut call);
    keys.append_tombstone(claim.id, &mut call);
    call.arg(keys.token_counter(rule)).arg(keys.markers(kind.as_str()));
    append_fast_path(claim, tombstone == Tombstone::Skipped, &mut call);
    call.arg(key);
    call
}

fn parse_claim(claim: &Claim, keys: &Keys, marker: &Marker, reply: Value) -> error::Result<UnlessMarked> {
    let Marker { kind, name, key, .. } = marker;
    Ok(match reply {
        Value::Nil => UnlessMarked::Declined,
        value @ Value::Array(_) => parse_reply(*kind, name, key, Reply::new(value)?)?
            .map_or(UnlessMarked::Declined, |marker| UnlessMarked::Marked(Box::new(marker))),
        token => ClaimReply::parse(claim, keys, token)
            .map_err(Failure::unknown)?
            .map_or(UnlessMarked::Declined, |reply| UnlessMarked::Granted(reply.into_status(claim, 0))),
    })
}

fn release_keys(keys: &Keys, marker: &Marker) -> [String; 3] {
    [keys.markers(marker.kind.as_str()), keys.plain().to_owned(), keys.index()]
}

fn release_args(marker: &Marker, id: ClaimId) -> Vec<Vec<u8>> {
    marker_args(marker).into_iter().chain([hex_digits(id).to_vec()]).collect()
}

fn parse_release(
    Marker { kind, name, key, .. }: &Marker,
    reply: Value,
) -> error::Result<(MarkerOutcome, bool)> {
    let mut reply = Reply::new(reply)?;
    let is_released = reply.number()? == 1;
    Ok((outcome_of(parse_reply(*kind, name, key, reply)?), is_released))
}
