//! Encodes batches of claims and releases, and parses their replies.

use std::io::Write as _;

use leasehold_core::{Claim, ClaimId, ClaimStatus, Grant, LockName, ServerTime, Token};
use redis::{Cmd, RedisWrite as _, Value};

use crate::config::Layout;
use crate::error::{Failure, Result};
use crate::schema::claim::{
    ClaimReply, append_fast_path, append_lease, append_time_range, is_same_lease, tombstone_millis,
};
use crate::schema::keys::{KeyRule, Keys, append_joined, hex_digits};
use crate::schema::redisson;
use crate::schema::reply::number;
use crate::schema::script::{
    CLAIM_BATCH, CLAIM_FREE, CLAIM_PROPOSED, REDISSON_CLAIM_BATCH, REDISSON_RELEASE_BATCH, RELEASE_BATCH,
    RELEASE_FREE, Script,
};

/// The expected size of one request's keys and id.
const BYTES_PER_REQUEST: usize = 112;
/// The expected size of a lease.
const BYTES_PER_LEASE: usize = 320;

/// One script call that serves a batch.
pub(crate) struct Call {
    pub(crate) script: &'static Script,
    pub(crate) command: Cmd,
    /// The tombstone that the script checks, if it does not check those of the claims.
    pub(crate) tombstone: Option<String>,
}

/// Builds the calls for one server. Its methods return `None` if a name has no valid keys.
pub(crate) struct Encoder<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) layout: Layout,
    pub(crate) rule: KeyRule,
    /// On a quorum node, claims propose their tokens, and claims and releases write tombstones.
    pub(crate) is_quorum_node: bool,
}

impl Encoder<'_> {
    pub(crate) fn claims(&self, claims: &[&Claim]) -> Option<Call> {
        match claims {
            _ if self.is_quorum_node => self.proposals(claims),
            _ if self.layout.is_redisson() => self.hashes(claims),
            [claim] => self.one_claim(claim),
            _ => self.plain_claims(claims),
        }
    }

    fn one_claim(&self, claim: &Claim) -> Option<Call> {
        let keys = self.keys(&claim.name)?;
        let mut command = CLAIM_FREE.call(4, 3 * keys.base.len() + BYTES_PER_LEASE);
        keys.append_to(&mut command);
        keys.append_tombstone(claim.id, &mut command);
        append_fast_path(claim, true, command.arg(&*keys.token_counter(self.rule)));
        Some(Call { script: &CLAIM_FREE, command, tombstone: None })
    }

    fn plain_claims(&self, claims: &[&Claim]) -> Option<Call> {
        let first = claims.first()?;
        let keys = self.keys(&first.name)?;
        let tombstone = keys.batch_tombstone(first.id);
        let names = claims.iter().map(|claim| &claim.name);
        let mut command =
            CLAIM_BATCH.call(2 * claims.len() + 2, BYTES_PER_REQUEST * claims.len() + BYTES_PER_LEASE);
        self.append_plain_keys(names.clone(), &mut command);
        self.with_keys(names, |_, keys| keys.append_index(&mut command))?;
        command.arg(&tombstone).arg(&*keys.token_counter(self.rule));
        append_claims(claims, &mut command, |claim, command| append_lease(claim, None, command));
        Some(Call { script: &CLAIM_BATCH, command, tombstone: Some(tombstone) })
    }

    fn proposals(&self, claims: &[&Claim]) -> Option<Call> {
        let names = claims.iter().map(|claim| &claim.name);
        let mut command =
            CLAIM_PROPOSED.call(4 * claims.len(), 2 * BYTES_PER_REQUEST * claims.len() + BYTES_PER_LEASE);
        self.append_plain_keys(names.clone(), &mut command);
        self.with_keys(names.clone(), |_, keys| keys.append_index(&mut command))?;
        self.with_keys(names.clone(), |at, keys| keys.append_tombstone(claims[at].id, &mut command))?;
        self.with_keys(names, |_, keys| keys.append_proposal_counter(&mut command))?;
        append_claims(claims, &mut command, |claim, command| {
            append_lease(claim, None, command);
            command.arg(tombstone_millis(claim)).arg(claim.proposed.map_or(0, Token::get));
        });
        Some(Call { script: &CLAIM_PROPOSED, command, tombstone: None })
    }

    fn hashes(&self, claims: &[&Claim]) -> Option<Call> {
        let first = claims.first()?;
        let keys = self.keys(&first.name)?;
        let names = claims.iter().map(|claim| &claim.name);
        let counters = if self.layout == Layout::RedissonFenced { claims.len() } else { 1 };
        let mut command = REDISSON_CLAIM_BATCH
            .call(claims.len() + 1 + counters, BYTES_PER_REQUEST * claims.len() + BYTES_PER_LEASE);
        self.with_keys(names.clone(), |_, keys| command.write_arg(keys.plain().as_bytes()))?;
        let tombstone = (claims.len() > 1).then(|| keys.batch_tombstone(first.id));
        match &tombstone {
            Some(tombstone) => command.write_arg(tombstone.as_bytes()),
            None => keys.append_tombstone(first.id, &mut command),
        }
        self.with_keys(names.take(counters), |at, keys| {
            command.write_arg(redisson::counter(claims[at], keys, self.layout, self.rule).as_bytes());
        })?;
        append_claims(claims, &mut command, redisson::append_lease);
        Some(Call { script: &REDISSON_CLAIM_BATCH, command, tombstone })
    }

    pub(crate) fn releases(&self, leases: &[(&LockName, ClaimId)]) -> Option<Call> {
        let (script, keys_per_lease): (&'static Script, usize) = match leases {
            _ if self.is_quorum_node => (&RELEASE_BATCH, 3),
            _ if self.layout.is_redisson() => (&REDISSON_RELEASE_BATCH, 1),
            [_] => (&RELEASE_FREE, 2),
            _ => (&RELEASE_BATCH, 2),
        };
        let names = leases.iter().map(|(name, _)| *name);
        let mut command = script.call(keys_per_lease * leases.len(), 2 * BYTES_PER_REQUEST * leases.len());
        if self.layout.is_redisson() {
            self.with_keys(names.clone(), |_, keys| command.write_arg(keys.plain().as_bytes()))?;
            command.arg(redisson::cluster_flag(self.rule == KeyRule::SameSlot));
        } else {
            self.append_plain_keys(names.clone(), &mut command);
            self.with_keys(names.clone(), |_, keys| keys.append_index(&mut command))?;
        }
        if self.is_quorum_node {
            self.with_keys(names, |at, keys| keys.append_tombstone(leases[at].1, &mut command))?;
        }
        append_ids(leases.iter().map(|(_, id)| *id), &mut command);
        Some(Call { script, command, tombstone: None })
    }

    fn keys(&self, name: &LockName) -> Option<Keys> {
        Keys::of(self.prefix, name).ok()
    }

    fn append_plain_keys<'a>(&self, names: impl Iterator<Item = &'a LockName>, command: &mut Cmd) {
        names.for_each(|name| append_joined(&[self.prefix.as_bytes(), name.as_str().as_bytes()], command));
    }

    /// Calls `visit` with the index and the keys of each name.
    fn with_keys<'a>(
        &self,
        names: impl Iterator<Item = &'a LockName>,
        mut visit: impl FnMut(usize, &Keys),
    ) -> Option<()> {
        let mut buffer = String::new();
        for (at, name) in names.enumerate() {
            let keys = Keys::reusing(buffer, self.prefix, name).ok()?;
            visit(at, &keys);
            buffer = keys.base;
        }
        Some(())
    }
}

/// Appends the ids, the range of server times, and each run of claims with the same parameters.
fn append_claims(claims: &[&Claim], command: &mut Cmd, append_run: impl Fn(&Claim, &mut Cmd)) {
    append_ids(claims.iter().map(|claim| claim.id), command);
    let seen = claims.iter().filter_map(|claim| claim.seen).max();
    append_time_range(seen, claims.iter().filter_map(|claim| claim.not_after).min(), command);
    let mut position = 0;
    for run in claims.chunk_by(|one, next| is_same_lease(one, next) && one.proposed == next.proposed) {
        position += run.len();
        append_run(run[0], command.arg(position));
    }
}

fn append_ids(ids: impl Iterator<Item = ClaimId>, call: &mut Cmd) {
    let mut arg = call.writer_for_next_arg();
    // Writing to a command cannot fail.
    for id in ids {
        drop(arg.write_all(&hex_digits(id)));
    }
}

/// Which requests of a batch were served. Positions count from 1.
#[derive(Debug)]
pub(crate) struct BatchReply {
    /// The server time of the grants, which is also their token unless they proposed one.
    time: Option<Token>,
    /// `None` if the whole batch was declined.
    declined: Option<Vec<Value>>,
}

impl BatchReply {
    const DECLINED: Self = Self { time: None, declined: None };

    pub(crate) fn of_claims(value: Value) -> Result<Self> {
        let (time, declined) = match value {
            Value::Nil => return Ok(Self::DECLINED),
            Value::Array(mut parts) if !parts.is_empty() => (parts.remove(0), parts),
            time => (time, Vec::new()),
        };
        let time = u64::try_from(number(&time)?).ok().and_then(Token::new);
        Self::new(Some(time.ok_or_else(|| Failure::malformed("a token is out of range"))?), declined)
    }

    pub(crate) fn of_releases(value: Value) -> Result<Self> {
        match value {
            Value::Nil => Ok(Self::DECLINED),
            Value::Int(1) => Self::new(None, Vec::new()),
            Value::Array(declined) => Self::new(None, declined),
            _ => Err(Failure::malformed("unknown release result")),
        }
    }

    fn new(time: Option<Token>, declined: Vec<Value>) -> Result<Self> {
        if !declined.iter().all(|position| matches!(position, Value::Int(_))) {
            return Err(Failure::malformed("a position in a batch is not a number"));
        }
        Ok(Self { time, declined: Some(declined) })
    }

    pub(crate) fn served(&self, position: i64) -> bool {
        self.declined.as_ref().is_some_and(|declined| !declined.contains(&Value::Int(position)))
    }

    /// Returns the grant of a claim that was served, and its server time.
    pub(crate) fn grant_of(&self, position: i64, claim: &Claim) -> Option<(Grant, ServerTime)> {
        let time = self.time.filter(|_| self.served(position))?;
        let grant = Grant { token: claim.proposed.unwrap_or(time), tokens: 1, ttl: claim.ttl };
        Some((grant, ServerTime::from_micros(time.get())))
    }

    /// Returns the status of a claim that was served.
    pub(crate) fn status_of(&self, position: i64, claim: &Claim) -> Option<ClaimStatus> {
        self.grant_of(position, claim).map(|(grant, at)| ClaimReply::granted(grant, at).into_status(claim, 0))
    }
}
