//! The age of markers and records.
//!
//! A key's lease gives its age without any clock, but every new leader restarts all leases. So a second key
//! under the same lease holds the writer's wall time and the Raft term. Wall time is used only once the term
//! has changed.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_core::{LockName, MarkerKind, encoding};

use crate::conn::client::{EtcdLease, LeaseTtl, lease_ttls};
use crate::conn::proto::range_request::SortOrder;
use crate::conn::proto::{KeyValue, RangeRequest, RequestOp, TxnRequest};
use crate::conn::txn::{get, key_range, put};
use crate::error::Result;
use crate::schema::keys::{self, prefix_end};
use crate::state::Context;
use crate::state::ledger_leases::MAX_LEASES;

/// A key with its age.
#[derive(Debug)]
pub(crate) struct AgedKey {
    pub(crate) kv: KeyValue,
    /// `None` if the key has no lease, or its lease has just expired.
    pub(crate) left: Option<LeaseTtl>,
    /// Never less than the age of the lease.
    pub(crate) age: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Timestamp {
    wall_micros: u64,
    term: u64,
}

impl Timestamp {
    fn parse(value: &[u8]) -> Option<Self> {
        let [wall_micros, term] = <[String; 2]>::try_from(encoding::read(value)?).ok()?;
        Some(Self { wall_micros: wall_micros.parse().ok()?, term: term.parse().ok()? })
    }
}

fn age(left: LeaseTtl, written: Option<Timestamp>, now_micros: u64) -> Duration {
    let restarted = written.filter(|written| written.term != left.term);
    let by_clock = restarted.map_or(0, |written| now_micros.saturating_sub(written.wall_micros));
    left.min_elapsed().max(Duration::from_micros(by_clock))
}

/// Returns the operations that put a key and its timestamp under a new lease.
pub(crate) fn put_with_timestamp(
    cx: &Context,
    key: &[u8],
    value: Vec<u8>,
    lease: EtcdLease,
) -> Vec<RequestOp> {
    let now = encoding::write(&[&cx.clock.wall_micros().to_string(), &lease.started_in.to_string()]);
    vec![put(key, value, lease.id), put(&keys::timestamp_key(&cx.settings.prefix, key), now, lease.id)]
}

/// Starts to find the leases of a job's entry and history. A run reads them soon after its run-once markers.
pub(crate) fn find_leases_ahead(cx: &Context, name: &LockName) {
    let entry = keys::marker_key(&cx.settings.prefix, MarkerKind::Job, name, None);
    for prefix in [entry, keys::records_prefix(&cx.settings.prefix, Some(name))] {
        if cx.ledger_leases.is_known(&prefix) {
            continue;
        }
        cx.ledger_leases.add(&prefix, []);
        let newest = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            limit: i64::try_from(MAX_LEASES).unwrap_or(i64::MAX),
            keys_only: true,
            ..key_range(&prefix, &prefix_end(&prefix))
        };
        let conn = cx.conn.clone();
        let known = cx.ledger_leases.clone();
        tokio::spawn(async move {
            if let Ok(found) = conn.range(newest).await {
                known.add(&prefix, found.kvs.iter().map(|kv| kv.lease));
            }
        });
    }
}

/// Like `read_with_age`, for the markers or records under one prefix. It takes one round trip if their leases are known.
pub(crate) async fn read_prefix_with_age(cx: &Context, range: RangeRequest) -> Result<Vec<AgedKey>> {
    let prefix = range.key.clone();
    let max = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let expected: Vec<_> =
        cx.ledger_leases.with(&prefix, |leases| leases.iter().take(max).copied().collect());
    let found = read_expecting(cx, range, expected.clone()).await?;
    cx.ledger_leases.with(&prefix, |leases| leases.retain(|lease| !expected.contains(lease)));
    cx.ledger_leases.add(&prefix, found.iter().map(|aged| aged.kv.lease));
    Ok(found)
}

/// Reads a range of markers or records with their ages.
pub(crate) async fn read_with_age(cx: &Context, range: RangeRequest) -> Result<Vec<AgedKey>> {
    read_expecting(cx, range, Vec::new()).await
}

/// Asks for the TTLs of the `expected` leases beside the keys, and for any others afterwards.
async fn read_expecting(cx: &Context, range: RangeRequest, expected: Vec<i64>) -> Result<Vec<AgedKey>> {
    let mirrored = |key: &[u8]| match key {
        [] => Vec::new(),
        key => keys::timestamp_key(&cx.settings.prefix, key),
    };
    let timestamps =
        RangeRequest { key: mirrored(&range.key), range_end: mirrored(&range.range_end), ..range.clone() };
    let txn = TxnRequest { success: vec![get(range), get(timestamps)], ..TxnRequest::default() };
    let (result, ttls) = tokio::join!(cx.conn.txn(txn), lease_ttls(&cx.conn, expected));
    let mut result = result?;
    let mut ttls = ttls.unwrap_or_default();
    let found = result.read()?;
    let timestamps = result.read()?;
    let written: HashMap<i64, Timestamp> =
        timestamps.iter().filter_map(|kv| Some((kv.lease, Timestamp::parse(&kv.value)?))).collect();
    // Only a response after the read proves that a key's lease has ended: a member that lags may not know a new one.
    let missing = found.iter().map(|kv| kv.lease).filter(|lease| !ttls.contains_key(lease)).collect();
    ttls.extend(lease_ttls(&cx.conn, missing).await?);
    let now = cx.clock.wall_micros();
    let aged = found.into_iter().map(|kv| {
        let left = ttls.get(&kv.lease).copied();
        let age = left.map_or(Duration::ZERO, |left| age(left, written.get(&kv.lease).copied(), now));
        AgedKey { kv, left, age }
    });
    Ok(aged.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_time_counts_only_after_a_leader_change_and_never_lowers_the_age() {
        const SECOND: u64 = 1_000_000;
        let left = LeaseTtl { remaining: 89, granted: 100, term: 3 };
        let seconds = |wall, term| {
            age(left, Some(Timestamp { wall_micros: wall * SECOND, term }), 500 * SECOND).as_secs()
        };
        assert_eq!(age(left, None, 500 * SECOND).as_secs(), 10);
        assert_eq!(seconds(440, 3), 10);
        assert_eq!(seconds(440, 2), 60);
        assert_eq!(seconds(900, 2), 10, "the writer's clock is ahead");
    }
}
