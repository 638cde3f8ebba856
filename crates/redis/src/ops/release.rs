//! Releases leases, withdraws waiters and ends cooldowns.

use std::sync::Arc;

use leasehold_core::{ClaimId, LockName, MAX_DURATION, Op, Owner, Release, ReleaseMode, Result};
use redis::{RedisWrite as _, Value};

use super::Context;
use crate::error::Fail;
use crate::schema::claim::millis;
use crate::schema::keys::Hex;
use crate::schema::owner::Packed;
use crate::schema::reply::{Answer, number};
use crate::schema::script::{END_COOLDOWN, RELEASE};
use crate::watch::registry::Ear;

impl Context {
    /// Ends a claim, in a batch if the client is busy.
    pub(crate) async fn release(
        self: &Arc<Self>,
        name: &LockName,
        id: ClaimId,
        leave: ReleaseMode,
    ) -> Result<Release> {
        let _under_way = self.batches.under_way();
        let fails = self.failed(Op::Release, Some(name));
        if leave == ReleaseMode::Open && self.release_in_batch(name, id).await.map_err(fails)? {
            self.wakes.forget(id);
            return Ok(Release::Released);
        }
        Box::pin(self.release_alone(name, id, leave)).await
    }

    async fn release_alone(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        let keys = self.keys(name)?;
        let fails = self.failed(Op::Release, Some(name));
        let untold = self.untold(&keys, &[]);
        let Self { servers, wakes, .. } = self;
        let mut route = servers.route(keys.plain());
        let value = loop {
            let visit = route.here().await.map_err(&fails)?;
            let Ear { channel, .. } = wakes.ear(&visit.node, servers.slot(keys.plain()));
            let mut call = RELEASE.call(3 + untold.len(), 3 * keys.base.len() + 200);
            keys.tell(&mut call);
            keys.tell_tombstone(id, &mut call);
            call.arg(&untold);
            call.write_arg_fmt(Hex(id));
            call.arg(&*channel);
            if let ReleaseMode::Closed { lasting, note } = &leave {
                call.arg(millis((*lasting).min(MAX_DURATION))).arg(note.text().unwrap_or(""));
            }
            match visit.run(&RELEASE, &call).await {
                Ok(value) => break value,
                Err(fail) => route.turn(&visit, fail).await.map_err(&fails)?,
            }
        };
        wakes.forget(id);
        // The fast path returns just this integer.
        if value == Value::Int(1) {
            return Ok(Release::Released);
        }
        match Answer::new(value).and_then(|mut answer| answer.text()).map_err(&fails)?.as_str() {
            "R" => Ok(Release::Released),
            "W" => Ok(Release::Withdrawn),
            "O" => Ok(Release::NotHeld),
            // The key has another type, so this claim cannot be holding it.
            "T" => Ok(Release::NotHeld),
            _ => Err(fails(Fail::garbled("unknown release result"))),
        }
    }

    /// Ends a cooldown that `by` started. Returns whether there was one.
    pub(crate) async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let keys = self.keys(name)?;
        let mut all = vec![keys.plain().to_owned(), keys.index()];
        all.extend(self.untold(&keys, &[]));
        let ended = self.servers.run(&END_COOLDOWN, &all, &[Packed(by).to_string().into_bytes()]).await;
        Ok(ended.and_then(|ended| number(&ended)).map_err(self.failed(Op::Release, Some(name)))? == 1)
    }
}
