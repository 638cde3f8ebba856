//! Releases claims and ends cooldowns.

use leasehold_core::{ClaimId, LockName, OnResult, Op, Owner, Release, ReleaseMode, Result};

use crate::state::Client;
use crate::state::db::WriteOptions;
use crate::state::group_commit::Operation;
use crate::state::transaction::Transaction;

pub(crate) async fn release(
    client: &Client,
    name: &LockName,
    id: ClaimId,
    mode: ReleaseMode,
) -> Result<Release> {
    let request = name.clone();
    // A cooldown must survive a power cut. A plain release need not.
    let options =
        WriteOptions { durable: matches!(mode, ReleaseMode::Closed { .. }), ..WriteOptions::RELEASE };
    let work = move |tx: &mut Transaction<'_>| tx.release(&request, id, mode.clone());
    client
        .run_batched(
            Op::Release,
            Operation { name: name.clone(), options, needs_liveness: false, work: Box::new(work) },
        )
        .await
}

pub(crate) async fn release_settled(
    client: &Client,
    leases: &[(LockName, ClaimId)],
    on_result: OnResult<'_, Release>,
) {
    let operations = leases.iter().map(|(name, id)| {
        let request = name.clone();
        let id = *id;
        let options = WriteOptions::RELEASE;
        let work = move |tx: &mut Transaction<'_>| tx.release_settled(&request, id);
        Operation { name: name.clone(), options, needs_liveness: false, work: Box::new(work) }
    });
    client.run_all(Op::Release, operations.collect(), on_result).await;
}

pub(crate) async fn end_cooldown(client: &Client, name: &LockName, by: &Owner) -> Result<bool> {
    let request = name.clone();
    let by = by.clone();
    client
        .run(Op::Release, Some(name), move |db, cancelled| {
            db.write(WriteOptions::DURABLE, cancelled, |tx| {
                tx.update(&request, None, |queue, _, _| queue.end_cooldown(&by))
            })
        })
        .await
}
