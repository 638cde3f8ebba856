//! Lists lock names.

use std::collections::BTreeSet;

use leasehold_core::LockName;
use leasehold_core::store_support::{PAGE_SIZE, is_listed};

use crate::conn::proto::RangeRequest;
use crate::error::Result;
use crate::schema::keys::{lock_name, queues_with_prefix};
use crate::state::Context;

/// The number of keys per range request. With the longest names, they take half of the response limit.
const KEYS_PER_REQUEST: i64 = 5000;

pub(crate) async fn list_names(
    cx: &Context,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let resumed = cx.listings.resume(prefix, after, cx.clock.now());
    let continues = resumed.is_some();
    let mut rest = match resumed {
        Some(rest) => rest,
        None => scan(cx, prefix, after).await?.into_iter(),
    };
    let page: Vec<LockName> = rest.by_ref().take(PAGE_SIZE).collect();
    if continues || page.len() == PAGE_SIZE {
        cx.listings.pause(prefix, &page, rest, cx.clock.now());
    }
    Ok(page)
}

/// Reads all matching names, because escaping changes their order.
async fn scan(cx: &Context, prefix: &str, after: Option<&LockName>) -> Result<BTreeSet<LockName>> {
    let key_prefix = &cx.settings.prefix;
    let mut names = BTreeSet::new();
    let (mut first, end) = queues_with_prefix(key_prefix, prefix);
    loop {
        let range = RangeRequest {
            key: first,
            range_end: end.clone(),
            limit: KEYS_PER_REQUEST,
            keys_only: true,
            ..RangeRequest::default()
        };
        let found = cx.conn.range(range).await?;
        let found_names = found.kvs.iter().filter_map(|kv| lock_name(key_prefix, &kv.key));
        names.extend(found_names.filter(|name| is_listed(name, prefix, after)));
        let Some(last) = found.kvs.last().filter(|_| found.more) else { break };
        first = [&last.key[..], &[0]].concat();
    }
    Ok(names)
}
