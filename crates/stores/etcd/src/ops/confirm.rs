//! Confirms the leader's response about a lease with a transaction in the same Raft term.

use std::time::Duration;

use leasehold_core::StoreErrorKind;

use crate::conn::Connection;
use crate::conn::client::is_confirmed;
use crate::conn::proto::{RequestOp, TxnRequest};
use crate::conn::txn::{created_at, delete, get, single_key};
use crate::error::{Failure, Result};
use crate::schema::keys::ClaimKeys;

/// How many times to try confirming a lease when the leader changes in between.
pub(crate) const MAX_CONFIRM_ATTEMPTS: usize = 3;

/// Refreshes an etcd lease and confirms it with a transaction in the same Raft term. Returns its TTL, or
/// `None` if the key is gone.
pub(crate) async fn refresh_and_confirm(
    conn: &Connection,
    own: &ClaimKeys,
    lease: i64,
    created: i64,
) -> Result<Option<Duration>> {
    for _ in 0..MAX_CONFIRM_ATTEMPTS {
        let Some(kept) = conn.keep_alive(lease).await? else { return Ok(None) };
        let compare = vec![created_at(&own.key, created)];
        let txn = TxnRequest { compare, success: noop_write(own), ..TxnRequest::default() };
        let result = conn.txn(txn).await?;
        if !result.succeeded {
            return Ok(None);
        }
        if is_confirmed(kept.term, result.term) {
            return Ok(Some(kept.ttl));
        }
    }
    Err(unstable_leader())
}

/// Returns the confirmed remaining TTL, rounded down, of a lease that another process created or renewed.
/// Returns `None` if no time remains. Follows the key if its first renewal moves it off `lease` meanwhile.
pub(crate) async fn confirmed_ttl(
    conn: &Connection,
    own: &ClaimKeys,
    mut lease: i64,
    created: i64,
) -> Result<Option<Duration>> {
    for _ in 0..MAX_CONFIRM_ATTEMPTS {
        let left = conn.time_to_live(lease).await?;
        let compare = vec![created_at(&own.key, created)];
        let success = [vec![get(single_key(&own.key))], noop_write(own)].concat();
        let mut result = conn.txn(TxnRequest { compare, success, ..TxnRequest::default() }).await?;
        if !result.succeeded {
            return Ok(None);
        }
        if let Some(moved) = result.read()?.pop().filter(|key| key.lease != lease) {
            lease = moved.lease;
            continue;
        }
        let Some(left) = left.filter(|left| left.remaining > 0) else { return Ok(None) };
        if is_confirmed(Some(left.term), result.term) {
            return Ok(Some(Duration::from_secs(left.remaining)));
        }
    }
    Err(unstable_leader())
}

/// Returns a no-op write, which makes a transaction go through Raft. It deletes a key that never exists.
pub(crate) fn noop_write(own: &ClaimKeys) -> Vec<RequestOp> {
    vec![delete(&[&own.tombstone[..], b"/"].concat())]
}

/// Returns the error for a lease that could not be confirmed because the leader kept changing.
pub(crate) fn unstable_leader() -> Failure {
    Failure::new(StoreErrorKind::Unavailable, "the leader changed on every attempt").unknown()
}
