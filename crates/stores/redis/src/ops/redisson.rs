//! The lock operations for Redisson's layout: exclusive locks without a queue. Each method is the counterpart of one
//! for the default layout, which calls it.

mod acquire;
mod list;
mod wait;

use std::time::Duration;

use leasehold_core::{
    ClaimId, LockName, MAX_DURATION, Op, Owner, Release, ReleaseMode, Renew, Result, ServerTime, Snapshot,
};
use redis::Cmd;

use super::Context;
use crate::error;
use crate::schema::claim::millis;
use crate::schema::keys::hex;
use crate::schema::redisson::{cluster_flag, encode_renewal};
use crate::schema::reply::{Reply, number};
use crate::schema::script::{REDISSON_END_COOLDOWN, REDISSON_INSPECT, REDISSON_RELEASE, REDISSON_RENEW};
use crate::state::redisson::HashLock;

impl Context {
    fn cluster_flag(&self) -> &'static str {
        cluster_flag(self.router.is_cluster())
    }

    /// Builds the renewal of these leases. It extends the tombstones that are given, which are all or none.
    pub(super) fn renew_hashes_call(&self, batch: &[&Renew], tombstones: &[String]) -> Cmd {
        let mut call = REDISSON_RENEW.call(batch.len() + tombstones.len(), 200 * batch.len());
        for renew in batch {
            call.arg(self.plain_key(&renew.claim.name));
        }
        call.arg(tombstones).arg(self.cluster_flag());
        for renew in batch {
            call.arg(encode_renewal(renew));
        }
        call
    }

    pub(super) async fn release_hash(
        &self,
        name: &LockName,
        id: ClaimId,
        mode: Option<ReleaseMode>,
    ) -> Result<Release> {
        let keys = self.keys(name)?;
        let (lasting, note) = match &mode {
            Some(ReleaseMode::Closed { lasting, note }) => (MAX_DURATION.min(*lasting), note.text()),
            Some(ReleaseMode::Open) | None => (Duration::ZERO, None),
        };
        let args = [self.cluster_flag(), &hex(id), &millis(lasting), note.unwrap_or("")].map(Vec::from);
        let keys = [keys.plain().to_owned(), keys.tombstone(id)];
        let held = self.router.run(&REDISSON_RELEASE, &keys, &args).await.and_then(|held| number(&held));
        let held = held.map_err(self.error_for(Op::Release, Some(name)))?;
        Ok(if held == 1 { Release::Released } else { Release::NotHeld })
    }

    pub(super) async fn end_hash_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let key = self.keys(name)?.plain().to_owned();
        let ended = async {
            match self.read_hash(&key).await? {
                (HashLock::Cooldown { cooldown, token }, _) if cooldown.by.id() == by.id() => {
                    let args = [self.cluster_flag(), &token.to_string()].map(Vec::from);
                    Ok(number(&self.router.run(&REDISSON_END_COOLDOWN, &[key], &args).await?)? == 1)
                }
                _ => Ok(false),
            }
        };
        ended.await.map_err(self.error_for(Op::Release, Some(name)))
    }

    pub(super) async fn inspect_hash(&self, name: &LockName) -> Result<Snapshot> {
        let read = self.read_hash(self.keys(name)?.plain()).await;
        let (lock, at) = read.map_err(self.error_for(Op::Inspect, Some(name)))?;
        Ok(lock.into_snapshot(name, at))
    }

    async fn read_hash(&self, key: &str) -> error::Result<(HashLock, ServerTime)> {
        let mut reply = Reply::new(self.router.run(&REDISSON_INSPECT, &[key.to_owned()], &[]).await?)?;
        let at = ServerTime::from_micros(reply.unsigned()?);
        Ok((HashLock::parse(key, at, reply.next()?)?, at))
    }
}
