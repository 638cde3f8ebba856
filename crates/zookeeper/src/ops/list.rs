//! Lists lock names.

use std::collections::BTreeSet;

use leasehold_core::LockName;

use crate::error::Result;
use crate::schema::paths::lock_name;
use crate::state::Context;
use crate::state::cooldown::server_time;
use crate::state::queue::read_queue;

/// The maximum number of names per page.
const PAGE_SIZE: usize = 1000;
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
    let named = |node: &String| lock_name(node);
    let wanted =
        |name: &LockName| name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after);
    let queued: BTreeSet<LockName> = queued.iter().filter_map(named).filter(wanted).collect();
    let in_cooldown: BTreeSet<LockName> = in_cooldown.iter().filter_map(named).filter(wanted).collect();
    let mut all = queued.union(&in_cooldown);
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
