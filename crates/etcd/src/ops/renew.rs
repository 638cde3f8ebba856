//! Renewals: a keep-alive for the etcd lease, then a write transaction that checks that the claim's key
//! exists.
//!
//! Neither is sufficient alone. etcd before 3.4.38, 3.5.23 and 3.6.5 may acknowledge a keep-alive for a
//! revoked lease, and the transaction extends nothing. The two must also complete in the same Raft term.

use std::time::Duration;

use leasehold_core::{LockDelay, Op, Renew, Renewal, Result as StoreResult, Tenure, WAITER_TTL, fault};

use crate::claims::{PROOFS, remembered, unproved, writes_nothing};
use crate::client::{Done, counts, created_at, only, puts, reads};
use crate::fail::{Fail, Result, What};
use crate::holds::Granted;
use crate::keys::Own;
use crate::line::token;
use crate::proto::{RequestOp, TxnRequest};
use crate::store::{EtcdStore, Shared};
use crate::value::Value;

impl EtcdStore {
    pub(crate) async fn renew_one(&self, renew: &Renew) -> StoreResult<Renewal> {
        let Renew { claim, tenure, .. } = renew;
        let fails = self.failed(Op::Renew, Some(&claim.name));
        let keys = self.keys(&claim.name);
        let own = keys.own(claim.id);
        let renewed = self.prolong(renew, &own).await.map_err(fails)?;
        let Some(ttl) = renewed else {
            let held = self.0.holds.granted(claim.id).is_some_and(|granted| is(&granted, tenure));
            if held {
                self.0.wakes.forget(&keys.line, &own.key, claim.id);
                // The key may have been deleted while its lease still exists.
                self.revoke(&own, claim.id).await;
            }
            return Ok(Renewal::Lost);
        };
        Ok(Renewal::Kept { ttl, server_time: None })
    }

    /// Renews a lease and returns its new TTL, or `None` if it is lost.
    async fn prolong(&self, renew: &Renew, own: &Own) -> Result<Option<Duration>> {
        let Renew { claim, tenure, .. } = renew;
        let Shared { link, holds, clock, .. } = &*self.0;
        let sent = clock.now();
        let known = match holds.granted(claim.id) {
            Some(known) => known,
            // Another process acquired this lease.
            None => match self.find(renew, own).await? {
                Some(found) => found,
                None => return Ok(None),
            },
        };
        if !is(&known, tenure) {
            return Ok(None);
        }
        let held = sent.since(known.since);
        let value = known.value.clone().renewed(tenure, held);
        let known_short = known.short;
        let Some(ttl) = self.keep(renew, own, known_short, &value).await? else { return Ok(None) };
        let granted = Granted { until: sent.after(ttl), short: false, value, ..known };
        holds.note(claim.id, |hold| hold.granted = Some(granted));
        if known_short {
            // The key has moved to the full lease and kept its create revision, so the old lease has no keys.
            link.revoke(own.place).await?;
            if claim.aftermath != LockDelay::NONE {
                link.revoke(own.after_place).await?;
            }
            holds.note(claim.id, |hold| hold.place = false);
        }
        Ok(Some(ttl))
    }

    /// Sends the keep-alive and the confirming transaction, and retries until both complete in the same Raft
    /// term.
    async fn keep(&self, renew: &Renew, own: &Own, short: bool, value: &Value) -> Result<Option<Duration>> {
        let Renew { claim, .. } = renew;
        let Shared { link, holds, .. } = &*self.0;
        let keys = self.keys(&claim.name);
        for _ in 0..PROOFS {
            // Extend the lock delay first, so that it outlives the lease even if a later step fails.
            let most = claim.ttl.max(WAITER_TTL);
            let after = self.leaves_later(claim, &keys, own, most).await?;
            let kept = if short {
                // The first renewal replaces the short lease with one that has the full TTL.
                holds.note(claim.id, |hold| hold.lease = true);
                Some(link.grant(own.lease, claim.ttl).await?)
            } else {
                link.keep_alive(own.lease).await?
            };
            let Some(kept) = kept else { return self.gone(renew, own).await };
            if fault!("etcd_renewed_by_keep_alive") && !short {
                return Ok(Some(kept.ttl));
            }
            let done = self.owns(renew, own, value.to_bytes(), after.puts).await?;
            if !done.succeeded {
                link.revoke(own.lease).await?;
                return Ok(None);
            }
            if after.terms.into_iter().chain([kept.term]).all(|term| counts(term, done.term)) {
                return Ok(Some(kept.ttl));
            }
        }
        Err(unproved())
    }

    /// Reads the state of a grant that this client has no record of.
    async fn find(&self, renew: &Renew, own: &Own) -> Result<Option<Granted>> {
        let Shared { clock, .. } = &*self.0;
        let now = clock.now();
        let view = self.view(&self.keys(&renew.claim.name), own).await?;
        let Some((_, member, value)) = view.mine(own, renew.claim.id)? else { return Ok(None) };
        if !value.holds() {
            return Ok(None);
        }
        let short = member.lease == own.place;
        let since = now.before(value.held);
        Ok(Some(Granted { created: member.created, since, until: now, short, value: value.clone() }))
    }

    /// Checks that this tenure's key exists and updates its value. Always writes, because old etcd versions
    /// may serve stale reads.
    async fn owns(&self, renew: &Renew, own: &Own, value: Vec<u8>, after: Vec<RequestOp>) -> Result<Done> {
        let Shared { link, spent, clock, .. } = &*self.0;
        let Renew { claim, tenure, .. } = renew;
        let compare = vec![created_at(&own.key, tenure.token.as_i64())];
        let mark = match spent.lease(link, clock, remembered(claim.ttl)).await {
            Ok(mark) => Some(mark),
            Err(fail) if fail.is_full() => None,
            Err(fail) => return Err(fail),
        };
        let success = mark.map(|mark| {
            let puts = [puts(&own.key, value, own.lease), puts(&own.spent, Vec::new(), mark)];
            puts.into_iter().chain(after).collect()
        });
        let full = success.is_none();
        let success = success.unwrap_or_else(|| writes_nothing(own));
        let txn = TxnRequest { compare: compare.clone(), success, failure: vec![reads(only(&own.key))] };
        match link.txn(txn).await {
            Ok(done) => Ok(done),
            Err(fail) if (fail.is_full() && !full) || fail.what() == What::NoLease => {
                if fail.what() == What::NoLease {
                    spent.forget().await;
                }
                let success = writes_nothing(own);
                let done = link.txn(TxnRequest { compare, success, ..TxnRequest::default() }).await?;
                // The key exists, but may not be attached to the lease that was refreshed.
                if done.succeeded && fail.what() == What::NoLease { Err(fail.unknown()) } else { Ok(done) }
            }
            Err(fail) => Err(fail),
        }
    }

    /// Confirms that the key is gone after its etcd lease was not found.
    async fn gone(&self, renew: &Renew, own: &Own) -> Result<Option<Duration>> {
        let compare = vec![created_at(&own.key, renew.tenure.token.as_i64())];
        let txn = TxnRequest { compare, success: writes_nothing(own), ..TxnRequest::default() };
        if self.0.link.txn(txn).await?.succeeded {
            return Err(Fail::garbled("a key still exists although its lease is gone"));
        }
        Ok(None)
    }
}

/// Returns whether `tenure` belongs to this grant.
fn is(granted: &Granted, tenure: &Tenure) -> bool {
    token(granted.created) == Some(tenure.token)
}
