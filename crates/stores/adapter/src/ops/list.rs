//! Inspects and lists locks.

use leasehold_core::store_support::{PAGE_SIZE, is_listed};
use leasehold_core::{LockName, Snapshot};

use crate::backend::{Backend, Key, Kind, Query};
use crate::conn::Lane;
use crate::error::Result;
use crate::state::Client;
use crate::state::view::View;

pub(crate) async fn inspect<B: Backend>(client: &Client<B>, name: &LockName) -> Result<Snapshot> {
    let loaded = client.read(&Key::of(Kind::Lock, name), Lane::Ordinary, false).await?;
    Ok(View::load(client, name.as_str(), &loaded)?.snapshot(name))
}

/// Returns the locks in use on one page, and the position of the next.
pub(crate) async fn scan<B: Backend>(
    client: &Client<B>,
    prefix: &str,
    from: Option<String>,
) -> Result<(Vec<LockName>, Option<String>)> {
    let query = Query { prefix: prefix.to_owned(), only_active: true, ..Query::of(Kind::Lock, from) };
    let (documents, next) = client.list(&query).await?;
    let in_use = documents.iter().filter_map(|(name, loaded)| {
        let name = LockName::parse(name).ok()?;
        let lock = View::load(client, name.as_str(), loaded).ok()?.snapshot(&name);
        (!lock.holders.is_empty() || !lock.waiters.is_empty() || lock.closed.is_some()).then_some(name)
    });
    Ok((in_use.collect(), next))
}

pub(crate) async fn list<B: Backend>(
    client: &Client<B>,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let mut names = Vec::new();
    let mut from = None;
    loop {
        let (page, next) = scan(client, prefix, from).await?;
        names.extend(page.into_iter().filter(|name| is_listed(name, prefix, after)));
        names.sort_unstable();
        names.dedup();
        names.truncate(PAGE_SIZE);
        if next.is_none() {
            return Ok(names);
        }
        from = next;
    }
}
