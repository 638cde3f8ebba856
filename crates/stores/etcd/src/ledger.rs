//! Markers and run history. Each marker and record has its own etcd lease, which gives its age and
//! remaining lifetime.

mod age;
pub(crate) mod prune;

use std::time::Duration;

use leasehold_core::store_support::retention::{MAX_RECORDS, TRIM_EVERY, excess_with_headroom};
use leasehold_core::{LockName, MAX_DURATION, Marker, MarkerKind, MarkerOutcome, Record, RecordId};

use crate::conn::proto::range_request::SortOrder;
use crate::conn::proto::{Compare, RangeRequest, TxnRequest};
use crate::conn::txn::{absent, delete, get, key_range, modified_at, single_key};
use crate::error::{Category, Failure, Result};
use crate::ledger::age::{
    AgedKey, find_leases_ahead, put_with_timestamp, read_prefix_with_age, read_with_age,
};
use crate::schema::keys::{self, prefix_end};
use crate::state::Context;

/// How long a record is kept, unless newer records of the same lock displace it.
const RECORD_TTL: Duration = Duration::from_secs(30 * 24 * 3600);
/// The number of records that a trim reads in one request.
const TRIM_PAGE: i64 = 100;
/// The number of records that a trim removes concurrently.
const CONCURRENT_REMOVALS: usize = 16;

pub(crate) async fn create_marker(cx: &Context, marker: &Marker) -> Result<MarkerOutcome> {
    let marker = Marker { lasting: marker.lasting.min(MAX_DURATION), ..marker.clone() };
    let Marker { kind, name, key, lasting, .. } = &marker;
    let stored_key = keys::marker_key(&cx.settings.prefix, *kind, name, Some(key));
    let all = keys::marker_key(&cx.settings.prefix, *kind, name, None);
    loop {
        // Most markers are new, so the lease does not wait for the read.
        let (vacancy, lease) =
            tokio::join!(find_vacancy(cx, &marker, &stored_key), cx.conn.grant(0, *lasting));
        if let (Ok(Err(_)) | Err(_), Ok(unused)) = (&vacancy, &lease) {
            drop(cx.conn.revoke(unused.id).await);
        }
        let unchanged = match vacancy? {
            Ok(unchanged) => unchanged,
            Err(existing) => return Ok(MarkerOutcome::Already(existing)),
        };
        let lease = lease?;
        cx.ledger_leases.add(&all, [lease.id]);
        let success = put_with_timestamp(cx, &stored_key, marker.to_words(), lease);
        let txn =
            TxnRequest { compare: vec![unchanged], success, failure: vec![get(single_key(&stored_key))] };
        let mut result = cx.conn.txn(txn).await?;
        // A key under this lease comes from an attempt whose response was lost.
        if result.succeeded || result.read()?.iter().any(|kv| kv.lease == lease.id) {
            return Ok(MarkerOutcome::Made);
        }
        // Another client wrote the marker first.
        cx.conn.revoke(lease.id).await?;
    }
}

/// Returns the condition on which a marker may be written, or else the one that exists.
async fn find_vacancy(cx: &Context, marker: &Marker, key: &[u8]) -> Result<Result<Compare, Box<Marker>>> {
    let found = read_with_age(cx, single_key(key)).await?;
    // An expired pause may still have its key.
    let unchanged = found.first().map_or_else(|| absent(key), |old| modified_at(key, old.kv.mod_revision));
    Ok(parse_markers(marker.kind, &marker.name, found)?.pop().map(Box::new).map_or(Ok(unchanged), Err))
}

pub(crate) async fn read_markers(cx: &Context, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
    let all = keys::marker_key(&cx.settings.prefix, kind, name, None);
    if kind == MarkerKind::Once {
        find_leases_ahead(cx, name);
    }
    parse_markers(kind, name, read_prefix_with_age(cx, key_range(&all, &prefix_end(&all))).await?)
}

/// Returns the marker with this key, if there is one.
pub(crate) async fn read_marker(
    cx: &Context,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<Vec<Marker>> {
    let stored_key = keys::marker_key(&cx.settings.prefix, kind, name, Some(key));
    if kind == MarkerKind::Once {
        find_leases_ahead(cx, name);
    }
    parse_markers(kind, name, read_with_age(cx, single_key(&stored_key)).await?)
}

pub(crate) async fn delete_marker(
    cx: &Context,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let stored_key = keys::marker_key(&cx.settings.prefix, kind, name, Some(key));
    let success = vec![delete(&stored_key)];
    let mut result = cx.conn.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    let deleted = result.deleted()?;
    if deleted.is_empty() && result.retried {
        return Err(Failure::lost_reply());
    }
    for marker in &deleted {
        // Only the timestamp key is left under the lease, and it expires anyway if this fails.
        match cx.conn.revoke(marker.lease).await {
            Err(failure) if failure.category() != Category::LeaseNotFound => break,
            _ => {}
        }
    }
    Ok(!deleted.is_empty())
}

pub(crate) async fn append_record(cx: &Context, record: &Record) -> Result<RecordId> {
    let prefix = keys::records_prefix(&cx.settings.prefix, Some(&record.name));
    let lease = cx.conn.grant(0, RECORD_TTL).await?;
    cx.ledger_leases.add(&prefix, [lease.id]);
    let stored_key = [&prefix[..], format!("{:x}", lease.id).as_bytes()].concat();
    let count = RangeRequest { count_only: true, ..key_range(&prefix, &prefix_end(&prefix)) };
    let mut success = vec![get(count)];
    success.extend(put_with_timestamp(cx, &stored_key, record.to_words(), lease));
    let mut result = cx.conn.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    let count = result.count()? + 1;
    if count >= MAX_RECORDS && count.is_multiple_of(TRIM_EVERY) {
        trim_records(cx, &prefix).await?;
    }
    u64::try_from(result.revision).map(RecordId).map_err(|_| Failure::malformed("negative revision"))
}

/// Removes the excess of the records under `prefix`, which are those of one lock.
async fn trim_records(cx: &Context, prefix: &[u8]) -> Result<()> {
    let mut records = Vec::new();
    let mut key = prefix.to_vec();
    loop {
        let page =
            RangeRequest { key, range_end: prefix_end(prefix), limit: TRIM_PAGE, ..RangeRequest::default() };
        let page = cx.conn.range(page).await?;
        records.extend(page.kvs.iter().map(|kv| {
            let kind = Record::from_words(&kv.value, Duration::ZERO).map(|record| record.kind);
            (kv.create_revision, kv.lease, kind)
        }));
        let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
        key = [&last.key[..], &[0]].concat();
    }
    records.sort_unstable();
    for batch in excess_with_headroom(&records, |(_, _, kind)| *kind).chunks(CONCURRENT_REMOVALS) {
        let removals: Vec<_> = batch.iter().map(|(_, lease, _)| cx.conn.revoke(*lease)).collect();
        futures_util::future::try_join_all(removals).await?;
    }
    Ok(())
}

pub(crate) async fn read_records(
    cx: &Context,
    name: Option<&LockName>,
    after: RecordId,
    max: usize,
) -> Result<Vec<(RecordId, Record)>> {
    if max == 0 {
        return Ok(Vec::new());
    }
    let all = keys::records_prefix(&cx.settings.prefix, name);
    let newest = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        limit: i64::try_from(max).unwrap_or(i64::MAX),
        min_create_revision: i64::try_from(after.0).unwrap_or(i64::MAX).saturating_add(1),
        ..key_range(&all, &prefix_end(&all))
    };
    Ok(read_prefix_with_age(cx, newest).await?.iter().rev().filter_map(parse_record).collect())
}

/// Returns the unexpired markers, newest first.
fn parse_markers(kind: MarkerKind, name: &LockName, mut found: Vec<AgedKey>) -> Result<Vec<Marker>> {
    found.sort_by_key(|aged| std::cmp::Reverse(aged.kv.mod_revision));
    let mut markers: Vec<Marker> = Vec::new();
    for AgedKey { kv, left, age } in found {
        let marker = Marker::from_words(kind, name, &kv.value).ok_or_else(Failure::unreadable_marker)?;
        let Some(left) = left else { continue };
        // A wrong clock must not make a job run twice, so a `Once` marker ends only with its lease.
        let elapsed = if kind == MarkerKind::Once { left.min_elapsed() } else { age };
        if elapsed > left.min_elapsed() && elapsed >= marker.lasting {
            continue;
        }
        // Lease ages are whole seconds, so break ties to keep newer markers younger.
        let age = age + Duration::from_nanos(u64::try_from(markers.len()).unwrap_or(0));
        markers.push(Marker { lasting: marker.lasting.saturating_sub(elapsed), age, ..marker });
    }
    Ok(markers)
}

/// Parses a stored record. Its id is its create revision.
fn parse_record(AgedKey { kv, age, .. }: &AgedKey) -> Option<(RecordId, Record)> {
    let id = RecordId(u64::try_from(kv.create_revision).ok()?);
    Some((id, Record::from_words(&kv.value, *age)?))
}
