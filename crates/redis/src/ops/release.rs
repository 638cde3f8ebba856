//! Releases leases, withdraws waiters and ends cooldowns.

use std::sync::Arc;

use leasehold_core::{ClaimId, LockName, MAX_DURATION, Op, Owner, Release, ReleaseMode, Result};
use redis::{RedisWrite as _, Value};

use super::Context;
use crate::error::Failure;
use crate::schema::claim::millis;
use crate::schema::keys::Hex;
use crate::schema::owner::EncodedOwner;
use crate::schema::reply::{Reply, number};
use crate::schema::script::{END_COOLDOWN, RELEASE};
use crate::watch::registry::Inbox;

impl Context {
    /// Ends a claim, in a batch if the client is busy.
    pub(crate) async fn release(
        self: &Arc<Self>,
        name: &LockName,
        id: ClaimId,
        mode: ReleaseMode,
    ) -> Result<Release> {
        let _in_flight = self.batches.in_flight();
        let to_error = self.error_for(Op::Release, Some(name));
        if mode == ReleaseMode::Open && self.release_in_batch(name, id).await.map_err(to_error)? {
            self.waiters.unregister(id);
            return Ok(Release::Released);
        }
        Box::pin(self.release_unbatched(name, id, mode)).await
    }

    async fn release_unbatched(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        let keys = self.keys(name)?;
        let to_error = self.error_for(Op::Release, Some(name));
        let Self { router, waiters, .. } = self;
        let mut route = router.route(keys.plain());
        let value = loop {
            let attempt = route.next_attempt().await.map_err(&to_error)?;
            let Inbox { channel, .. } = waiters.inbox(&attempt.node, router.slot(keys.plain()));
            let rule = attempt.conn.safe_key_rule();
            let mut call = RELEASE.call(3 + rule.queue_suffixes().len(), 6 * keys.base.len() + 230);
            keys.append_to(&mut call);
            keys.append_tombstone(id, &mut call);
            keys.append_queue(rule, &mut call);
            call.write_arg_fmt(Hex(id));
            call.arg(&*channel);
            if let ReleaseMode::Closed { lasting, note } = &mode {
                call.arg(millis((*lasting).min(MAX_DURATION))).arg(note.text().unwrap_or(""));
            }
            match attempt.run(&RELEASE, &call).await {
                Ok(value) => break value,
                Err(failure) => route.on_failure(&attempt, failure).await.map_err(&to_error)?,
            }
        };
        waiters.unregister(id);
        // The fast path returns just this integer.
        if value == Value::Int(1) {
            return Ok(Release::Released);
        }
        match Reply::new(value).and_then(|mut reply| reply.text()).map_err(&to_error)?.as_str() {
            "R" => Ok(Release::Released),
            "W" => Ok(Release::Withdrawn),
            "O" => Ok(Release::NotHeld),
            // The key has another type, so this claim cannot be holding it.
            "T" => Ok(Release::NotHeld),
            _ => Err(to_error(Failure::malformed("unknown release result"))),
        }
    }

    /// Ends a cooldown that `by` started. Returns whether there was one.
    pub(crate) async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let keys = self.keys(name)?;
        let mut all = vec![keys.plain().to_owned(), keys.index()];
        all.extend(keys.extra_keys(&[]));
        let ended = self.router.run(&END_COOLDOWN, &all, &[EncodedOwner(by).to_string().into_bytes()]).await;
        Ok(ended.and_then(|ended| number(&ended)).map_err(self.error_for(Op::Release, Some(name)))? == 1)
    }
}
