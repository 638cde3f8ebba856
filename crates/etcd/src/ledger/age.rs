//! The age of markers and records.
//!
//! A key's lease gives its age without any clock, but every new leader restarts all leases. So a second key
//! under the same lease holds the writer's wall time and the Raft term. Wall time is used only once the term
//! has changed. It is a separate key because version 0.1.0 ignores a value with an extra field.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_core::words;

use crate::client::{Leased, Left, puts, reads};
use crate::fail::Result;
use crate::keys;
use crate::proto::{KeyValue, RangeRequest, RequestOp, TxnRequest};
use crate::store::EtcdStore;

/// A key with its age.
#[derive(Debug)]
pub(crate) struct Aged {
    pub(crate) kv: KeyValue,
    /// `None` if the key has no lease, or its lease has just expired.
    pub(crate) left: Option<Left>,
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
        let [wall_micros, term] = <[String; 2]>::try_from(words::read(value)?).ok()?;
        Some(Self { wall_micros: wall_micros.parse().ok()?, term: term.parse().ok()? })
    }
}

fn age(left: Left, written: Option<Timestamp>, now_micros: u64) -> Duration {
    let restarted = written.filter(|written| written.term != left.term);
    let by_clock = restarted.map_or(0, |written| now_micros.saturating_sub(written.wall_micros));
    left.shown().max(Duration::from_micros(by_clock))
}

impl EtcdStore {
    /// Returns the operations that put a key and its timestamp under a new lease.
    pub(crate) fn puts_dated(&self, key: &[u8], value: Vec<u8>, lease: Leased) -> Vec<RequestOp> {
        let now = words::write(&[&self.0.clock.wall_micros().to_string(), &lease.started_in.to_string()]);
        vec![puts(key, value, lease.id), puts(&keys::timestamp(&self.0.settings.prefix, key), now, lease.id)]
    }

    /// Reads a range of markers or records with their ages.
    pub(crate) async fn read_aged(&self, range: RangeRequest) -> Result<Vec<Aged>> {
        let mirrored = |key: &[u8]| match key {
            [] => Vec::new(),
            key => keys::timestamp(&self.0.settings.prefix, key),
        };
        let timestamps = RangeRequest {
            key: mirrored(&range.key),
            range_end: mirrored(&range.range_end),
            ..range.clone()
        };
        let txn = TxnRequest { success: vec![reads(range), reads(timestamps)], ..TxnRequest::default() };
        let mut done = self.0.link.txn(txn).await?;
        let (found, timestamps) = (done.read()?, done.read()?);
        let written: HashMap<i64, Timestamp> =
            timestamps.iter().filter_map(|kv| Some((kv.lease, Timestamp::parse(&kv.value)?))).collect();
        let lefts = self.lefts(found.iter().map(|kv| kv.lease).collect()).await?;
        let now = self.0.clock.wall_micros();
        let aged = found.into_iter().map(|kv| {
            let left = lefts.get(&kv.lease).copied();
            let age = left.map_or(Duration::ZERO, |left| age(left, written.get(&kv.lease).copied(), now));
            Aged { kv, left, age }
        });
        Ok(aged.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_time_counts_only_after_a_leader_change_and_never_lowers_the_age() {
        const SECOND: u64 = 1_000_000;
        let left = Left { left: 89, granted: 100, term: 3 };
        let seconds = |wall, term| {
            age(left, Some(Timestamp { wall_micros: wall * SECOND, term }), 500 * SECOND).as_secs()
        };
        assert_eq!(age(left, None, 500 * SECOND).as_secs(), 10);
        assert_eq!(seconds(440, 3), 10);
        assert_eq!(seconds(440, 2), 60);
        assert_eq!(seconds(900, 2), 10, "the writer's clock is ahead");
    }
}
