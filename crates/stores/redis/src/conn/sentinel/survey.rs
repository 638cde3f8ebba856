//! Asks every sentinel how the master is monitored.

use super::{SentinelClient, call, pairs};
use crate::conn::connector::Connector;
use crate::error::Failure;

/// Fields from one sentinel's `SENTINEL MASTER` response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MasterInfo {
    /// How many sentinels must agree that the master is down.
    pub(crate) quorum: u32,
    /// The number of other sentinels.
    pub(crate) others: u32,
    pub(crate) replicas: u32,
}

impl SentinelClient {
    /// Returns the sentinels' responses, and the addresses of those that gave none.
    pub(crate) async fn survey(&self) -> (Vec<MasterInfo>, Vec<String>) {
        let mut responses = Vec::new();
        let mut silent = Vec::new();
        let requests = self
            .sentinels
            .iter()
            .map(|connector| async move { (connector, self.master_info(connector).await) });
        for (connector, info) in futures_util::future::join_all(requests).await {
            match info {
                Some(info) => responses.push(info),
                None => silent.push(connector.addr().to_string()),
            }
        }
        (responses, silent)
    }

    async fn master_info(&self, connector: &Connector) -> Option<MasterInfo> {
        let request = async {
            let (mut connection, _) = connector.open(|| ()).await?;
            let command = redis::cmd("SENTINEL").arg("MASTER").arg(&self.master).to_owned();
            Ok::<_, Failure>(pairs(call(&mut connection, &command).await?)?.collect::<Vec<_>>())
        };
        let fields = connector.opening(request).await.ok()?;
        let number = |key: &str| fields.iter().find(|(name, _)| name == key)?.1.parse().ok();
        Some(MasterInfo {
            quorum: number("quorum")?,
            others: number("num-other-sentinels")?,
            replicas: number("num-slaves")?,
        })
    }
}
