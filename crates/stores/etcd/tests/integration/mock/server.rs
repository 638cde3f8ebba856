//! A mock etcd server. It stores keys and leases that never expire, and can be set to elect a new leader
//! right after it responds to a keep-alive.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Request, Response, Status, Streaming};

use proto::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::kv_server::{Kv, KvServer};
use proto::lease_server::{Lease, LeaseServer};
use proto::request_op::Request as Op;
use proto::response_op::Response as OpResponse;
use proto::watch_server::{Watch, WatchServer};
use proto::{
    Compare, DeleteRangeResponse, KeyValue, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse, WatchRequest, WatchResponse,
};

/// The etcd API messages and servers generated from `proto/etcd.proto`.
mod proto {
    #![expect(
        clippy::allow_attributes,
        clippy::doc_markdown,
        clippy::enum_variant_names,
        clippy::missing_const_for_fn,
        unreachable_pub,
        reason = "generated"
    )]
    include!(concat!(env!("OUT_DIR"), "/served/etcdserverpb.rs"));
}

/// A request that the server handled, with the Raft term of its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handled {
    KeepAlive(u64),
    /// A conditional transaction that succeeded. Read-only transactions are not recorded.
    Txn(u64),
}

/// A mock server that listens on its own port until it is dropped.
pub(crate) struct MockServer {
    address: SocketAddr,
    cluster: Cluster,
    task: JoinHandle<()>,
}

impl MockServer {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let cluster = Cluster::default();
        let services = Services {
            kv: KvServer::new(cluster.clone()),
            lease: LeaseServer::new(cluster.clone()),
            watch: WatchServer::new(cluster.clone()),
        };
        let accepted = stream::unfold(listener, async |listener| {
            let accepted = listener.accept().await.map(|(stream, _)| stream);
            Some((accepted, listener))
        });
        let serving = tonic::transport::Server::builder().serve_with_incoming(services, accepted);
        let task = tokio::spawn(async move { serving.await.unwrap() });
        Self { address, cluster, task }
    }

    pub(crate) fn url(&self) -> String {
        format!("etcd://{}", self.address)
    }

    /// Elects a new leader after each of the next `times` keep-alives.
    pub(crate) fn elect_after_keep_alives(&self, times: usize) {
        self.cluster.lock().elections = times;
    }

    /// Returns the requests recorded since the last call.
    pub(crate) fn handled(&self) -> Vec<Handled> {
        std::mem::take(&mut self.cluster.lock().handled)
    }
}

impl Drop for MockServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Debug, Clone, Default)]
struct Cluster(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    term: u64,
    elections: usize,
    handled: Vec<Handled>,
    revision: i64,
    keys: BTreeMap<Vec<u8>, KeyValue>,
    leases: BTreeMap<i64, i64>,
    /// The counter for lease IDs that the server assigns.
    last_lease_id: i64,
}

impl Cluster {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap()
    }
}

impl Inner {
    fn header(&self) -> Option<ResponseHeader> {
        // Revisions start at 1, even before the first write.
        Some(ResponseHeader {
            cluster_id: 1,
            member_id: 1,
            revision: self.revision.max(1),
            raft_term: self.term,
        })
    }

    fn in_range<'a>(&'a self, key: &'a [u8], end: &'a [u8]) -> impl Iterator<Item = &'a KeyValue> {
        let within = move |kv: &&KeyValue| if end.is_empty() { kv.key == key } else { *kv.key < *end };
        self.keys.range(key.to_vec()..).map(|(_, kv)| kv).filter(within)
    }

    /// Evaluates a comparison. Supports only revisions and existence, which is all that the store uses.
    fn evaluate(&self, compare: &Compare) -> bool {
        let Compare { key, range_end, target_union, .. } = compare;
        let found: Vec<_> = self.in_range(key, range_end).collect();
        let meets = |kv: Option<&KeyValue>| {
            let (actual, wanted) = match (compare.target(), target_union) {
                (CompareTarget::Create, Some(TargetUnion::CreateRevision(wanted))) => {
                    (kv.map_or(0, |kv| kv.create_revision), *wanted)
                }
                (CompareTarget::Mod, Some(TargetUnion::ModRevision(wanted))) => {
                    (kv.map_or(0, |kv| kv.mod_revision), *wanted)
                }
                other => panic!("{other:?}"),
            };
            match compare.result() {
                CompareResult::Equal => actual == wanted,
                CompareResult::Greater => actual > wanted,
                CompareResult::Less => actual < wanted,
                CompareResult::NotEqual => actual != wanted,
            }
        };
        if found.is_empty() { meets(None) } else { found.into_iter().all(|kv| meets(Some(kv))) }
    }

    fn range(&self, range: &RangeRequest) -> RangeResponse {
        let mut kvs: Vec<_> = self.in_range(&range.key, &range.range_end).cloned().collect();
        kvs.sort_by_key(|kv| kv.create_revision);
        let count = i64::try_from(kvs.len()).unwrap();
        RangeResponse { header: self.header(), kvs, more: false, count }
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>, lease: i64) {
        let revision = self.revision;
        let stored = self.keys.entry(key.clone()).or_insert_with(|| KeyValue {
            key,
            create_revision: revision,
            ..KeyValue::default()
        });
        *stored =
            KeyValue { mod_revision: revision, version: stored.version + 1, value, lease, ..stored.clone() };
    }

    fn delete(&mut self, key: &[u8], end: &[u8]) -> Vec<KeyValue> {
        let removed: Vec<_> = self.in_range(key, end).cloned().collect();
        for kv in &removed {
            self.keys.remove(&kv.key);
        }
        removed
    }

    fn op(&mut self, op: RequestOp) -> ResponseOp {
        let header = self.header();
        let response = match op.request.unwrap() {
            Op::RequestRange(range) => OpResponse::ResponseRange(self.range(&range)),
            Op::RequestTxn(TxnRequest { compare, success, failure }) => {
                let succeeded = compare.iter().all(|compare| self.evaluate(compare));
                let ops = if succeeded { success } else { failure };
                let responses = ops.into_iter().map(|op| self.op(op)).collect();
                OpResponse::ResponseTxn(TxnResponse { header: None, succeeded, responses })
            }
            Op::RequestPut(put) => {
                self.put(put.key, put.value, put.lease);
                OpResponse::ResponsePut(PutResponse { header, prev_kv: None })
            }
            Op::RequestDeleteRange(delete) => {
                let prev_kvs = self.delete(&delete.key, &delete.range_end);
                let deleted = i64::try_from(prev_kvs.len()).unwrap();
                OpResponse::ResponseDeleteRange(DeleteRangeResponse { header, deleted, prev_kvs })
            }
        };
        ResponseOp { response: Some(response) }
    }
}

#[tonic::async_trait]
impl Kv for Cluster {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        Ok(Response::new(self.lock().range(&request.into_inner())))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let TxnRequest { compare, success, failure } = request.into_inner();
        let mut inner = self.lock();
        let succeeded = compare.iter().all(|compare| inner.evaluate(compare));
        let ops = if succeeded { success } else { failure };
        let is_read = |op: &RequestOp| matches!(op.request, Some(Op::RequestRange(_)));
        if !ops.iter().all(is_read) {
            inner.revision = inner.revision.max(1) + 1;
        }
        let is_nested = |op: &RequestOp| matches!(op.request, Some(Op::RequestTxn(_)));
        if !compare.is_empty() || ops.iter().any(is_nested) {
            let term = inner.term;
            inner.handled.push(Handled::Txn(term));
        }
        let responses = ops.into_iter().map(|op| inner.op(op)).collect();
        Ok(Response::new(TxnResponse { header: inner.header(), succeeded, responses }))
    }
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Lease for Cluster {
    type LeaseKeepAliveStream = ResponseStream<LeaseKeepAliveResponse>;

    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let LeaseGrantRequest { ttl, mut id } = request.into_inner();
        let mut inner = self.lock();
        if inner.leases.contains_key(&id) {
            return Err(Status::failed_precondition("etcdserver: lease already exists"));
        }
        if id == 0 {
            inner.last_lease_id += 1;
            id = inner.last_lease_id;
        }
        inner.leases.insert(id, ttl);
        Ok(Response::new(LeaseGrantResponse { header: inner.header(), id, ttl, error: String::new() }))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let id = request.into_inner().id;
        let mut inner = self.lock();
        if inner.leases.remove(&id).is_none() {
            return Err(Status::not_found("etcdserver: requested lease not found"));
        }
        inner.keys.retain(|_, kv| kv.lease != id);
        Ok(Response::new(LeaseRevokeResponse { header: inner.header() }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let cluster = self.clone();
        let responses = request.into_inner().map(move |request| {
            let id = request?.id;
            let mut inner = cluster.lock();
            let ttl = inner.leases.get(&id).copied().unwrap_or(0);
            let header = inner.header();
            let term = inner.term;
            inner.handled.push(Handled::KeepAlive(term));
            if inner.elections > 0 {
                inner.elections -= 1;
                inner.term += 1;
            }
            Ok(LeaseKeepAliveResponse { header, id, ttl })
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let id = request.into_inner().id;
        let inner = self.lock();
        let (ttl, granted_ttl) = inner.leases.get(&id).map_or((-1, 0), |ttl| (*ttl, *ttl));
        let keys = Vec::new();
        Ok(Response::new(LeaseTimeToLiveResponse { header: inner.header(), id, ttl, granted_ttl, keys }))
    }
}

#[tonic::async_trait]
impl Watch for Cluster {
    type WatchStream = ResponseStream<WatchResponse>;

    /// Confirms the watch and never sends an event.
    async fn watch(
        &self,
        _: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let header = self.lock().header();
        let created = WatchResponse { header, created: true, ..WatchResponse::default() };
        Ok(Response::new(Box::pin(stream::iter([Ok(created)]).chain(stream::pending()))))
    }
}

/// The gRPC services that the mock implements. It supports no others.
#[derive(Debug, Clone)]
struct Services {
    kv: KvServer<Cluster>,
    lease: LeaseServer<Cluster>,
    watch: WatchServer<Cluster>,
}

impl Service<http::Request<Body>> for Services {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match request.uri().path().split('/').nth(1) {
            Some("etcdserverpb.Lease") => self.lease.call(request),
            Some("etcdserverpb.Watch") => self.watch.call(request),
            _ => self.kv.call(request),
        }
    }
}
