//! The age of markers and records.
//!
//! A key's lease gives its age without any clock, but every new leader restarts all leases. So a second key
//! under the same lease holds the writer's wall time and the Raft term. Wall time is used only once the term
//! has changed. It is a separate key because version 0.1.0 ignores a value with an extra field.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_core::encoding;

use crate::conn::client::{EtcdLease, LeaseTtl, lease_ttls};
use crate::conn::proto::{KeyValue, RangeRequest, RequestOp, TxnRequest};
use crate::conn::txn::{get, put};
use crate::error::Result;
use crate::schema::keys;
use crate::state::Context;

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

/// Reads a range of markers or records with their ages.
pub(crate) async fn read_with_age(cx: &Context, range: RangeRequest) -> Result<Vec<AgedKey>> {
    let mirrored = |key: &[u8]| match key {
        [] => Vec::new(),
        key => keys::timestamp_key(&cx.settings.prefix, key),
    };
    let timestamps =
        RangeRequest { key: mirrored(&range.key), range_end: mirrored(&range.range_end), ..range.clone() };
    let txn = TxnRequest { success: vec![get(range), get(timestamps)], ..TxnRequest::default() };
    let mut result = cx.conn.txn(txn).await?;
    let (found, timestamps) = (result.read()?, result.read()?);
    let written: HashMap<i64, Timestamp> =
        timestamps.iter().filter_map(|kv| Some((kv.lease, Timestamp::parse(&kv.value)?))).collect();
    let ttls = lease_ttls(&cx.conn, found.iter().map(|kv| kv.lease).collect()).await?;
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
