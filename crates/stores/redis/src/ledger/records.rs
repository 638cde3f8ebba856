//! History records, kept separately for each key prefix.
//!
//! Version 0.1.0 stored the records of every prefix in the default prefix's keys, without saying whose they are. Such
//! *shared* records are visible under every prefix. The timestamp of any other record has a leading zero.

use std::cmp::Reverse;
use std::time::Duration;

use leasehold_core::{LockName, Record, RecordId, RecordKind};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use redis::Value;

use super::SEPARATOR;
use crate::config::DEFAULT_PREFIX;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::schema::keys::LAST_RECORD_ID;
use crate::schema::reply::{Reply, number, text};
use crate::schema::script::{OLDEST_RECORDS, READ_RECORDS, RECORD, REMOVE_RECORDS};

/// The number of records that one request reads.
const PAGE_SIZE: usize = 1000;
/// The number of records that one step of pruning reads.
const PRUNE_PAGE: usize = 250;

/// The keys that hold the records of one prefix.
struct RecordKeys {
    /// Sorted set of all ids.
    ids: String,
    /// Hash from id to record.
    all: String,
    /// Key prefix of the per-lock sorted sets of ids. The lock name follows.
    by_name: String,
}

impl RecordKeys {
    fn of(prefix: &str) -> Self {
        let mut base = "leasehold:{records}".to_owned();
        if prefix != DEFAULT_PREFIX {
            base = format!("{base}:prefix:{}", utf8_percent_encode(prefix, NON_ALPHANUMERIC));
        }
        Self { ids: format!("{base}:ids"), all: format!("{base}:all"), by_name: format!("{base}:of:") }
    }
}

/// A record as it is stored.
struct Stored {
    id: RecordId,
    value: String,
}

impl Stored {
    fn is_shared(&self) -> bool {
        !self.value.starts_with('0')
    }

    /// Returns `None` for a kind of record that only a later version knows.
    fn parse(&self, now: u64) -> Option<(RecordId, Record)> {
        let mut parts = self.value.splitn(5, SEPARATOR);
        let created: u64 = parts.next()?.parse().ok()?;
        let kind = RecordKind::parse(parts.next()?)?;
        let name = LockName::parse(parts.next()?).ok()?;
        let by = parts.next()?.to_owned();
        let text = parts.next()?.to_owned();
        let age = Duration::from_micros(now.saturating_sub(created));
        Some((self.id, Record { kind, name, by, text, age }))
    }
}

impl Context {
    pub(crate) async fn write_record(&self, record: &Record) -> Result<RecordId> {
        let Record { kind, name, by, text, age: _ } = record;
        let RecordKeys { ids, all, by_name } = RecordKeys::of(self.prefix());
        let keys = [LAST_RECORD_ID.to_owned(), ids, all, format!("{by_name}{name}")];
        let by = by.replace(SEPARATOR, " ");
        let args = [kind.as_str(), name.as_str(), &by, text, &by_name].map(|arg| arg.as_bytes().to_vec());
        record_id(&self.router.run(&RECORD, &keys, &args).await?)
    }

    /// Returns the newest `limit` records after `after`, oldest first.
    pub(crate) async fn read_records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        if limit == 0 {
            return Ok(Vec::new());
        }
        let (mut found, shared, now) = tokio::try_join!(
            biased;
            self.newest_records(self.prefix(), name, after, limit),
            self.newest_shared_records(name, after, limit),
            self.server_micros(LAST_RECORD_ID),
        )?;
        found.extend(shared);
        found.sort_by_key(|stored| Reverse(stored.id));
        found.truncate(limit);
        Ok(found.iter().rev().filter_map(|stored| stored.parse(now)).collect())
    }

    /// A position is the id of a record, padded so that positions compare as text.
    pub(crate) async fn old_records(
        &self,
        age: Duration,
        from: &str,
    ) -> Result<(Vec<LockName>, Option<String>)> {
        let RecordKeys { ids, all, by_name: _ } = RecordKeys::of(self.prefix());
        let after: u64 = from.parse().unwrap_or(0);
        let args =
            [after.to_string(), PRUNE_PAGE.to_string(), age.as_micros().to_string()].map(String::into_bytes);
        let mut reply = Reply::new(self.router.run(&OLDEST_RECORDS, &[ids, all], &args).await?)?;
        let last = text(reply.next()?)?;
        let names = Reply::new(reply.next()?)?.strings()?;
        let next = (names.len() == PRUNE_PAGE).then(|| format!("{last:0>20}"));
        Ok((names.iter().filter_map(|name| LockName::parse(name).ok()).collect(), next))
    }

    pub(crate) async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        let removals = locks.iter().map(async |(name, age)| {
            let RecordKeys { ids, all, by_name } = RecordKeys::of(self.prefix());
            let args = [age.as_micros().to_string(), u8::from(dry_run).to_string()].map(String::into_bytes);
            let removed =
                self.router.run(&REMOVE_RECORDS, &[ids, all, format!("{by_name}{name}")], &args).await?;
            number(&removed).map(i64::unsigned_abs)
        });
        Ok(futures_util::future::try_join_all(removals).await?.into_iter().sum())
    }

    async fn newest_shared_records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<Stored>> {
        if self.prefix() == DEFAULT_PREFIX {
            return Ok(Vec::new());
        }
        let mut found = self.newest_records(DEFAULT_PREFIX, name, after, limit).await?;
        let kept_per_name = usize::from(Record::MAX_PER_LOCK);
        // The default prefix's own records may have pushed shared ones out of the page.
        if found.len() == limit && limit < kept_per_name && !found.iter().all(Stored::is_shared) {
            found = self.newest_records(DEFAULT_PREFIX, name, after, kept_per_name).await?;
        }
        found.retain(Stored::is_shared);
        Ok(found)
    }

    /// Reads up to `limit` records from the keys of one prefix, newest first.
    async fn newest_records(
        &self,
        prefix: &str,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<Stored>> {
        let RecordKeys { ids, all, by_name } = RecordKeys::of(prefix);
        let index = name.map_or(ids, |name| format!("{by_name}{name}"));
        let keys = [index, all];
        let mut found = Vec::new();
        let mut newest = "+inf".to_owned();
        let mut left = limit;
        while left > 0 {
            let count = left.min(PAGE_SIZE);
            let args = [newest, format!("({}", after.0), count.to_string()].map(String::into_bytes);
            let mut reply = Reply::new(self.router.run(&READ_RECORDS, &keys, &args).await?)?;
            let ids =
                Reply::new(reply.next()?)?.rest().map(|id| record_id(&id)).collect::<Result<Vec<_>>>()?;
            for (id, value) in ids.iter().zip(Reply::new(reply.next()?)?.rest()) {
                if value != Value::Nil {
                    found.push(Stored { id: *id, value: text(value)? });
                }
            }
            let Some(oldest) = ids.get(count - 1) else { break };
            newest = format!("({}", oldest.0);
            left -= count;
        }
        Ok(found)
    }
}

fn record_id(value: &Value) -> Result<RecordId> {
    u64::try_from(number(value)?).map(RecordId).map_err(|_| Failure::malformed("invalid record id"))
}
