//! Asks every sentinel how the master is monitored.

use tokio::time::timeout;

use super::{Lookout, answer, pairs};
use crate::conn::connector::Door;
use crate::error::Fail;

/// Fields from one sentinel's `SENTINEL MASTER` response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Told {
    /// How many sentinels must agree that the master is down.
    pub(crate) quorum: u32,
    /// The number of other sentinels.
    pub(crate) others: u32,
    pub(crate) replicas: u32,
}

impl Lookout {
    /// Returns the sentinels' responses, and the addresses of those that gave none.
    pub(crate) async fn survey(&self) -> (Vec<Told>, Vec<String>) {
        let mut responses = Vec::new();
        let mut silent = Vec::new();
        let requests = self.sentinels.iter().map(|door| async move { (door, self.master_info(door).await) });
        for (door, info) in futures_util::future::join_all(requests).await {
            match info {
                Some(info) => responses.push(info),
                None => silent.push(door.place().to_string()),
            }
        }
        (responses, silent)
    }

    async fn master_info(&self, door: &Door) -> Option<Told> {
        let asking = async {
            let (mut connection, _) = door.open(|| ()).await?;
            let command = redis::cmd("SENTINEL").arg("MASTER").arg(&self.master).to_owned();
            Ok::<_, Fail>(pairs(answer(&mut connection, &command).await?)?.collect::<Vec<_>>())
        };
        let told = timeout(self.manner.limit, asking).await.ok()?.ok()?;
        let number = |key: &str| told.iter().find(|(name, _)| name == key)?.1.parse().ok();
        Some(Told {
            quorum: number("quorum")?,
            others: number("num-other-sentinels")?,
            replicas: number("num-slaves")?,
        })
    }
}
