//! Releases: write the tombstone, revoke the claim's etcd leases, and optionally start a cooldown.

use std::time::Duration;

use leasehold_core::{
    ClaimId, LockName, MAX_DURATION, Note, Owner, Release, ReleaseMode, StoreErrorKind, TOMBSTONE_TTL, fault,
};

use crate::client::{absent, changed_at, present, puts, takes, takes_all};
use crate::fail::{Fail, Result, What};
use crate::keys::{Keys, Own};
use crate::line::{Member, Shut};
use crate::proto::TxnRequest;
use crate::store::{EtcdStore, Shared};
use crate::value::Value;

const ROUNDS: usize = 8;

impl EtcdStore {
    pub(crate) async fn end(&self, name: &LockName, id: ClaimId, leave: &ReleaseMode) -> Result<Release> {
        let keys = self.keys(name);
        let own = keys.own(id);
        self.0.wakes.forget(&keys.line, &own.key, id);
        let released = match leave {
            ReleaseMode::Closed { lasting, note } if !lasting.is_zero() => {
                self.end_shut(&keys, &own, id, (*lasting).min(MAX_DURATION), note).await?
            }
            ReleaseMode::Open | ReleaseMode::Closed { .. } => None,
        };
        let released = match released {
            Some(released) => released,
            None => self.end_open(&keys, &own, id).await?,
        };
        self.revoke(&own, id).await;
        Ok(released)
    }

    /// Deletes the cooldown keys that `by` started. Waiters see that through their watch.
    pub(crate) async fn end_cooldowns(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let link = &self.0.link;
        let view = self.look(&self.keys(name)).await?;
        let mut ended = false;
        for shut in view.shut.iter().filter(|shut| shut.by.id() == by.id()) {
            let txn = TxnRequest {
                compare: vec![changed_at(&shut.key, shut.modified)],
                success: vec![takes(&shut.key)],
                ..TxnRequest::default()
            };
            let done = link.txn(txn).await?;
            if done.succeeded || done.repeated {
                ended = true;
                // No other cooldown uses this lease, and it expires by itself if this fails.
                drop(link.revoke(shut.lease).await);
            }
        }
        Ok(ended)
    }

    async fn end_open(&self, keys: &Keys, own: &Own, id: ClaimId) -> Result<Release> {
        let Shared { link, spent, clock, .. } = &*self.0;
        let mut full = false;
        for _ in 0..ROUNDS {
            let mark = match spent.lease(link, clock, TOMBSTONE_TTL).await {
                _ if full => None,
                Ok(lease) => Some(puts(&own.spent, Vec::new(), lease)),
                // A full cluster rejects new keys but accepts deletions, so release without a tombstone.
                Err(fail) if fail.is_full() => None,
                Err(fail) => return Err(fail),
            };
            let mark = mark.filter(|_| !fault!("etcd_no_tombstone"));
            let (first, end) = keys.afters(own);
            // Delete the deferred cooldowns only if the claim's key exists. If it has already expired, they
            // must stay in effect.
            let takes = [takes_all(&first, &end), takes(&own.key)].into_iter();
            let txn = TxnRequest {
                compare: vec![present(&own.key)],
                success: takes.chain(mark.clone()).collect(),
                failure: mark.into_iter().collect(),
            };
            match link.txn(txn).await {
                Ok(done) if !done.succeeded && done.repeated => return Err(Fail::lost_reply()),
                Ok(done) if !done.succeeded => return Ok(Release::NotHeld),
                Ok(mut done) => {
                    for left in done.deleted()? {
                        link.revoke(left.lease).await?;
                    }
                    return Ok(released(&done.deleted()?.into_iter().next(), id));
                }
                Err(fail) if fail.what() == What::NoLease => spent.forget().await,
                Err(fail) if fail.is_full() && !full => full = true,
                Err(fail) => return Err(fail),
            }
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "new etcd leases expired before they could be used"))
    }

    /// Releases a lease and starts a cooldown atomically. Returns `None` if the claim does not hold the lock.
    async fn end_shut(
        &self,
        keys: &Keys,
        own: &Own,
        id: ClaimId,
        lasting: Duration,
        note: &Note,
    ) -> Result<Option<Release>> {
        let Shared { link, spent, clock, .. } = &*self.0;
        for _ in 0..ROUNDS {
            let view = self.view(keys, own).await?;
            let Some((_, Member { modified, .. }, value)) = view.mine(own, id)? else { return Ok(None) };
            if !value.holds() {
                return Ok(None);
            }
            let mut compare = vec![changed_at(&own.key, *modified)];
            let mark = spent.lease(link, clock, TOMBSTONE_TTL).await?;
            let (first, end) = keys.afters(own);
            let mut success =
                vec![takes_all(&first, &end), takes(&own.key), puts(&own.spent, Vec::new(), mark)];
            let shut = view.shut.iter().find(|shut| shut.key == keys.shut);
            let stands = match shut {
                Some(shut) => link.left(shut.lease).await?.map(|left| shut.closure(Some(left)).left),
                None => None,
            };
            // A shorter cooldown must not replace a longer one.
            let longer = stands.is_none_or(|stands| lasting > stands);
            let mut lease = None;
            if longer {
                let id = link.grant(0, lasting).await?.id;
                lease = Some(id);
                success.push(puts(&keys.shut, Shut::value(lasting, &value.owner, note), id));
                if shut.is_none() {
                    compare.push(absent(&keys.shut));
                }
            }
            match link.txn(TxnRequest { compare, success, ..TxnRequest::default() }).await {
                Ok(mut done) if done.succeeded => {
                    for left in done.deleted()? {
                        link.revoke(left.lease).await?;
                    }
                    return Ok(Some(Release::Released));
                }
                // The cooldown may have been written under the new lease, which must not be revoked.
                Ok(done) if done.repeated => return Err(Fail::lost_reply()),
                Ok(_) => {}
                Err(fail) if fail.what() == What::NoLease => spent.forget().await,
                Err(fail) => return Err(fail),
            }
            if let Some(lease) = lease {
                link.revoke(lease).await?;
            }
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the queue changed on every attempt"))
    }
}

fn released(was: &Option<crate::proto::KeyValue>, id: ClaimId) -> Release {
    match was.as_ref().and_then(|kv| Value::parse(&kv.value)) {
        Some(value) if value.id == id && value.holds() => Release::Released,
        Some(value) if value.id == id => Release::Withdrawn,
        _ => Release::NotHeld,
    }
}
