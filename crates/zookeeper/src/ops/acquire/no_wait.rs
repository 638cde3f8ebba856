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
use zookeeper_client::{CreateMode, Error, MultiWriteError, Stat};

use crate::fail::Result;
use crate::line::View;
use crate::session::Session;
use crate::store::ZooKeeperStore;

/// How many times a non-waiting claim retries after losing the race for a sequence number. It then accepts
/// any number, because concurrent readers would otherwise be admitted only one at a time.
pub(crate) const GIVES_WAY: usize = 6;

impl ZooKeeperStore {
    /// Reads a lock's state and the sequence number that the next node will get.
    pub(crate) async fn look_to_try(&self, session: &Session, name: &LockName) -> Result<(View, u32)> {
        let line = self.0.paths.line(name);
        // Sync, because this server may not have seen a recent release. Read the number before the queue, so
        // that a claim arriving in between is detected.
        let synced = session.client().sync(&line);
        let stat = session.client().check_stat(&line);
        let (synced, stat, view) =
            join3(session.ask(synced), session.ask(stat), self.look(session, name)).await;
        synced?;
        Ok((view?, stat?.as_ref().map_or(0, next_number)))
    }
}

/// Computes the next sequence number. `cversion` counts both creations and deletions, but only creations use
/// a number.
fn next_number(line: &Stat) -> u32 {
    line.cversion.wrapping_add(line.num_children).cast_unsigned() / 2
}

/// Creates a sequential node on the condition that it gets `number`. The future returns `None` if it would
/// have got another.
pub(crate) fn create_as<'a>(
    session: &'a Session,
    stem: &str,
    number: u32,
    data: &[u8],
) -> Result<BoxFuture<'a, Result<Option<Stat>, Error>>> {
    let path = format!("{stem}{number:010}");
    let mut step = session.client().new_multi_writer();
    step.add_create(stem, data, &CreateMode::EphemeralSequential.with_acls(session.acls()))?;
    step.add_check_version(&path, -1)?;
    let done = step.commit();
    Ok(Box::pin(async move {
        // Many server versions return no stat for a node created in a multi-operation (ZOOKEEPER-4026).
        match join(done, session.client().check_stat(&path)).await {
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
    }))
}
