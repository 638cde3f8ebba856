//! Lists lock names.

use std::collections::BTreeSet;

use leasehold_core::LockName;
use leasehold_core::store_support::{PAGE_SIZE, is_listed};

use crate::conn::proto::RangeRequest;
use crate::error::Result;
use crate::schema::keys::{lock_name, queues_with_prefix};
use crate::state::Context;

/// The number of keys per range request.
const KEYS_PER_REQUEST: i64 = 10_000;

pub(crate) async fn list_names(
    cx: &Context,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let key_prefix = &cx.settings.prefix;
    let mut names = BTreeSet::new();
    // Escaping changes the sort order, so read all keys before paginating.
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
        names.extend(found.kvs.iter().filter_map(|kv| lock_name(key_prefix, &kv.key)));
        let Some(last) = found.kvs.last().filter(|_| found.more) else { break };
        first = [&last.key[..], &[0]].concat();
    }
    Ok(names.into_iter().filter(|name| is_listed(name, prefix, after)).take(PAGE_SIZE).collect())
}
