//! Claims one lock, or several atomically.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::check_distinct_names;
use leasehold_core::{
    BatchResult, Claim, ClaimStatus, Cursor, Grant, LockMode, Op, QueuePolicy, Rejection, Result, ServerTime,
    State, Token, Unsupported, Watch,
};
use redis::{Cmd, Value};

use crate::error::{self, Failure};
use crate::ops::Context;
use crate::ops::acquire_all::check_one_slot;
use crate::schema::keys::{KeyRule, Keys};
use crate::schema::redisson::{Mode, append_claim_keys, encode_claim};
use crate::schema::reply::Reply;
use crate::schema::script::REDISSON_CLAIM;
use crate::state::redisson::{HashLock, WAITER_CURSOR};

impl Context {
    pub(in crate::ops) async fn acquire_hash(
        self: &Arc<Self>,
        claim: &Claim,
        is_fresh: bool,
    ) -> Result<ClaimStatus> {
        let mode = if is_fresh { Mode::Fresh } else { Mode::One };
        let status = match self.acquire_hashes(std::slice::from_ref(claim), mode).await? {
            BatchResult::All(mut statuses) => statuses.pop(),
            BatchResult::None { status, .. } => Some(status),
        };
        status.ok_or_else(|| self.error_for(Op::Claim, Some(&claim.name))(Failure::malformed("no grant")))
    }

    /// Grants all claims or none. A batch that is not granted writes nothing, not even a tombstone.
    pub(in crate::ops) async fn acquire_hashes(
        self: &Arc<Self>,
        claims: &[Claim],
        mode: Mode,
    ) -> Result<BatchResult> {
        check_distinct_names(claims)?;
        if claims.iter().any(|claim| claim.lock_mode != LockMode::EXCLUSIVE) {
            let layout = self.settings.layout.option().unwrap_or_default();
            return Err(Unsupported::new("shared locks and permits").with_option(layout).into());
        }
        let all_keys = claims.iter().map(|claim| self.keys(&claim.name)).collect::<Result<Vec<_>>>()?;
        let Some(first) = all_keys.first() else { return Ok(BatchResult::All(Vec::new())) };
        let to_error = self.error_for(Op::Claim, (mode != Mode::All).then_some(&claims[0].name));
        let call = |rule| self.claim_hashes_call(claims, &all_keys, mode, rule);
        let (attempt, value) = self.run_claims(&REDISSON_CLAIM, first.plain(), call, &to_error).await?;
        let value = self.witnesses.record(claims[0].id, value, self.clock.now()).map_err(&to_error)?;
        let result = match parse_reply(claims, &all_keys, value).map_err(to_error)? {
            Ok(result) => result,
            Err((claim, rejection)) => return Err(rejection.into_error(&self.settings.label, claim)),
        };
        if matches!(result, BatchResult::All(_)) {
            self.confirm_grants(&attempt, &claims.iter().collect::<Vec<_>>()).await?;
        }
        Ok(result)
    }

    fn claim_hashes_call(
        &self,
        claims: &[Claim],
        all_keys: &[Keys],
        mode: Mode,
        rule: KeyRule,
    ) -> Result<Cmd> {
        check_one_slot(all_keys, rule)?;
        let layout = self.settings.layout;
        let waiter =
            claims.first().filter(|claim| mode != Mode::All && claim.queue_policy != QueuePolicy::Now);
        let mut call = REDISSON_CLAIM.call(4 * claims.len() + waiter.iter().len(), 500 * claims.len());
        for (claim, keys) in claims.iter().zip(all_keys) {
            append_claim_keys(claim, keys, layout, rule, &mut call);
        }
        call.arg(waiter.and(all_keys.first()).map(Keys::witness));
        call.arg(self.cluster_flag()).arg(mode as u8);
        for claim in claims {
            call.arg(encode_claim(claim, layout));
        }
        call.arg(waiter.and_then(|claim| self.witnesses.seen_by(claim)));
        Ok(call)
    }
}

fn parse_reply<'a>(
    claims: &'a [Claim],
    all_keys: &[Keys],
    value: Value,
) -> error::Result<Result<BatchResult, (&'a Claim, Rejection)>> {
    let mut reply = Reply::new(value)?;
    let at = ServerTime::from_micros(reply.unsigned()?);
    let verdict = reply.text()?;
    let status = |state, cursor| ClaimStatus { state, cursor, server_time: Some(at) };
    if verdict == "granted" {
        let mut grants = Reply::new(reply.next()?)?;
        let statuses = claims.iter().map(|claim| {
            Ok(status(State::Granted(parse_grant(grants.next()?)?), Watch::Hold(claim.id).cursor()))
        });
        return Ok(Ok(BatchResult::All(statuses.collect::<error::Result<_>>()?)));
    }
    let index = usize::try_from(reply.unsigned()?).unwrap_or(usize::MAX);
    let Some((claim, keys)) = claims.get(index).zip(all_keys.get(index)) else {
        return Err(Failure::malformed("a result for a claim that was not sent"));
    };
    let status = match verdict.as_str() {
        "late" => return Ok(Err((claim, Rejection::Late))),
        "exhausted" => return Ok(Err((claim, Rejection::NoTokenLeft))),
        "spent" => status(State::Spent, Cursor::default()),
        "refused" => status(State::Refused { counter: token(reply.unsigned()?)? }, Cursor::default()),
        "blocked" => {
            let lock = HashLock::parse(keys.plain(), at, reply.next()?)?;
            let cursor = lock.cursor(WAITER_CURSOR);
            match lock {
                HashLock::Cooldown { cooldown, .. } => status(State::Closed(cooldown), cursor),
                lock => status(State::Waiting { ahead: Some(1), retry_after: lock.left() }, cursor),
            }
        }
        _ => return Err(Failure::malformed("unknown claim state")),
    };
    Ok(Ok(BatchResult::None { index, status }))
}

fn parse_grant(value: Value) -> error::Result<Grant> {
    let mut reply = Reply::new(value)?;
    let first = reply.unsigned()?;
    let run = reply.unsigned()?;
    let left = reply.unsigned()?;
    Ok(Grant {
        token: token(first)?,
        tokens: u32::try_from(run).unwrap_or(1),
        ttl: Duration::from_millis(left),
    })
}

fn token(number: u64) -> error::Result<Token> {
    Token::new(number).ok_or_else(|| Failure::malformed("a token is out of range"))
}
