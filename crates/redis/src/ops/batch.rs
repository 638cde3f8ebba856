//! Sends fresh claims and settled releases, many in one script where possible.
//!
//! Most of the server's cost per lock is fixed: starting the script, reading the clock, taking a token and receiving the
//! owner. A batch pays it once. It serves only uncontended plain leases, and what it declines is then sent alone.

use std::sync::Arc;

use futures_util::future::join_all;
use leasehold_core::{Claim, ClaimId, ClaimStatus, LockName, OnResult, Op, Release, Result, State};
use redis::{Cmd, Value};

use super::Context;
use super::acquire::Submission;
use crate::error;
use crate::schema::batch::{self, BatchReply};
use crate::schema::claim::{ClaimReply, is_fast_path};
use crate::schema::keys::KeyRule;
use crate::schema::script::{CLAIM_BATCH, RELEASE_BATCH, Script};

/// The maximum batch size. A larger batch would block the server for too long.
const MAX_BATCH: usize = 64;

impl Context {
    pub(crate) async fn claim_fresh(
        self: &Arc<Self>,
        claims: &[Claim],
        on_result: OnResult<'_, ClaimStatus>,
    ) {
        self.open_direct_if_wanted();
        if let [claim] = claims {
            return on_result(0, self.claim_alone(claim).await);
        }
        let groups = self.group(claims.len(), |at| is_fast_path(&claims[at]).then_some(&claims[at].name));
        join_all(groups.into_iter().map(|group| self.claim_group(claims, group, on_result))).await;
    }

    pub(crate) async fn release_settled(
        &self,
        leases: &[(LockName, ClaimId)],
        on_result: OnResult<'_, Release>,
    ) {
        if let [(name, id)] = leases {
            return on_result(0, self.release_alone(name, *id).await);
        }
        let groups = self.group(leases.len(), |at| Some(&leases[at].0));
        join_all(groups.into_iter().map(|group| self.release_group(leases, group, on_result))).await;
    }

    /// Splits the indices of `count` requests into batches and groups of one. `name` is `None` for a request that no
    /// batch can serve.
    fn group<'a>(&self, count: usize, name: impl Fn(usize) -> Option<&'a LockName>) -> Vec<Vec<usize>> {
        let allows_batches = self.allows_batches();
        let (mut groups, mut batched) = (Vec::new(), Vec::with_capacity(count));
        for at in 0..count {
            match name(at).filter(|name| allows_batches && !self.contended.contains(name)) {
                Some(name) => batched.push((at, name)),
                None => groups.push(vec![at]),
            }
        }
        for together in self.batch_rule().split(batched, |(_, name)| self.plain_key(name)) {
            groups.extend(together.chunks(MAX_BATCH).map(|batch| batch.iter().map(|(at, _)| *at).collect()));
        }
        groups
    }

    /// Returns the rule by which batches are formed, before the server has been asked for its own.
    fn batch_rule(&self) -> KeyRule {
        if self.router.is_cluster() { KeyRule::SameSlot } else { KeyRule::Declared }
    }

    async fn claim_alone(self: &Arc<Self>, claim: &Claim) -> Result<ClaimStatus> {
        let submission = if self.skips_tombstones() { Submission::Fresh } else { Submission::Ordinary };
        let status = self.acquire(claim, submission).await?;
        self.contended.set(&claim.name, !(is_fast_path(claim) && matches!(status.state, State::Granted(_))));
        Ok(status)
    }

    async fn claim_group(
        self: &Arc<Self>,
        claims: &[Claim],
        mut group: Vec<usize>,
        on_result: OnResult<'_, ClaimStatus>,
    ) {
        if group.len() > 1 {
            let members: Vec<&Claim> = group.iter().map(|at| &claims[*at]).collect();
            let reply = self.claim_batch(&members).await;
            let mut position = 0;
            group.retain(|at| {
                position += 1;
                let claim = &claims[*at];
                let result = match &reply {
                    Ok(reply) => reply
                        .token_of(position)
                        .map(|token| Ok(ClaimReply::fast_grant(claim, token).into_status(claim, 0))),
                    Err(failure) => Some(Err(self.error_for(Op::Claim, Some(&claim.name))(failure.clone()))),
                };
                result.map(|result| on_result(*at, result)).is_none()
            });
        }
        join_all(
            group.into_iter().map(|at| async move { on_result(at, self.claim_alone(&claims[at]).await) }),
        )
        .await;
    }

    async fn claim_batch(&self, claims: &[&Claim]) -> error::Result<BatchReply> {
        // A name that has no valid keys fails when it is sent alone.
        let Some((call, tombstone)) = batch::claims(self.prefix(), self.batch_rule(), claims) else {
            return Ok(BatchReply::DECLINED);
        };
        self.unanswered.insert(&tombstone, claims.iter().map(|claim| claim.id).collect(), self.clock.now());
        let reply = self.run_batch(&tombstone, &CLAIM_BATCH, &call).await;
        if !reply.as_ref().is_err_and(error::Failure::is_unknown) {
            self.unanswered.remove(&tombstone);
        }
        BatchReply::of_claims(reply?)
    }

    async fn release_group(
        &self,
        leases: &[(LockName, ClaimId)],
        mut group: Vec<usize>,
        on_result: OnResult<'_, Release>,
    ) {
        if group.len() > 1 {
            let members: Vec<&(LockName, ClaimId)> = group.iter().map(|at| &leases[*at]).collect();
            let reply = self.release_batch(&members).await;
            let mut position = 0;
            group.retain(|at| {
                position += 1;
                let name = &leases[*at].0;
                match &reply {
                    Ok(reply) if reply.served(position) => on_result(*at, Ok(Release::Released)),
                    Ok(_) => {
                        self.contended.set(name, true);
                        return true;
                    }
                    Err(failure) => {
                        on_result(*at, Err(self.error_for(Op::Release, Some(name))(failure.clone())))
                    }
                }
                false
            });
        }
        join_all(group.into_iter().map(|at| async move {
            let (name, id) = &leases[at];
            on_result(at, self.release_alone(name, *id).await);
        }))
        .await;
    }

    async fn release_batch(&self, leases: &[&(LockName, ClaimId)]) -> error::Result<BatchReply> {
        let (Some(call), [(first, _), ..]) = (batch::releases(self.prefix(), leases), leases) else {
            return Ok(BatchReply::DECLINED);
        };
        BatchReply::of_releases(self.run_batch(&self.plain_key(first), &RELEASE_BATCH, &call).await?)
    }

    /// Runs a batch on the server that stores `key`. Returns nil if the server did not take it.
    async fn run_batch(&self, key: &str, script: &Script, call: &Cmd) -> error::Result<Value> {
        let mut route = self.router.route(key);
        let attempt = route.next_attempt().await?;
        if attempt.conn.safe_key_rule() == KeyRule::SameTag {
            return Ok(Value::Nil);
        }
        match attempt.run(script, call).await {
            Err(failure) if failure.is_unknown() => {
                Err(route.on_failure(&attempt, failure.clone()).await.err().unwrap_or(failure))
            }
            // The server may have rejected just one key, or redirected the slot. Single requests handle both.
            reply => Ok(reply.unwrap_or(Value::Nil)),
        }
    }
}
