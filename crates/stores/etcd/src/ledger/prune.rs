//! Removes old history records before their leases expire.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use leasehold_core::LockName;
use leasehold_core::store_support::unescape_name;

use super::CONCURRENT_REMOVALS;
use super::age::read_with_age;
use crate::conn::proto::RangeRequest;
use crate::conn::txn::key_range;
use crate::error::Result;
use crate::schema::keys::{self, prefix_end};
use crate::state::Context;

/// The records that one request reads. The age of each takes another.
const PAGE: usize = 64;

/// A position is the key of a record, without the prefix of all records.
pub(crate) async fn old_records(
    cx: &Context,
    age: Duration,
    from: &str,
) -> Result<(Vec<LockName>, Option<String>)> {
    let all = keys::records_prefix(&cx.settings.prefix, None);
    let key = [&all[..], from.as_bytes(), &[0]].concat();
    let limit = i64::try_from(PAGE).unwrap_or(i64::MAX);
    let page = RangeRequest { key, range_end: prefix_end(&all), limit, ..RangeRequest::default() };
    let page = read_with_age(cx, page).await?;
    let rest = |key: &[u8]| String::from_utf8_lossy(key.get(all.len()..).unwrap_or_default()).into_owned();
    let old = page.iter().filter(|record| record.age >= age).map(|record| rest(&record.kv.key));
    let names = old.filter_map(|key| unescape_name(key.split_once('/')?.0.as_bytes()));
    Ok((names.collect(), page.get(PAGE - 1).map(|last| rest(&last.kv.key))))
}

pub(crate) async fn remove_records(
    cx: &Context,
    locks: &[(LockName, Duration)],
    dry_run: bool,
) -> Result<u64> {
    let removals: Vec<_> = locks.iter().map(|(name, age)| remove_of_lock(cx, name, *age, dry_run)).collect();
    let counts = futures_util::stream::iter(removals).buffer_unordered(CONCURRENT_REMOVALS);
    counts.try_fold(0, async |sum, count| Ok(sum + count)).await
}

async fn remove_of_lock(cx: &Context, name: &LockName, age: Duration, dry_run: bool) -> Result<u64> {
    let prefix = keys::records_prefix(&cx.settings.prefix, Some(name));
    let limit = i64::try_from(PAGE).unwrap_or(i64::MAX);
    let mut min_create_revision = 0;
    let mut count = 0;
    loop {
        let oldest = RangeRequest { limit, min_create_revision, ..key_range(&prefix, &prefix_end(&prefix)) };
        let page = read_with_age(cx, oldest).await?;
        let old: Vec<_> = page.iter().filter(|record| record.age >= age).map(|record| &record.kv).collect();
        if !dry_run {
            let removals: Vec<_> = old.iter().map(|kv| cx.conn.revoke(kv.lease)).collect();
            futures_util::future::try_join_all(removals).await?;
        }
        count += old.len() as u64;
        let Some(last) = old.get(PAGE - 1) else { return Ok(count) };
        min_create_revision = last.create_revision + 1;
    }
}
