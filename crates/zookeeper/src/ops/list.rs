//! Lists lock names.

use std::collections::BTreeSet;

use leasehold_core::LockName;
use leasehold_core::store_support::{PAGE_SIZE, is_listed};

use crate::error::Result;
use crate::schema::paths::lock_name;
use crate::state::Context;
use crate::state::cooldown::server_time;
use crate::state::queue::read_queue;

/// The maximum number of locks that are read concurrently.
const MAX_CONCURRENT: usize = 64;

pub(crate) async fn list_names(
    cx: &Context,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let session = cx.sessions.any().await?;
    let paths = &cx.paths;
    let queued = session.children(paths.root()).await?;
    let mut in_cooldown = session.children(&paths.cooldowns()).await?;
    in_cooldown.extend(session.children(&paths.all_deferred_cooldowns()).await?);
    // Children are unordered and escaping changes the sort order, so read them all before paginating.
    let wanted = |node: &String| lock_name(node).filter(|name| is_listed(name, prefix, after));
    let all: BTreeSet<LockName> = queued.iter().chain(&in_cooldown).filter_map(wanted).collect();
    let mut all = all.iter();
    let mut names = Vec::new();
    while names.len() < PAGE_SIZE {
        let batch: Vec<&LockName> = all.by_ref().take(MAX_CONCURRENT).collect();
        if batch.is_empty() {
            break;
        }
        let views = batch.iter().map(|name| read_queue(cx, &session, name));
        for (name, view) in batch.iter().zip(futures_util::future::join_all(views).await) {
            let view = view?;
            let cooldown =
                view.has_cooldown_node() && view.longest_cooldown(server_time(cx, &session).await?).is_some();
            if cooldown || !view.entries.is_empty() {
                names.push((*name).clone());
            }
        }
    }
    names.truncate(PAGE_SIZE);
    Ok(names)
}
