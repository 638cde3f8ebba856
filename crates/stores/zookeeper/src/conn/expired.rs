//! Deletes expired nodes whose paths may be used again, such as markers and cooldowns.
//!
//! A node's version does not identify it: if another client deletes it and creates a new one, that has version 0 too. So
//! every deletion also raises the version of the directory, and one that decides by an earlier read checks that version.

use futures_util::future::try_join_all;

use crate::conn::Session;
use crate::conn::protocol::{Error, MultiWriteError, Stat};
use crate::error::Result;
use crate::schema::paths::parent;

/// The most nodes that one transaction deletes.
const BATCH_SIZE: usize = 64;

impl Session {
    /// Reads the given children, deletes those that have expired, and returns their number. It leaves them if another
    /// client deletes in the same directory meanwhile.
    pub(crate) async fn delete_if(
        &self,
        directory: &str,
        nodes: &[String],
        is_expired: impl Fn(&[u8], &Stat) -> bool,
    ) -> Result<u64> {
        let mut deleted = 0;
        for batch in nodes.chunks(BATCH_SIZE) {
            let Some(version) = self.directory_version(directory).await? else { break };
            let paths: Vec<_> = batch.iter().map(|node| format!("{directory}/{node}")).collect();
            let found = try_join_all(paths.iter().map(|path| self.read(path))).await?;
            let mut multi = self.client().new_multi_writer();
            let mut count = 0;
            multi.add_set_data(directory, b"", Some(version));
            for (path, found) in paths.iter().zip(found) {
                if let Some((_, stat)) = found.filter(|(data, stat)| is_expired(data, stat)) {
                    multi.add_delete(path, Some(stat.version));
                    count += 1;
                }
            }
            if count > 0 && self.try_call(multi.commit()).await?.is_ok() {
                deleted += count;
            }
        }
        Ok(deleted)
    }

    /// Returns a version above 0, which a directory that replaced this one would have. Returns `None` if the directory is
    /// gone, or belongs to another login.
    async fn directory_version(&self, directory: &str) -> Result<Option<i32>> {
        match self.stat(directory).await?.map(|stat| stat.version) {
            Some(0) => Ok(self
                .try_call(self.client().set_data(directory, b"", None))
                .await?
                .ok()
                .map(|stat| stat.version)),
            version => Ok(version),
        }
    }

    /// Deletes a node in a directory that [`delete_if`](Self::delete_if) is used on.
    pub(crate) async fn delete_reusable(
        &self,
        path: &str,
        version: Option<i32>,
    ) -> Result<Result<(), Error>> {
        let mut multi = self.client().new_multi_writer();
        multi.add_set_data(parent(path), b"", None);
        multi.add_delete(path, version);
        match self.try_call(multi.commit()).await? {
            Ok(()) => Ok(Ok(())),
            Err(MultiWriteError::OperationFailed { index: 0, source: Error::NoAuth }) => {
                self.try_call(self.client().delete(path, version)).await
            }
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => Ok(Err(source)),
        }
    }
}
