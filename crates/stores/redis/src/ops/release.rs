//! Releases leases, withdraws waiters and ends cooldowns.

use leasehold_core::{ClaimId, LockName, MAX_DURATION, Op, Owner, Release, ReleaseMode, Result};
use redis::{Cmd, RedisWrite as _, Value};

use super::Context;
use crate::error::{self, Failure};
use crate::schema::claim::millis;
use crate::schema::keys::{KeyRule, Keys, hex_digits};
use crate::schema::owner::EncodedOwner;
use crate::schema::reply::{Reply, number};
use crate::schema::script::{END_COOLDOWN, RELEASE};
use crate::watch::registry::Inbox;

impl Context {
    /// Ends a claim and leaves a tombstone.
    pub(crate) async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        self.contended.set(name, true);
        self.witnesses.forget(id);
        self.stop_batch_of(id).await.map_err(self.error_for(Op::Release, Some(name)))?;
        self.run_release(name, id, Some(mode)).await
    }

    /// Releases one settled lease, which needs no tombstone.
    pub(super) async fn release_alone(&self, name: &LockName, id: ClaimId) -> Result<Release> {
        self.run_release(name, id, (!self.skips_tombstones()).then_some(ReleaseMode::Open)).await
    }

    /// `mode` is `None` for a settled lease.
    async fn run_release(&self, name: &LockName, id: ClaimId, mode: Option<ReleaseMode>) -> Result<Release> {
        if self.is_redisson() {
            return Box::pin(self.release_hash(name, id, mode)).await;
        }
        let keys = self.keys(name)?;
        let to_error = self.error_for(Op::Release, Some(name));
        let Self { router, waiters, .. } = self;
        let mut route = router.route(keys.plain());
        let value = loop {
            let attempt = route.next_attempt().await.map_err(&to_error)?;
            let mut call = release_call(&keys, id, attempt.conn.safe_key_rule());
            if mode.is_some() {
                let Inbox { channel, .. } = waiters.inbox(&attempt.node, router.slot(keys.plain()));
                call.arg(&*channel);
            }
            if let Some(ReleaseMode::Closed { lasting, note }) = &mode {
                call.arg(millis((*lasting).min(MAX_DURATION))).arg(note.text().unwrap_or(""));
            }
            match attempt.run(&RELEASE, &call).await {
                Ok(value) => break value,
                Err(failure) => route.on_failure(&attempt, failure).await.map_err(&to_error)?,
            }
        };
        waiters.unregister(id);
        parse_release(value).map_err(to_error)
    }

    /// Ends a cooldown that `by` started. Returns whether there was one.
    pub(crate) async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        if self.is_redisson() {
            return self.end_hash_cooldown(name, by).await;
        }
        let keys = self.keys(name)?;
        let mut all = vec![keys.plain().to_owned(), keys.index()];
        all.extend(keys.extra_keys(&[]));
        let ended = self.router.run(&END_COOLDOWN, &all, &[EncodedOwner(by).to_string().into_bytes()]).await;
        Ok(ended.and_then(|ended| number(&ended)).map_err(self.error_for(Op::Release, Some(name)))? == 1)
    }
}

/// Builds the release of a settled lease. Any other release has more arguments.
pub(super) fn release_call(keys: &Keys, id: ClaimId, rule: KeyRule) -> Cmd {
    let mut call = RELEASE.call(3 + rule.queue_suffixes().len(), 6 * keys.base.len() + 230);
    keys.append_to(&mut call);
    keys.append_tombstone(id, &mut call);
    keys.append_queue(rule, &mut call);
    call.write_arg(&hex_digits(id));
    call
}

pub(super) fn parse_release(value: Value) -> error::Result<Release> {
    // The fast path returns just this integer.
    if value == Value::Int(1) {
        return Ok(Release::Released);
    }
    match Reply::new(value)?.text()?.as_str() {
        "R" => Ok(Release::Released),
        "W" => Ok(Release::Withdrawn),
        "O" => Ok(Release::NotHeld),
        // The key has another type, so this claim cannot be holding it.
        "T" => Ok(Release::NotHeld),
        _ => Err(Failure::malformed("unknown release result")),
    }
}
