//! Wrappers for etcd's lease, key-value and status calls.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use leasehold_core::StoreErrorKind;
use leasehold_core::store_support::Patience;
use tokio::sync::oneshot;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use crate::conn::proto::cluster_client::ClusterClient;
use crate::conn::proto::kv_client::KvClient;
use crate::conn::proto::lease_client::LeaseClient;
use crate::conn::proto::maintenance_client::MaintenanceClient;
use crate::conn::proto::response_op::Response as OpResponse;
use crate::conn::proto::{
    DeleteRangeResponse, KeyValue, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, Member, MemberListRequest, RangeRequest, RangeResponse, ResponseOp,
    StatusRequest, StatusResponse, TxnRequest,
};
use crate::conn::{Connection, Leaderless, timed};
use crate::error::{Category, Failure, MAX_RESPONSE_BYTES, Result};

/// The maximum number of concurrent lease TTL requests.
const MAX_CONCURRENT: usize = 32;

/// The result of a transaction.
#[derive(Debug)]
pub(crate) struct TxnResult {
    /// Whether all conditions were true.
    pub(crate) succeeded: bool,
    /// Whether the reply to an earlier attempt was lost. That attempt may be the reason why this one found
    /// nothing to do.
    pub(crate) retried: bool,
    /// The cluster's revision after the transaction.
    pub(crate) revision: i64,
    /// The Raft term of the member that responded.
    pub(crate) term: u64,
    responses: std::vec::IntoIter<ResponseOp>,
}

/// The result of granting or refreshing an etcd lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EtcdLease {
    pub(crate) id: i64,
    /// The lease's TTL from that moment.
    pub(crate) ttl: Duration,
    /// The Raft term, if only the leader confirmed the lease. See [`is_confirmed`].
    pub(crate) term: Option<u64>,
    /// The Raft term in which its countdown started.
    pub(crate) started_in: u64,
}

/// Returns whether a lease response from the leader alone can be trusted. `lease_term` is its Raft term, and
/// `txn_term` is the term of a transaction sent *after* that response.
///
/// A keep-alive does not involve a quorum. A paused leader that resumes can answer a buffered keep-alive
/// before it learns that it was replaced, while the lease has been counting down on the new leader since the
/// election. A transaction does involve a quorum. If it completes in the same term, any later leader was
/// elected after the keep-alive and restarts every lease's countdown from then.
pub(crate) fn is_confirmed(lease_term: Option<u64>, txn_term: u64) -> bool {
    lease_term.is_none_or(|term| term == txn_term || leasehold_core::fault!("etcd_terms_not_compared"))
}

/// The remaining and granted TTL of an etcd lease, in seconds rounded down.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseTtl {
    pub(crate) remaining: u64,
    pub(crate) granted: u64,
    /// The Raft term of the response, as in [`EtcdLease`].
    pub(crate) term: u64,
}

impl LeaseTtl {
    /// Returns an upper bound on the time since the lease was granted or refreshed.
    pub(crate) fn max_elapsed(self) -> Duration {
        Duration::from_secs(self.granted.saturating_sub(self.remaining))
    }

    /// Returns a lower bound on that time, for display.
    pub(crate) fn min_elapsed(self) -> Duration {
        self.max_elapsed().saturating_sub(Duration::from_secs(1))
    }
}

/// Converts a TTL to whole seconds, rounding up.
pub(crate) fn whole_seconds(ttl: Duration) -> i64 {
    let round_up = i64::from(ttl.subsec_nanos() > 0);
    i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX - 1) + round_up
}

impl Connection {
    /// Grants a lease, or refreshes it if the id already exists. With an id of zero, the cluster chooses one.
    pub(crate) async fn grant(&self, id: i64, ttl: Duration) -> Result<EtcdLease> {
        if let Some(etcd_lease) = self.grant_new(id, ttl).await? {
            return Ok(etcd_lease);
        }
        // An earlier request for the same claim created the lease.
        self.keep_alive(id).await?.ok_or_else(|| Failure::timed_out("the keep-alive for an existing lease"))
    }

    /// Grants a lease. Returns `None` and changes nothing if the id already exists.
    pub(crate) async fn grant_new(&self, id: i64, ttl: Duration) -> Result<Option<EtcdLease>> {
        let message = LeaseGrantRequest { ttl: whole_seconds(ttl).max(1), id };
        let call = self.call(message, |channel, request| {
            Box::pin(async move { LeaseClient::new(channel).lease_grant(request).await })
        });
        match call.await {
            // A grant involves a quorum, so it needs no confirmation.
            Ok(granted) if granted.error.is_empty() && granted.ttl > 0 => {
                let ttl = Duration::from_secs(granted.ttl.unsigned_abs());
                let started_in = granted.header.map_or(0, |header| header.raft_term);
                Ok(Some(EtcdLease { id: granted.id, ttl, term: None, started_in }))
            }
            Ok(granted) => Err(Failure::new(StoreErrorKind::Unexpected, granted.error).unknown()),
            Err(failure) if failure.category() == Category::LeaseExists => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Refreshes a lease. Returns `None` if it does not exist.
    pub(crate) async fn keep_alive(&self, id: i64) -> Result<Option<EtcdLease>> {
        let response = self.call(id, |channel, request| {
            Box::pin(async move {
                let (mut metadata, extensions, id) = request.into_parts();
                Leaderless::Refuse.apply(&mut metadata);
                let (message, _open) = single_request(LeaseKeepAliveRequest { id });
                let request = tonic::Request::from_parts(metadata, extensions, message);
                let mut stream = LeaseClient::new(channel).lease_keep_alive(request).await?.into_inner();
                let response = stream.next().await;
                response
                    .unwrap_or_else(|| Err(tonic::Status::unknown("the stream ended without a response")))
                    .map(tonic::Response::new)
            })
        });
        let response = match response.await {
            Ok(response) => response,
            Err(failure) if failure.category() == Category::LeaseNotFound => return Ok(None),
            Err(failure) => return Err(failure),
        };
        if response.id != id {
            return Err(Failure::malformed("wrong lease id"));
        }
        let started_in = response.header.map_or(0, |header| header.raft_term);
        let ttl = Duration::from_secs(response.ttl.unsigned_abs());
        Ok((response.ttl > 0).then_some(EtcdLease { id, ttl, term: Some(started_in), started_in }))
    }

    /// Revokes a lease and deletes its keys. Succeeds if the lease does not exist.
    pub(crate) async fn revoke(&self, id: i64) -> Result<()> {
        let call = self.call(LeaseRevokeRequest { id }, |channel, request| {
            Box::pin(async move { LeaseClient::new(channel).lease_revoke(request).await })
        });
        match call.await {
            Ok(_) => Ok(()),
            Err(failure) if failure.category() == Category::LeaseNotFound => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Returns a lease's remaining TTL, or `None` if it does not exist.
    pub(crate) async fn time_to_live(&self, id: i64) -> Result<Option<LeaseTtl>> {
        let call = self.call(LeaseTimeToLiveRequest { id, keys: false }, |channel, request| {
            Box::pin(async move { LeaseClient::new(channel).lease_time_to_live(request).await })
        });
        let response = match call.await {
            Ok(response) => response,
            Err(failure) if failure.category() == Category::LeaseNotFound => return Ok(None),
            Err(failure) => return Err(failure),
        };
        let term = response.header.map_or(0, |header| header.raft_term);
        let remaining = u64::try_from(response.ttl).ok();
        Ok(remaining.map(|remaining| LeaseTtl {
            remaining,
            granted: response.granted_ttl.unsigned_abs(),
            term,
        }))
    }

    /// Runs a transaction.
    pub(crate) async fn txn(&self, txn: TxnRequest) -> Result<TxnResult> {
        let before = self.revision();
        let call = self.call_reporting_retry(txn, |channel, request| {
            Box::pin(async move { kv(channel).txn(request).await })
        });
        let (result, retried) = call.await?;
        let revision = self.observe(result.header.as_ref(), before)?;
        let term = result.header.map_or(0, |header| header.raft_term);
        Ok(TxnResult {
            succeeded: result.succeeded,
            retried,
            revision,
            term,
            responses: result.responses.into_iter(),
        })
    }

    /// Reads a range of keys.
    pub(crate) async fn range(&self, range: RangeRequest) -> Result<RangeResponse> {
        let before = self.revision();
        let call =
            self.call(range, |channel, request| Box::pin(async move { kv(channel).range(request).await }));
        let response = call.await?;
        self.observe(response.header.as_ref(), before)?;
        Ok(response)
    }

    /// Returns the status of one of the members in the URL.
    pub(crate) async fn status(&self, member: usize) -> Result<StatusResponse> {
        let call = self.call_member(member, Leaderless::Wait, StatusRequest {}, |channel, request| {
            Box::pin(async move { MaintenanceClient::new(channel).status(request).await })
        });
        call.await
    }

    /// Returns the status of the member that requests go to.
    pub(crate) async fn current_status(&self) -> Result<StatusResponse> {
        self.status(self.route().index).await
    }

    /// Lists the members of the cluster.
    pub(crate) async fn members(&self) -> Result<Vec<Member>> {
        let call = self.call(MemberListRequest {}, |channel, request| {
            Box::pin(async move { ClusterClient::new(channel).member_list(request).await })
        });
        Ok(call.await?.members)
    }
}

/// Returns a stream of one request, which stays open until the sender is dropped. A gRPC proxy ends a call as
/// soon as its requests end.
pub(crate) fn single_request<M>(message: M) -> (impl Stream<Item = M>, oneshot::Sender<()>) {
    let (open, closed) = oneshot::channel();
    let end = closed.into_stream().filter_map(|_| std::future::ready(None));
    (futures_util::stream::iter([message]).chain(end), open)
}

/// Checks the channel after each `pause`, and returns once it has not answered in time.
pub(crate) async fn until_silent(channel: Channel, pause: Duration, patience: Arc<Patience>) {
    loop {
        tokio::time::sleep(pause).await;
        if timed(&patience, Box::pin(responds(channel.clone())), |responds| *responds).await != Some(true) {
            return;
        }
    }
}

/// Returns whether anything answers on this channel. An error from the server is an answer too.
///
/// Unlike a watch's progress request, which a gRPC proxy ignores, a health check always gets a response. It
/// needs no login.
async fn responds(channel: Channel) -> bool {
    let mut client = tonic::client::Grpc::new(channel);
    if client.ready().await.is_err() {
        return false;
    }
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let response = client.unary(tonic::Request::new(()), path, codec).await;
    response.err().is_none_or(|status| std::error::Error::source(&status).is_none())
}

fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl TxnResult {
    /// Returns the keys read by the next operation.
    pub(crate) fn read(&mut self) -> Result<Vec<KeyValue>> {
        match self.responses.next().and_then(|response| response.response) {
            Some(OpResponse::ResponseRange(range)) => Ok(range.kvs),
            _ => Err(Failure::malformed("a transaction has no range result")),
        }
    }

    /// Returns the number of keys in the range that the next operation read.
    pub(crate) fn count(&mut self) -> Result<usize> {
        match self.responses.next().and_then(|response| response.response) {
            Some(OpResponse::ResponseRange(range)) => Ok(usize::try_from(range.count).unwrap_or(0)),
            _ => Err(Failure::malformed("a transaction has no range result")),
        }
    }

    /// Returns the result of the next operation, which is a nested transaction.
    pub(crate) fn nested(&mut self) -> Result<Self> {
        match self.responses.next().and_then(|response| response.response) {
            Some(OpResponse::ResponseTxn(txn)) => {
                Ok(Self { succeeded: txn.succeeded, responses: txn.responses.into_iter(), ..*self })
            }
            _ => Err(Failure::malformed("a transaction has no nested result")),
        }
    }

    /// Skips the result of the next operation.
    pub(crate) fn skip(&mut self) {
        self.responses.next();
    }

    /// Returns this result without those of its operations.
    pub(crate) fn outcome(&self) -> Self {
        Self { responses: Vec::new().into_iter(), ..*self }
    }

    /// Returns the keys deleted by the next operation.
    pub(crate) fn deleted(&mut self) -> Result<Vec<KeyValue>> {
        Ok(self.deletion()?.prev_kvs)
    }

    /// Returns whether the next operation deleted a key.
    pub(crate) fn discarded(&mut self) -> Result<bool> {
        Ok(self.deletion()?.deleted > 0)
    }

    fn deletion(&mut self) -> Result<DeleteRangeResponse> {
        match self.responses.next().and_then(|response| response.response) {
            Some(OpResponse::ResponseDeleteRange(deleted)) => Ok(deleted),
            _ => Err(Failure::malformed("a transaction has no delete result")),
        }
    }
}

/// Fetches the remaining TTLs of etcd leases, omitting those that no longer exist.
pub(crate) async fn lease_ttls(conn: &Connection, leases: Vec<i64>) -> Result<HashMap<i64, LeaseTtl>> {
    let calls = leases.into_iter().filter(|lease| *lease != 0).map(|lease| async move {
        Ok::<_, Failure>(conn.time_to_live(lease).await?.map(|left| (lease, left)))
    });
    let responses: Vec<_> =
        futures_util::stream::iter(calls).buffer_unordered(MAX_CONCURRENT).collect().await;
    responses.into_iter().filter_map(Result::transpose).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_response_is_confirmed_only_in_the_same_term() {
        assert!(is_confirmed(Some(7), 7));
        assert!(!is_confirmed(Some(7), 8), "a paused leader responded after it resumed");
        assert!(is_confirmed(None, 8), "a grant goes through a quorum");
    }

    #[test]
    fn ttls_are_whole_seconds_rounded_up() {
        for (millis, whole) in [(100, 1), (1000, 1), (1001, 2), (30_000, 30)] {
            assert_eq!(whole_seconds(Duration::from_millis(millis)), whole);
        }
    }
}
