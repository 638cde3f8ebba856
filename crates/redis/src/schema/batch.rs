//! Encodes batches of claims and releases, and parses their replies.

use std::io::Write as _;

use leasehold_core::{Claim, ClaimId, LockName, Token};
use redis::{Cmd, RedisWrite as _, Value};

use crate::error::{Failure, Result};
use crate::schema::claim::{append_lease, append_time_range, is_same_lease};
use crate::schema::keys::{KeyRule, Keys, append_joined, hex_digits};
use crate::schema::reply::Reply;
use crate::schema::script::{CLAIM_BATCH, RELEASE_BATCH};

/// The expected size of one request's keys and id.
const BYTES_PER_REQUEST: usize = 112;

/// Builds the call of claim_batch.lua, and returns it with the batch's tombstone. Returns `None` if a name has no valid keys.
pub(crate) fn claims(prefix: &str, rule: KeyRule, claims: &[&Claim]) -> Option<(Cmd, String)> {
    let first = claims.first()?;
    let keys = Keys::of(prefix, &first.name).ok()?;
    let tombstone = keys.batch_tombstone(first.id);
    let mut call = CLAIM_BATCH.call(2 * claims.len() + 2, BYTES_PER_REQUEST * claims.len() + 320);
    append_keys(prefix, claims.iter().map(|claim| &claim.name), &mut call)?;
    call.arg(&tombstone).arg(&*keys.token_counter(rule));
    append_ids(claims.iter().map(|claim| claim.id), &mut call);
    let seen = claims.iter().filter_map(|claim| claim.seen).max();
    append_time_range(seen, claims.iter().filter_map(|claim| claim.not_after).min(), &mut call);
    let mut position = 0;
    for run in claims.chunk_by(|one, next| is_same_lease(one, next)) {
        position += run.len();
        append_lease(run[0], None, call.arg(position));
    }
    Some((call, tombstone))
}

/// Builds the call of release_batch.lua. Returns `None` if a name has no valid keys.
pub(crate) fn releases(prefix: &str, leases: &[&(LockName, ClaimId)]) -> Option<Cmd> {
    let mut call = RELEASE_BATCH.call(2 * leases.len(), BYTES_PER_REQUEST * leases.len());
    append_keys(prefix, leases.iter().map(|(name, _)| name), &mut call)?;
    append_ids(leases.iter().map(|(_, id)| *id), &mut call);
    Some(call)
}

/// Appends all plain keys, and then all index keys.
fn append_keys<'a>(
    prefix: &str,
    names: impl Iterator<Item = &'a LockName> + Clone,
    call: &mut Cmd,
) -> Option<()> {
    for name in names.clone() {
        append_joined(&[prefix.as_bytes(), name.as_str().as_bytes()], call);
    }
    let mut buffer = String::new();
    for name in names {
        let keys = Keys::reusing(buffer, prefix, name).ok()?;
        keys.append_index(call);
        buffer = keys.base;
    }
    Some(())
}

fn append_ids(ids: impl Iterator<Item = ClaimId>, call: &mut Cmd) {
    let mut arg = call.writer_for_next_arg();
    // Writing to a command cannot fail.
    ids.for_each(|id| drop(arg.write_all(&hex_digits(id))));
}

/// Which requests of a batch were served. Positions count from 1.
#[derive(Debug)]
pub(crate) struct BatchReply {
    token: Option<Token>,
    /// `None` if the whole batch was declined.
    declined: Option<Vec<Value>>,
}

impl BatchReply {
    pub(crate) const DECLINED: Self = Self { token: None, declined: None };

    pub(crate) fn of_claims(value: Value) -> Result<Self> {
        if value == Value::Nil {
            return Ok(Self::DECLINED);
        }
        let mut reply = Reply::new(value)?;
        let token =
            Token::new(reply.unsigned()?).ok_or_else(|| Failure::malformed("a token is out of range"))?;
        Self::new(Some(token), reply)
    }

    pub(crate) fn of_releases(value: Value) -> Result<Self> {
        if value == Value::Nil { Ok(Self::DECLINED) } else { Self::new(None, Reply::new(value)?) }
    }

    fn new(token: Option<Token>, positions: Reply) -> Result<Self> {
        let declined: Vec<Value> = positions.rest().collect();
        if !declined.iter().all(|position| matches!(position, Value::Int(_))) {
            return Err(Failure::malformed("a position in a batch is not a number"));
        }
        Ok(Self { token, declined: Some(declined) })
    }

    pub(crate) fn served(&self, position: i64) -> bool {
        self.declined.as_ref().is_some_and(|declined| !declined.contains(&Value::Int(position)))
    }

    /// Returns the token of a claim that was granted.
    pub(crate) fn token_of(&self, position: i64) -> Option<Token> {
        self.token.filter(|_| self.served(position))
    }
}
