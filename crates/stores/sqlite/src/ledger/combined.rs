//! The requests that concern a lock and one of its markers. They share transactions as claims and releases do.

use leasehold_core::{
    Claim, ClaimId, ClaimKind, ClaimStatus, LockName, Marker, MarkerOutcome, Op, QueuePolicy, Release,
    ReleaseMode, Result, State, UnlessMarked,
};
use rusqlite::params;

use super::{create_marker, find_marker};
use crate::error;
use crate::ops::acquire::{self, Lifetime};
use crate::schema::time::to_sql;
use crate::state::Client;
use crate::state::db::WriteOptions;
use crate::state::group_commit::Operation;
use crate::state::transaction::Transaction;

pub(crate) async fn claim_unless_marked(
    client: &Client,
    claim: &Claim,
    marker: &Marker,
    lifetime: Lifetime,
) -> Result<UnlessMarked> {
    // A repeat must not wait for the write lock.
    if let Some(existing) = super::marker(client, marker.kind, &marker.name, &marker.key).await? {
        return Ok(UnlessMarked::Marked(Box::new(existing)));
    }
    let attempt = Claim { queue_policy: QueuePolicy::Now, ..claim.clone() };
    let Operation { name, options, needs_liveness, work: mut submit } =
        acquire::operation(client, &attempt, ClaimKind::Ordinary, lifetime);
    let Marker { kind, name: _, key, by, text, .. } = marker.clone();
    let lock = name.clone();
    let work = move |tx: &mut Transaction<'_>| {
        if let Some(existing) = find_marker(tx.connection, kind, &lock, &key, to_sql(tx.at.boot.as_nanos()))?
        {
            return Ok(UnlessMarked::Marked(Box::new(existing)));
        }
        let Ok(status @ ClaimStatus { state: State::Granted(_), .. }) = submit(tx)? else {
            return Ok(UnlessMarked::Declined);
        };
        // An expired row keeps the room, until the marker replaces it or a sweep removes it.
        let mut reserve = tx.connection.prepare_cached(
            "INSERT OR REPLACE INTO mark (kind, name, key, made_by, text, made, made_wall, until, until_wall, lasting)
             VALUES (?, ?, ?, ?, ?, 0, 0, 0, 0, 0)",
        )?;
        reserve.execute(params![kind.as_str(), lock.as_str(), key, by, "-".repeat(text.len())])?;
        Ok(UnlessMarked::Granted(status))
    };
    client.run_batched(Op::Claim, Operation { name, options, needs_liveness, work: Box::new(work) }).await
}

pub(crate) async fn mark_and_release(
    client: &Client,
    marker: &Marker,
    id: ClaimId,
) -> Result<(MarkerOutcome, bool)> {
    mark_before(client, marker, move |tx, name| tx.release_settled(name, id)).await
}

pub(crate) async fn mark_and_release_ordinary(
    client: &Client,
    marker: &Marker,
    id: ClaimId,
) -> Result<(MarkerOutcome, bool)> {
    mark_before(client, marker, move |tx, name| tx.release(name, id, ReleaseMode::Open)).await
}

/// Creates a marker, and makes a release of its lock in the same transaction.
async fn mark_before(
    client: &Client,
    marker: &Marker,
    release: impl Fn(&mut Transaction<'_>, &LockName) -> error::Result<Release> + Send + 'static,
) -> Result<(MarkerOutcome, bool)> {
    let name = marker.name.clone();
    let marker = marker.clone();
    let work = move |tx: &mut Transaction<'_>| {
        let outcome = create_marker(tx, &marker)?;
        Ok((outcome, release(tx, &marker.name)? == Release::Released))
    };
    let options = WriteOptions::DURABLE;
    client
        .run_batched(Op::Ledger, Operation { name, options, needs_liveness: false, work: Box::new(work) })
        .await
}
