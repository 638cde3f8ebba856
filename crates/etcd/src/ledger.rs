//! The `Ledger` implementation. Each marker and record has its own etcd lease, which gives its age and
//! remaining lifetime.

use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    Ledger, LockName, MAX_DURATION, Marker, MarkerKind, MarkerOutcome, Op, Record, RecordId, Result,
};

use crate::ages::Aged;
use crate::client::{absent, between, changed_at, only, reads, takes};
use crate::fail::{self, Fail, What};
use crate::keys::{self, end_of};
use crate::proto::range_request::SortOrder;
use crate::proto::{RangeRequest, TxnRequest};
use crate::store::EtcdStore;

/// How long a record is kept, unless newer records of the same lock displace it.
const KEPT: Duration = Duration::from_secs(30 * 24 * 3600);
/// On average, one write in this many counts a lock's records and removes the excess.
const COUNTED: i64 = 100;

impl EtcdStore {
    async fn make(&self, mark: &Marker) -> fail::Result<MarkerOutcome> {
        let mark = Marker { lasting: mark.lasting.min(MAX_DURATION), ..mark.clone() };
        let Marker { kind, name, key, lasting, .. } = &mark;
        let at = keys::mark(&self.0.settings.prefix, *kind, name, Some(key));
        loop {
            let found = self.read_aged(only(&at)).await?;
            // An expired pause may still have its key.
            let unchanged =
                found.first().map_or_else(|| absent(&at), |old| changed_at(&at, old.kv.mod_revision));
            if let Some(stands) = marks_of(*kind, name, found)?.pop() {
                return Ok(MarkerOutcome::Already(Box::new(stands)));
            }
            let lease = self.0.link.grant(0, *lasting).await?;
            let success = self.puts_dated(&at, mark.to_words(), lease);
            let txn = TxnRequest { compare: vec![unchanged], success, failure: vec![reads(only(&at))] };
            let mut done = self.0.link.txn(txn).await?;
            // A key under this lease comes from an attempt whose response was lost.
            if done.succeeded || done.read()?.iter().any(|kv| kv.lease == lease.id) {
                return Ok(MarkerOutcome::Made);
            }
            // Another client wrote the marker first.
            self.0.link.revoke(lease.id).await?;
        }
    }

    async fn write_down(&self, record: &Record) -> fail::Result<RecordId> {
        let of_name = keys::records(&self.0.settings.prefix, Some(&record.name));
        let lease = self.0.link.grant(0, KEPT).await?;
        let at = [&of_name[..], format!("{:x}", lease.id).as_bytes()].concat();
        let count = RangeRequest { count_only: true, ..between(&of_name, &end_of(&of_name)) };
        let txn =
            TxnRequest { success: self.puts_dated(&at, record.to_words(), lease), ..TxnRequest::default() };
        let done = self.0.link.txn(txn).await?;
        if fastrand::i64(..COUNTED) == 0 {
            let count = self.0.link.range(count).await?.count;
            let most = Record::MOST.into();
            if count > most {
                let oldest = RangeRequest {
                    limit: count - most,
                    keys_only: true,
                    ..between(&of_name, &end_of(&of_name))
                };
                for old in self.0.link.range(oldest).await?.kvs {
                    self.0.link.revoke(old.lease).await?;
                }
            }
        }
        u64::try_from(done.revision).map(RecordId).map_err(|_| Fail::garbled("negative revision"))
    }

    async fn read_back(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> fail::Result<Vec<(RecordId, Record)>> {
        if most == 0 {
            return Ok(Vec::new());
        }
        let all = keys::records(&self.0.settings.prefix, name);
        let newest = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            limit: i64::try_from(most).unwrap_or(i64::MAX),
            min_create_revision: i64::try_from(after.0).unwrap_or(i64::MAX).saturating_add(1),
            ..between(&all, &end_of(&all))
        };
        Ok(self.read_aged(newest).await?.iter().rev().filter_map(record_of).collect())
    }
}

#[async_trait]
impl Ledger for EtcdStore {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.make(mark).await.map_err(self.failed(Op::Ledger, Some(&mark.name)))
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let all = keys::mark(&self.0.settings.prefix, kind, name, None);
        let found = self.read_aged(between(&all, &end_of(&all))).await;
        found.and_then(|found| marks_of(kind, name, found)).map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        let at = keys::mark(&self.0.settings.prefix, kind, name, Some(key));
        let taken = async {
            let success = vec![takes(&at)];
            let mut done = self.0.link.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
            let taken = done.deleted()?;
            if taken.is_empty() && done.repeated {
                return Err(Fail::lost_reply());
            }
            for mark in &taken {
                // Only the timestamp key is left under the lease, and it expires anyway if this fails.
                match self.0.link.revoke(mark.lease).await {
                    Err(fail) if fail.what() != What::NoLease => break,
                    _ => {}
                }
            }
            Ok::<_, Fail>(!taken.is_empty())
        };
        taken.await.map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.write_down(record).await.map_err(self.failed(Op::Ledger, Some(&record.name)))
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.read_back(name, after, most).await.map_err(self.failed(Op::Ledger, name))
    }
}

/// Returns the unexpired markers, newest first.
fn marks_of(kind: MarkerKind, name: &LockName, mut found: Vec<Aged>) -> fail::Result<Vec<Marker>> {
    found.sort_by_key(|aged| std::cmp::Reverse(aged.kv.mod_revision));
    let mut marks: Vec<Marker> = Vec::new();
    for Aged { kv, left, age } in found {
        let mark = Marker::from_words(kind, name, &kv.value).ok_or_else(Fail::unreadable_marker)?;
        let Some(left) = left else { continue };
        // A wrong clock must not make a job run twice, so a `Once` marker ends only with its lease.
        let passed = if kind == MarkerKind::Once { left.shown() } else { age };
        if passed > left.shown() && passed >= mark.lasting {
            continue;
        }
        // Lease ages are whole seconds, so break ties to keep newer markers younger.
        let age = age + Duration::from_nanos(u64::try_from(marks.len()).unwrap_or(0));
        marks.push(Marker { lasting: mark.lasting.saturating_sub(passed), age, ..mark });
    }
    Ok(marks)
}

/// Parses a stored record. Its id is its create revision.
fn record_of(Aged { kv, age, .. }: &Aged) -> Option<(RecordId, Record)> {
    let id = RecordId(u64::try_from(kv.create_revision).ok()?);
    Some((id, Record::from_words(&kv.value, *age)?))
}
