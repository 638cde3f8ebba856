//! Requests for single nodes, with the usual handling of missing and existing nodes.

use zookeeper_client::{CreateMode, Error, MultiWriteError, Stat};

use crate::conn::Session;
use crate::error::Result;
use crate::schema::paths::parent;

impl Session {
    /// Returns a node's data and stat, or `None` if it does not exist.
    pub(crate) async fn read(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
        match self.try_call(self.client.get_data(path)).await? {
            Ok(found) => Ok(Some(found)),
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(error.into()),
        }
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
        check.add_check_version(path, -1)?;
        match self.try_call(check.commit()).await? {
            Ok(_) => Ok(true),
            Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => Ok(false),
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => Err(source.into()),
        }
    }

    /// Creates a persistent node and its parents, unless it exists.
    pub(crate) async fn ensure(&self, path: &str, data: &[u8]) -> Result<()> {
        match self.try_create(path, data).await? {
            Ok(_) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Like `ensure`, but returns ZooKeeper's result, so that the caller can tell whether the node existed.
    pub(crate) async fn try_create(&self, path: &str, data: &[u8]) -> Result<Result<Stat, Error>> {
        let persistent = CreateMode::Persistent.with_acls(self.acls());
        let create = || self.try_call(self.client().create(path, data, &persistent));
        let created = match create().await? {
            Err(Error::NoNode) => {
                self.call(self.client().mkdir(parent(path), &persistent)).await?;
                create().await?
            }
            created => created,
        };
        Ok(created.map(|(stat, _)| stat))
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
