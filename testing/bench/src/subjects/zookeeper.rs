//! The lock of the `zookeeper-client` crate.

use leasehold_harness::BoxError;
use zookeeper_client::{Acls, Client, CreateMode, LockOptions, LockPrefix};

use super::addresses;
use crate::round::LockClient;

pub(super) struct ZooKeeper {
    client: Client,
}

impl ZooKeeper {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        Ok(Self { client: Client::connect(&addresses(url)?.join(",")).await? })
    }
}

impl LockClient for ZooKeeper {
    type Lock = String;
    type Held = String;

    fn lock(&self, name: &str) -> String {
        format!("/theirs-{name}")
    }

    async fn acquire(&self, lock: &String) -> Result<String, BoxError> {
        let acls = Acls::anyone_all();
        let options = LockOptions::new(acls).with_ancestor_options(CreateMode::Persistent.with_acls(acls))?;
        let held = self.client.lock(LockPrefix::new_curator(lock, "lock-")?, b"", options).await?;
        // Dropping the guard would delete the node a second time and skew the result.
        Ok(std::mem::ManuallyDrop::new(held).lock_path().to_owned())
    }

    async fn release(&self, _lock: &String, node: String) -> Result<(), BoxError> {
        Ok(self.client.delete(&node, None).await?)
    }
}
