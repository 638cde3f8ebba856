//! Finds the locks among an application's keys. The server filters them, so no data reaches the client.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use leasehold_core::LockName;

use crate::conn::commands::Scan;
use crate::conn::router::Node;
use crate::error::Result;
use crate::ops::Context;
use crate::schema::keys::escape_glob;
use crate::schema::reply::Reply;
use crate::schema::script::REDISSON_CLASSIFY;

/// The `COUNT` hint for `SCAN`. It is low because each hash that is found has to be checked.
const SCAN_COUNT: usize = 1000;
/// The maximum number of keys that one script checks.
const MAX_PER_SCRIPT: usize = 200;
/// The maximum number of scripts in flight. With shards, most keys need one of their own.
const MAX_SCRIPTS: usize = 64;

/// A lock that is held or in cooldown.
#[derive(Debug)]
pub(crate) struct FoundLock {
    pub(crate) name: LockName,
    pub(crate) is_redissons: bool,
}

impl Context {
    /// Sends one `SCAN`. Returns the next cursor, and the locks whose names start with `prefix`.
    pub(crate) async fn scan_hash_locks(
        &self,
        node: &Node,
        cursor: &str,
        prefix: &str,
    ) -> Result<(String, Vec<FoundLock>)> {
        let pattern = format!("{}{}*", escape_glob(self.prefix()), escape_glob(prefix));
        let scan = Scan::new(cursor, &pattern, SCAN_COUNT).of_hashes();
        let filtered = if self.covers_own_keys(prefix) { scan.send_filtered(node).await? } else { None };
        let (next, keys) = match filtered {
            Some(page) => page,
            None => scan.send(node).await?,
        };
        let names = keys.iter().filter_map(|key| LockName::parse(key.strip_prefix(self.prefix())?).ok());
        let names: Vec<LockName> = names.filter(|name| self.keys(name).is_ok()).collect();
        let mut checks = Vec::new();
        for group in self.router.safe_key_rule().await?.split(names, |name| self.plain_key(name)) {
            checks.extend(group.chunks(MAX_PER_SCRIPT).map(|names| self.keep_locks(names.to_vec())));
        }
        Ok((next, stream::iter(checks).buffer_unordered(MAX_SCRIPTS).try_concat().await?))
    }

    async fn keep_locks(&self, names: Vec<LockName>) -> Result<Vec<FoundLock>> {
        let keys: Vec<String> = names.iter().map(|name| self.plain_key(name)).collect();
        let kinds = Reply::new(self.router.run(&REDISSON_CLASSIFY, &keys, &[]).await?)?.strings()?;
        let locks = names.into_iter().zip(kinds).filter(|(_, kind)| kind != "free" && kind != "data");
        Ok(locks.map(|(name, kind)| FoundLock { name, is_redissons: kind == "redisson" }).collect())
    }
}
