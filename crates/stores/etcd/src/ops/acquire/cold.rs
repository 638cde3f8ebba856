//! The first claim of a client, if it needs a lease of its own, as for `leasehold run`. Its leases are granted while the
//! queue is read, so a free lock takes two round trips instead of three. A busy lock costs the writes for those leases.

use leasehold_core::{TOMBSTONE_TTL, Verdict, admit};

use crate::error::Result;
use crate::ops::acquire::{ClaimRequest, Step, acquire_free};
use crate::state::Context;
use crate::state::leases::tombstone_ttl;
use crate::state::queue::read_queue_for_claim;

pub(super) async fn read_and_acquire(cx: &Context, request: &ClaimRequest<'_>) -> Result<Step> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, leases, .. } = cx;
    claims.update(claim.id, |local| local.has_lease = true);
    // Another process may hold the claim, so a lease that exists must not be refreshed. A grant that fails is repeated
    // if it is needed.
    let (view, lease, _) = tokio::join!(
        read_queue_for_claim(conn, keys, own),
        conn.grant_new(own.lease, claim.ttl),
        leases.for_tombstone(tombstone_ttl(claim.ttl))
    );
    let view = view?;
    let (None, Ok(Some(lease))) = (view.find_claim(own, claim.id)?, lease) else {
        return Ok(Step::Retry(Some(view)));
    };
    let fits = admit(&view.modes(view.entries.len()), claim.lock_mode) == Verdict::Admit;
    if fits && view.no_cooldown() && !view.has_tombstone {
        // The release needs a lease for its tombstone too.
        let (step, _) =
            tokio::join!(acquire_free(cx, request, &view, Some(lease)), leases.for_tombstone(TOMBSTONE_TTL));
        return step;
    }
    conn.revoke(own.lease).await?;
    claims.update(claim.id, |local| local.has_lease = false);
    Ok(Step::Retry(Some(view)))
}
