//! How a try gets its node: only if nobody has joined the line since the try saw that there is room.
//!
//! A node that is made, found too late and taken away again stands in the line for a moment. Whoever tried in that moment was
//! told that the name is busy, for somebody who never got it.
//!
//! No step can ask that a directory is unchanged. But it numbers its nodes one after the other, so a step can create a node
//! and check that the one with the next number is there: if it got another number, the whole step is undone.

use futures_util::future::{BoxFuture, join, join3};
use leasehold_core::LockName;
use zookeeper_client::{CreateMode, Error, MultiWriteError, Stat};

use crate::fail::Result;
use crate::line::View;
use crate::session::Session;
use crate::store::ZooKeeperStore;

/// So often a try gives way to those who come between its look and its node. Then it takes whatever number comes, or of a
/// crowd of readers only one would get in at a time.
pub(crate) const GIVES_WAY: usize = 6;

impl ZooKeeperStore {
    /// How a name stands, and which number the next node gets unless that has changed.
    pub(crate) async fn look_to_try(&self, session: &Session, name: &LockName) -> Result<(View, u32)> {
        let line = self.0.paths.line(name);
        // This server may be behind the one that somebody let go at. The number is read before the line, so that whoever
        // joins between the two is noticed.
        let synced = session.client().sync(&line);
        let stat = session.client().check_stat(&line);
        let (synced, stat, view) =
            join3(session.ask(synced), session.ask(stat), self.look(session, name)).await;
        synced?;
        Ok((view?, stat?.as_ref().map_or(0, next_number)))
    }
}

/// A directory counts each node that came and each that went; only the first take a number.
fn next_number(line: &Stat) -> u32 {
    line.cversion.wrapping_add(line.num_children).cast_unsigned() / 2
}

/// Sends the step that creates a sequential node if it gets this number. Its answer is `None` when it would have got another.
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
        // Many servers tell nothing of a node that was made in such a step: ZOOKEEPER-4026.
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
