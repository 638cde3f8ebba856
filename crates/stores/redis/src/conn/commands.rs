//! Commands that read from one node: `SCAN`, `INFO` and `CONFIG GET`.

use std::collections::HashMap;

use redis::{Cmd, Value};

use crate::conn::router::Node;
use crate::error::Result;
use crate::schema::reply::{Reply, text};

/// Returns the next cursor and one page of keys. Skips keys that are not UTF-8, which cannot be lock names.
pub(crate) async fn scan(
    node: &Node,
    cursor: &str,
    pattern: &str,
    count: usize,
) -> Result<(String, Vec<String>)> {
    scan_page(node, &scan_command(cursor, pattern, count)).await
}

/// Like [`scan`], but returns only hashes. Needs Redis 6.
pub(crate) async fn scan_hashes(
    node: &Node,
    cursor: &str,
    pattern: &str,
    count: usize,
) -> Result<(String, Vec<String>)> {
    scan_page(node, scan_command(cursor, pattern, count).arg("TYPE").arg("hash")).await
}

fn scan_command(cursor: &str, pattern: &str, count: usize) -> Cmd {
    let mut scan = redis::cmd("SCAN");
    scan.arg(cursor).arg("MATCH").arg(pattern).arg("COUNT").arg(count);
    scan
}

async fn scan_page(node: &Node, scan: &Cmd) -> Result<(String, Vec<String>)> {
    let mut reply = Reply::new(node.link.call(scan).await?)?;
    let cursor = reply.text()?;
    let keys = Reply::new(reply.next()?)?.rest().filter_map(|key| match key {
        Value::BulkString(bytes) => String::from_utf8(bytes).ok(),
        _ => None,
    });
    Ok((cursor, keys.collect()))
}

/// Returns a section of `INFO`, or `None` if the request fails, for example for lack of permission.
pub(crate) async fn info(node: &Node, section: &str) -> Option<HashMap<String, String>> {
    let reply = text(node.link.call(redis::cmd("INFO").arg(section)).await.ok()?).ok()?;
    let pair = |line: &str| {
        let (key, value) = line.trim().split_once(':')?;
        Some((key.to_owned(), value.to_owned()))
    };
    Some(reply.lines().filter_map(pair).collect())
}

/// Returns a configuration value, or `None` if the request fails, for example for lack of permission.
pub(crate) async fn config(node: &Node, setting: &str) -> Option<String> {
    let mut get = redis::cmd("CONFIG");
    get.arg("GET").arg(setting);
    Reply::new(node.link.call(&get).await.ok()?).ok()?.strings().ok()?.into_iter().nth(1)
}

/// A server's eviction settings.
pub(crate) struct Eviction {
    pub(crate) policy: String,
    /// Whether `maxmemory` is known to be 0.
    pub(crate) unlimited: bool,
}

impl Eviction {
    /// Returns `None` if this user may use neither `INFO` nor `CONFIG`.
    pub(crate) async fn of(node: &Node) -> Option<Self> {
        let mut memory = info(node, "memory").await.unwrap_or_default();
        let (policy, limit) = match memory.remove("maxmemory_policy") {
            Some(policy) => (policy, memory.remove("maxmemory")),
            None => (config(node, "maxmemory-policy").await?, config(node, "maxmemory").await),
        };
        Some(Self { policy, unlimited: limit.is_some_and(|limit| limit == "0") })
    }

    pub(crate) fn may_evict(&self) -> bool {
        self.policy != "noeviction" && !self.unlimited
    }
}
