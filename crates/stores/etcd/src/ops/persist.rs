//! Makes a first attempt an ordinary claim: a held key moves to its own lease, and the id gets its tombstone.

use leasehold_core::{Claim, StoreErrorKind};

use crate::conn::proto::TxnRequest;
use crate::conn::txn::{delete, modified_at, put};
use crate::error::{Failure, Result};
use crate::state::Context;
use crate::state::leases::tombstone_ttl;
use crate::state::queue::read_queue_for_claim;

const MAX_ATTEMPTS: usize = 8;

pub(crate) async fn persist_claim(cx: &Context, claim: &Claim) -> Result<()> {
    let Context { conn, claims, leases, .. } = cx;
    if claims.get(claim.id).is_some_and(|local| local.is_ordinary()) {
        return Ok(());
    }
    let keys = cx.keys(&claim.name);
    let own = keys.for_claim(claim.id);
    for _ in 0..MAX_ATTEMPTS {
        let (view, tombstone_lease) = tokio::try_join!(
            read_queue_for_claim(conn, &keys, &own),
            leases.for_tombstone(tombstone_ttl(claim.ttl))
        )?;
        let found = view.find_claim(&own, claim.id)?;
        let write = match found {
            Some((_, entry, _)) if own.owns_lease(entry.lease) => return Ok(()),
            Some((_, _, value)) if value.is_granted() => {
                claims.update(claim.id, |local| local.has_lease = true);
                put(&own.key, value.to_bytes(), conn.grant(own.lease, value.ttl).await?.id)
            }
            // The first request may still be in flight. The tombstone stops it, and ends the claim.
            _ => delete(&own.key),
        };
        let txn = TxnRequest {
            compare: vec![modified_at(&own.key, found.map_or(0, |(_, entry, _)| entry.modified))],
            success: vec![write, put(&own.tombstone, Vec::new(), tombstone_lease)],
            ..TxnRequest::default()
        };
        if leases.txn(txn).await?.is_some_and(|result| result.succeeded) {
            claims.set_moved(claim.id);
            return Ok(());
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the key changed on every attempt").unknown())
}
