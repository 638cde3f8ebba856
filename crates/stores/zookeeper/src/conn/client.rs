//! Requests for single nodes, with the usual handling of missing and existing nodes.

use futures_util::future::join;

use crate::conn::Session;
use crate::conn::protocol::{Error, MultiWriteError, Stat};
use crate::error::{Failure, Result};

/// The maximum size of the data that is read from a node.
const MAX_DATA_BYTES: i32 = 256 << 10;
/// The maximum number of children that are read from a directory other than a queue.
pub(crate) const MAX_CHILDREN: usize = 250_000;

/// Fails if a node's data is too large to read.
pub(crate) fn check_data(path: &str, stat: &Stat) -> Result<()> {
    if stat.data_length <= MAX_DATA_BYTES {
        return Ok(());
    }
    let size = stat.data_length;
    let limit = MAX_DATA_BYTES >> 10;
    Err(Failure::too_large(format!("{path} has {size} bytes of data, and the limit is {limit} KiB")))
}

/// Fails if a node has more than `max` children.
pub(crate) fn check_children(path: &str, stat: &Stat, max: usize) -> Result<()> {
    let count = stat.num_children;
    if usize::try_from(count).is_ok_and(|count| count > max) {
        return Err(Failure::too_large(format!("{path} has {count} children, and the limit is {max}")));
    }
    Ok(())
}

impl Session {
    /// Returns a node's stat, or `None` if it does not exist.
    pub(crate) async fn stat(&self, path: &str) -> Result<Option<Stat>> {
        self.call(self.client.check_stat(path)).await
    }

    /// Makes the server catch up with its leader before it executes this session's later requests.
    pub(crate) async fn sync(&self, path: &str) -> Result<()> {
        self.call(self.client.sync(path)).await
    }

    /// Like `stat`, after a [`sync`](Self::sync) in the same round trip.
    pub(crate) async fn stat_synced(&self, path: &str) -> Result<Option<Stat>> {
        let (synced, stat) = join(self.sync(path), self.stat(path)).await;
        synced.and(stat)
    }

    /// Returns a node's data and stat, or `None` if it does not exist. Data that fails [`check_data`] is not
    /// Leasehold's, and is returned as empty.
    pub(crate) async fn read(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
        self.read_after_stat(path, self.stat(path).await?).await
    }

    /// The second request of [`read`](Self::read), given the result of the first.
    pub(crate) async fn read_after_stat(
        &self,
        path: &str,
        stat: Option<Stat>,
    ) -> Result<Option<(Vec<u8>, Stat)>> {
        let Some(stat) = stat else { return Ok(None) };
        if stat.data_length == 0 || check_data(path, &stat).is_err() {
            return Ok(Some((Vec::new(), stat)));
        }
        self.read_unchecked(path).await
    }

    /// Like `read`, for a node whose size has been checked.
    pub(crate) async fn read_unchecked(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
        match self.try_call(self.client.get_data(path)).await? {
            Ok(found) => Ok(Some(found)),
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Like `children`, but first checks their number.
    pub(crate) async fn directory(&self, path: &str) -> Result<Vec<String>> {
        let Some(stat) = self.stat(path).await? else { return Ok(Vec::new()) };
        check_children(path, &stat, MAX_CHILDREN)?;
        self.children(path).await
    }

    /// Lists a node's children. Returns an empty list if the node does not exist.
    pub(crate) async fn children(&self, path: &str) -> Result<Vec<String>> {
        match self.try_call(self.client().list_children(path)).await? {
            Ok(children) => Ok(children),
            Err(Error::NoNode) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns whether a node exists, using a no-op write that goes through the leader and a quorum. A read
    /// could be answered by a partitioned server.
    pub(crate) async fn quorum_exists(&self, path: &str) -> Result<bool> {
        let mut check = self.client().new_multi_writer();
        check.add_check_version(path, -1);
        match self.try_call(check.commit()).await? {
            Ok(_) => Ok(true),
            Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => Ok(false),
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => Err(source.into()),
        }
    }

    /// Replaces a node's data. Returns `false` if the node does not exist.
    pub(crate) async fn write(&self, path: &str, data: &[u8]) -> Result<bool> {
        match self.try_call(self.client().set_data(path, data, None)).await? {
            Ok(_) => Ok(true),
            Err(Error::NoNode) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes a node. Returns `false` if it does not exist.
    pub(crate) async fn delete(&self, path: &str) -> Result<bool> {
        match self.try_call(self.client().delete(path, None)).await? {
            Ok(()) => Ok(true),
            Err(Error::NoNode) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}
