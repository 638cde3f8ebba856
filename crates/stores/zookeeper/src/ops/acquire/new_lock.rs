//! Claims of a lock that has no directory, as when each order or user has a lock of its own.
//!
//! One transaction creates the directory and the claim's node. If it succeeds, the node is first in the queue, so the
//! queue need not be read. The other reads only test whether nodes exist, and so need no size check.

use futures_util::future::{join, join4};
use leasehold_core::Claim;

use super::Created;
use crate::conn::Session;
use crate::conn::protocol::{CreateMode, Error, MultiWriteError, Stat};
use crate::error::Result;
use crate::schema::node::node_prefix;
use crate::state::Context;
use crate::state::queue::{QueueView, children_of, data_of, read_queue_and_tombstone};
use crate::state::size::check_size;

/// Returns `None` if the directory exists or cannot be created, or if the node is gone again.
pub(super) async fn create_with_directory(
    cx: &Context,
    session: &Session,
    claim: &Claim,
) -> Result<Option<Created>> {
    let queue = cx.paths.queue(&claim.name);
    let prefix = node_prefix(claim.id, claim.lock_mode);
    let node = format!("{prefix}{:010}", 0);
    let data = session.first_value(claim).to_bytes();
    let mut multi = session.client().new_multi_writer();
    multi.add_create(&queue, b"", &CreateMode::Container.with_acls(session.acls()));
    let sequential = CreateMode::EphemeralSequential.with_acls(session.acls());
    multi.add_create(&format!("{queue}/{prefix}"), &data, &sequential);
    let path = format!("{queue}/{node}");
    let (created, found) =
        join(session.try_call(multi.commit()), session.call(look_around(cx, session, claim, &path))).await;
    match created? {
        Ok(()) => {}
        Err(MultiWriteError::OperationFailed { .. }) => {
            cx.checked.expect_new_locks(false);
            return Ok(None);
        }
        Err(MultiWriteError::RequestFailed { source }) => return Err(source.into()),
    }
    let (Some(stat), is_unhindered) = found? else { return Ok(None) };
    if is_unhindered {
        cx.checked.pass(&claim.name, cx.clock.now());
        let view = QueueView::parse(&queue, Ok(vec![node]), Err(Error::NoNode))?;
        return Ok(Some(Created { stat, view, has_tombstone: false }));
    }
    if let Err(failure) = check_size(cx, session, &claim.name).await {
        session.delete(&path).await?;
        return Err(failure);
    }
    let (view, has_tombstone) = read_queue_and_tombstone(cx, session, &claim.name, Some(claim.id)).await?;
    Ok(Some(Created { stat, view, has_tombstone }))
}

/// Returns the stat of the claim's node, and whether there is certainly no tombstone and no cooldown of either kind.
async fn look_around(
    cx: &Context,
    session: &Session,
    claim: &Claim,
    path: &str,
) -> Result<(Option<Stat>, bool), Error> {
    let tombstone = cx.paths.tombstone(claim.id);
    let cooldown = cx.paths.cooldown(&claim.name);
    let client = session.client();
    let deferred = cx.paths.deferred_cooldowns(&claim.name);
    if cx.multi_read.is_enabled() {
        // This request has no test for existence, so it reads the part of each node that is empty.
        let mut reader = client.new_multi_reader();
        reader.add_get_data(path);
        reader.add_get_data(&tombstone);
        reader.add_get_children(&cooldown);
        reader.add_get_data(&deferred);
        match reader.commit().await.inspect_err(|error| cx.multi_read.disable(error)) {
            Err(Error::Unimplemented) => {}
            results => {
                let mut results = results?.into_iter();
                let node = stat_of(data_of(results.next()))?;
                let has_no_tombstone = stat_of(data_of(results.next())) == Ok(None);
                let has_no_cooldown = children_of(results.next()) == Err(Error::NoNode);
                let deferred = stat_of(data_of(results.next()));
                return Ok((node, has_no_tombstone && has_no_cooldown && is_childless(deferred)));
            }
        }
    }
    let node = client.check_stat(path);
    let tombstone = client.check_stat(&tombstone);
    let cooldown = client.check_stat(&cooldown);
    let deferred = client.check_stat(&deferred);
    let (node, tombstone, cooldown, deferred) = join4(node, tombstone, cooldown, deferred).await;
    Ok((node?, tombstone == Ok(None) && cooldown == Ok(None) && is_childless(deferred)))
}

fn stat_of(read: Result<(Vec<u8>, Stat), Error>) -> Result<Option<Stat>, Error> {
    if read == Err(Error::NoNode) { Ok(None) } else { read.map(|(_, stat)| Some(stat)) }
}

fn is_childless(directory: Result<Option<Stat>, Error>) -> bool {
    directory.is_ok_and(|stat| stat.is_none_or(|stat| stat.num_children == 0))
}
