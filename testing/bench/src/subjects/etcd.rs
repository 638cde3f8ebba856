//! etcd baselines: a put and a delete, and etcd's built-in lock.
//! See <https://etcd.io/docs/v3.5/dev-guide/api_concurrency_reference_v3/>.

use leasehold_harness::BoxError;
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use super::address;
use crate::round::LockClient;

/// The lease TTL in seconds. Longer than any benchmark.
const TTL: i64 = 3600;

/// A put, delete, lock or unlock request. The first field of each is a key.
#[derive(Clone, Message)]
struct Keyed {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
    /// Used only by lock requests.
    #[prost(int64, tag = "2")]
    lease: i64,
}

#[derive(Clone, Message)]
struct Locked {
    #[prost(bytes, tag = "2")]
    key: Vec<u8>,
}

#[derive(Clone, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    ttl: i64,
    #[prost(int64, tag = "2")]
    id: i64,
}

pub(super) struct Etcd {
    grpc: Grpc<Channel>,
    /// The lease for the built-in lock, or `None` for put and delete.
    lease: Option<i64>,
}

impl Etcd {
    pub(super) async fn putting(url: &str) -> Result<Self, BoxError> {
        let channel = Channel::from_shared(format!("http://{}", address(url)?))?.connect().await?;
        Ok(Self { grpc: Grpc::new(channel), lease: None })
    }

    pub(super) async fn locking(url: &str) -> Result<Self, BoxError> {
        let (etcd, id) = (Self::putting(url).await?, std::process::id().into());
        etcd.call::<()>("/etcdserverpb.Lease/LeaseGrant", Lease { ttl: TTL, id }).await?;
        Ok(Self { lease: Some(id), ..etcd })
    }

    async fn call<T: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<T, BoxError> {
        let (mut grpc, path) = (self.grpc.clone(), PathAndQuery::from_static(path));
        grpc.ready().await?;
        Ok(grpc.unary(tonic::Request::new(request), path, ProstCodec::default()).await?.into_inner())
    }
}

impl LockClient for Etcd {
    type Lock = Vec<u8>;
    type Held = Vec<u8>;

    fn lock(&self, name: &str) -> Vec<u8> {
        format!("theirs/{name}").into_bytes()
    }

    async fn acquire(&self, lock: &Vec<u8>) -> Result<Vec<u8>, BoxError> {
        let request = Keyed { key: lock.clone(), lease: self.lease.unwrap_or(0) };
        match self.lease {
            Some(_) => Ok(self.call::<Locked>("/v3lockpb.Lock/Lock", request).await?.key),
            None => self.call("/etcdserverpb.KV/Put", request).await.map(|()| lock.clone()),
        }
    }

    async fn release(&self, _lock: &Vec<u8>, key: Vec<u8>) -> Result<(), BoxError> {
        let path = self.lease.map_or("/etcdserverpb.KV/DeleteRange", |_| "/v3lockpb.Lock/Unlock");
        self.call(path, Keyed { key, lease: 0 }).await
    }
}
