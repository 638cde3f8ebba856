//! Wrappers for etcd's lease and key-value calls, and builders for transactions. The watch is in `listen.rs`.

use std::time::Duration;

use futures_util::StreamExt;
use leasehold_core::StoreErrorKind;

use crate::fail::{Fail, Result, What};
use crate::link::{Link, most_bytes};
use crate::proto::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::proto::kv_client::KvClient;
use crate::proto::lease_client::LeaseClient;
use crate::proto::request_op::Request as Op;
use crate::proto::response_op::Response as Did;
use crate::proto::{
    Compare, DeleteRangeRequest, KeyValue, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest,
};

/// The result of a transaction.
#[derive(Debug)]
pub(crate) struct Done {
    /// Whether all conditions were true.
    pub(crate) succeeded: bool,
    /// Whether the reply to an earlier attempt was lost. That attempt may be the reason why this one found nothing to do.
    pub(crate) repeated: bool,
    /// The cluster's revision after the transaction.
    pub(crate) revision: i64,
    /// The Raft term of the member that responded.
    pub(crate) term: u64,
    answers: std::vec::IntoIter<ResponseOp>,
}

/// The result of granting or refreshing an etcd lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leased {
    pub(crate) id: i64,
    /// The lease's TTL from that moment.
    pub(crate) ttl: Duration,
    /// The Raft term, if only the leader confirmed the lease. See [`counts`].
    pub(crate) term: Option<u64>,
    /// The Raft term in which its countdown started.
    pub(crate) started_in: u64,
}

/// Returns whether a lease response from the leader alone can be trusted. `said` is its Raft term, and `done`
/// is the term of a transaction sent *after* that response.
///
/// A keep-alive does not involve a quorum. A paused leader that resumes can answer a buffered keep-alive
/// before it learns that it was replaced, while the lease has been counting down on the new leader since the
/// election. A transaction does involve a quorum. If it completes in the same term, any later leader was
/// elected after the keep-alive and restarts every lease's countdown from then.
pub(crate) fn counts(said: Option<u64>, done: u64) -> bool {
    said.is_none_or(|term| term == done || leasehold_core::fault!("etcd_terms_not_compared"))
}

/// The remaining and granted TTL of an etcd lease, in seconds rounded down.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Left {
    pub(crate) left: u64,
    pub(crate) granted: u64,
    /// The Raft term of the response, as in [`Leased`].
    pub(crate) term: u64,
}

impl Left {
    /// Returns an upper bound on the time since the lease was granted or refreshed.
    pub(crate) fn passed(self) -> Duration {
        Duration::from_secs(self.granted.saturating_sub(self.left))
    }

    /// Returns a lower bound on that time, for display.
    pub(crate) fn shown(self) -> Duration {
        self.passed().saturating_sub(Duration::from_secs(1))
    }
}

/// Converts a TTL to whole seconds, rounding up.
pub(crate) fn seconds(ttl: Duration) -> i64 {
    let more = i64::from(ttl.subsec_nanos() > 0);
    i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX - 1) + more
}

impl Link {
    /// Grants a lease, or refreshes it if the id already exists. With an id of zero, the cluster chooses one.
    pub(crate) async fn grant(&self, id: i64, ttl: Duration) -> Result<Leased> {
        if let Some(leased) = self.grant_new(id, ttl).await? {
            return Ok(leased);
        }
        // An earlier request for the same claim created the lease.
        self.keep_alive(id).await?.ok_or_else(|| Fail::silent("the keep-alive for an existing lease"))
    }

    /// Grants a lease. Returns `None` and changes nothing if the id already exists.
    pub(crate) async fn grant_new(&self, id: i64, ttl: Duration) -> Result<Option<Leased>> {
        let message = LeaseGrantRequest { ttl: seconds(ttl).max(1), id };
        let asked = self.call(message, |channel, request| {
            Box::pin(async move { LeaseClient::new(channel).lease_grant(request).await })
        });
        match asked.await {
            // A grant involves a quorum, so it needs no confirmation.
            Ok(granted) if granted.error.is_empty() && granted.ttl > 0 => {
                let ttl = Duration::from_secs(granted.ttl.unsigned_abs());
                let started_in = granted.header.map_or(0, |header| header.raft_term);
                Ok(Some(Leased { id: granted.id, ttl, term: None, started_in }))
            }
            Ok(granted) => Err(Fail::new(StoreErrorKind::Unexpected, granted.error).unknown()),
            Err(fail) if fail.what() == What::LeaseExists => Ok(None),
            Err(fail) => Err(fail),
        }
    }

    /// Refreshes a lease. Returns `None` if it does not exist.
    pub(crate) async fn keep_alive(&self, id: i64) -> Result<Option<Leased>> {
        let told = self.call(id, |channel, request| {
            Box::pin(async move {
                let (mut metadata, extensions, id) = request.into_parts();
                metadata.insert("hasleader", tonic::metadata::MetadataValue::from_static("true"));
                let message = futures_util::stream::iter([LeaseKeepAliveRequest { id }]);
                let request = tonic::Request::from_parts(metadata, extensions, message);
                let mut stream = LeaseClient::new(channel).lease_keep_alive(request).await?.into_inner();
                let answer = stream.next().await;
                answer
                    .unwrap_or_else(|| Err(tonic::Status::unknown("the stream ended without a response")))
                    .map(tonic::Response::new)
            })
        });
        let told = match told.await {
            Ok(told) => told,
            Err(fail) if fail.what() == What::NoLease => return Ok(None),
            Err(fail) => return Err(fail),
        };
        if told.id != id {
            return Err(Fail::garbled("wrong lease id"));
        }
        let started_in = told.header.map_or(0, |header| header.raft_term);
        let ttl = Duration::from_secs(told.ttl.unsigned_abs());
        Ok((told.ttl > 0).then_some(Leased { id, ttl, term: Some(started_in), started_in }))
    }

    /// Revokes a lease and deletes its keys. Succeeds if the lease does not exist.
    pub(crate) async fn revoke(&self, id: i64) -> Result<()> {
        let asked = self.call(LeaseRevokeRequest { id }, |channel, request| {
            Box::pin(async move { LeaseClient::new(channel).lease_revoke(request).await })
        });
        match asked.await {
            Ok(_) => Ok(()),
            Err(fail) if fail.what() == What::NoLease => Ok(()),
            Err(fail) => Err(fail),
        }
    }

    /// Returns a lease's remaining TTL, or `None` if it does not exist.
    pub(crate) async fn left(&self, id: i64) -> Result<Option<Left>> {
        let asked = self.call(LeaseTimeToLiveRequest { id, keys: false }, |channel, request| {
            Box::pin(async move { LeaseClient::new(channel).lease_time_to_live(request).await })
        });
        let told = match asked.await {
            Ok(told) => told,
            Err(fail) if fail.what() == What::NoLease => return Ok(None),
            Err(fail) => return Err(fail),
        };
        let term = told.header.map_or(0, |header| header.raft_term);
        let left = u64::try_from(told.ttl).ok();
        Ok(left.map(|left| Left { left, granted: told.granted_ttl.unsigned_abs(), term }))
    }

    /// Runs a transaction.
    pub(crate) async fn txn(&self, txn: TxnRequest) -> Result<Done> {
        let before = self.revision();
        let asked = self.call_noting_repeats(txn, |channel, request| {
            Box::pin(async move { kv(channel).txn(request).await })
        });
        let (done, repeated) = asked.await?;
        let revision = self.saw(done.header.as_ref(), before)?;
        let term = done.header.map_or(0, |header| header.raft_term);
        Ok(Done { succeeded: done.succeeded, repeated, revision, term, answers: done.responses.into_iter() })
    }

    /// Reads a range of keys.
    pub(crate) async fn range(&self, range: RangeRequest) -> Result<RangeResponse> {
        let before = self.revision();
        let asked =
            self.call(range, |channel, request| Box::pin(async move { kv(channel).range(request).await }));
        let answer = asked.await?;
        self.saw(answer.header.as_ref(), before)?;
        Ok(answer)
    }
}

fn kv(channel: tonic::transport::Channel) -> KvClient<tonic::transport::Channel> {
    KvClient::new(channel).max_decoding_message_size(most_bytes())
}

impl Done {
    /// Returns the keys read by the next operation.
    pub(crate) fn read(&mut self) -> Result<Vec<KeyValue>> {
        match self.answers.next().and_then(|answer| answer.response) {
            Some(Did::ResponseRange(range)) => Ok(range.kvs),
            _ => Err(Fail::garbled("a transaction has no range result")),
        }
    }

    /// Skips the result of the next operation.
    pub(crate) fn skip(&mut self) {
        self.answers.next();
    }

    /// Returns the keys deleted by the next operation.
    pub(crate) fn deleted(&mut self) -> Result<Vec<KeyValue>> {
        match self.answers.next().and_then(|answer| answer.response) {
            Some(Did::ResponseDeleteRange(deleted)) => Ok(deleted.prev_kvs),
            _ => Err(Fail::garbled("a transaction has no delete result")),
        }
    }
}

/// Requires that the key does not exist.
pub(crate) fn absent(key: &[u8]) -> Compare {
    created_at(key, 0)
}

/// Requires that the key exists.
pub(crate) fn present(key: &[u8]) -> Compare {
    Compare { result: CompareResult::Greater.into(), ..created_at(key, 0) }
}

/// Requires that the key was created at `revision`.
pub(crate) fn created_at(key: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.to_vec(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        range_end: Vec::new(),
    }
}

/// Requires that the key was last modified at `revision`.
pub(crate) fn changed_at(key: &[u8], revision: i64) -> Compare {
    Compare {
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..created_at(key, 0)
    }
}

/// Requires that no key in the range was created after `revision`.
pub(crate) fn none_since(first: &[u8], end: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        range_end: end.to_vec(),
        target_union: Some(TargetUnion::CreateRevision(revision.saturating_add(1))),
        ..created_at(first, 0)
    }
}

/// Requires that the range is not empty and no key in it was created before `revision`.
pub(crate) fn none_before(first: &[u8], end: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Greater.into(),
        range_end: end.to_vec(),
        ..created_at(first, revision.saturating_sub(1))
    }
}

/// Builds a request for a half-open key range, in order of creation.
pub(crate) fn between(first: &[u8], end: &[u8]) -> RangeRequest {
    RangeRequest {
        key: first.to_vec(),
        range_end: end.to_vec(),
        sort_order: crate::proto::range_request::SortOrder::Ascend.into(),
        sort_target: crate::proto::range_request::SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

pub(crate) fn only(key: &[u8]) -> RangeRequest {
    RangeRequest { key: key.to_vec(), ..RangeRequest::default() }
}

pub(crate) fn reads(range: RangeRequest) -> RequestOp {
    RequestOp { request: Some(Op::RequestRange(range)) }
}

pub(crate) fn puts(key: &[u8], value: Vec<u8>, lease: i64) -> RequestOp {
    let put = PutRequest { key: key.to_vec(), value, lease, ..PutRequest::default() };
    RequestOp { request: Some(Op::RequestPut(put)) }
}

/// Builds an operation that deletes a key range and returns the previous values.
pub(crate) fn takes_all(first: &[u8], end: &[u8]) -> RequestOp {
    let (key, range_end) = (first.to_vec(), end.to_vec());
    RequestOp { request: Some(Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: true })) }
}

/// Builds an operation that deletes a key and returns its previous value.
pub(crate) fn takes(key: &[u8]) -> RequestOp {
    let delete = DeleteRangeRequest { key: key.to_vec(), prev_kv: true, ..DeleteRangeRequest::default() };
    RequestOp { request: Some(Op::RequestDeleteRange(delete)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_leader_alone_said_counts_only_if_it_still_led_afterwards() {
        assert!(counts(Some(7), 7));
        assert!(!counts(Some(7), 8), "a paused leader responded after it resumed");
        assert!(counts(None, 8), "a grant goes through a quorum");
    }

    #[test]
    fn ttls_are_whole_seconds_rounded_up() {
        for (millis, whole) in [(100, 1), (1000, 1), (1001, 2), (30_000, 30)] {
            assert_eq!(seconds(Duration::from_millis(millis)), whole);
        }
    }
}
