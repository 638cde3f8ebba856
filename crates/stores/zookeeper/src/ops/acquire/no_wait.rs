//! Non-waiting claims, which create their node only if the queue has not grown since they read it.
//!
//! A node that is created and then deleted because it lost a race is briefly in the queue. Another
//! non-waiting claim could see it and report the lock as busy, although its owner never acquired the lock.
//!
//! ZooKeeper cannot make a write conditional on an unchanged directory. But sequence numbers are consecutive,
//! so a multi-operation can create a node and check that the node with the expected number exists. If the new
//! node got another number, the whole operation is rolled back.

use futures_util::future::{BoxFuture, join, join3};
use leasehold_core::LockName;

use crate::conn::Session;
use crate::conn::protocol::{CreateMode, Error, MultiWriteError, Stat};
use crate::error::Result;
use crate::state::Context;
use crate::state::queue::{QueueView, read_queue};

/// How many times a non-waiting claim retries after losing the race for a sequence number. It then accepts
/// any number, because concurrent readers would otherwise be admitted only one at a time.
pub(crate) const MAX_SEQUENCE_RACES: usize = 6;

/// Reads a lock's state and the sequence number that the next node will get.
pub(crate) async fn read_queue_and_next_number(
    cx: &Context,
    session: &Session,
    name: &LockName,
) -> Result<(QueueView, u32)> {
    let queue = cx.paths.queue(name);
    // Sync, because this server may not have seen a recent release. Read the number before the queue, so
    // that a claim arriving in between is detected.
    let synced = session.client().sync(&queue);
    let stat = session.client().check_stat(&queue);
    let (synced, stat, view) =
        join3(session.call(synced), session.call(stat), read_queue(cx, session, name)).await;
    synced?;
    Ok((view?, stat?.as_ref().map_or(0, next_number)))
}

/// Computes the next sequence number. `cversion` counts both creations and deletions, but only creations use
/// a number.
pub(crate) fn next_number(queue: &Stat) -> u32 {
    queue.cversion.wrapping_add(queue.num_children).cast_unsigned() / 2
}

/// Creates a sequential node on the condition that it gets `number`. The future returns `None` if it would
/// have got another.
pub(crate) fn create_with_number<'a>(
    session: &'a Session,
    node_prefix: &str,
    number: u32,
    data: &[u8],
) -> BoxFuture<'a, Result<Option<Stat>, Error>> {
    let path = format!("{node_prefix}{number:010}");
    let mut multi = session.client().new_multi_writer();
    multi.add_create(node_prefix, data, &CreateMode::EphemeralSequential.with_acls(session.acls()));
    multi.add_check_version(&path, -1);
    let committed = multi.commit();
    Box::pin(async move {
        // Many server versions return no stat for a node created in a multi-operation (ZOOKEEPER-4026).
        match join(committed, session.client().check_stat(&path)).await {
            (Ok(_), stat) => stat,
            (Err(MultiWriteError::OperationFailed { index: 1, source: Error::NoNode }), _) => Ok(None),
            (
                Err(
                    MultiWriteError::OperationFailed { source, .. }
                    | MultiWriteError::RequestFailed { source },
                ),
                _,
            ) => Err(source),
        }
    })
}
