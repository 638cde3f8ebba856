//! etcd's built-in lock.
//! See <https://etcd.io/docs/v3.5/dev-guide/api_concurrency_reference_v3/>.

use leasehold_harness::BoxError;
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use super::addresses;
use crate::round::LockClient;

/// The lease TTL in seconds. Longer than any benchmark.
const TTL: i64 = 3600;

/// A lock or unlock request. The first field of each is a key.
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
    lease: i64,
}

impl Etcd {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let channel = Channel::from_shared(format!("http://{}", addresses(url)?.concat()))?.connect().await?;
        let etcd = Self { grpc: Grpc::new(channel), lease: std::process::id().into() };
        etcd.call::<()>("/etcdserverpb.Lease/LeaseGrant", Lease { ttl: TTL, id: etcd.lease }).await?;
        Ok(etcd)
    }

    async fn call<T: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<T, BoxError> {
        let mut grpc = self.grpc.clone();
        let path = PathAndQuery::from_static(path);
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
        let request = Keyed { key: lock.clone(), lease: self.lease };
        Ok(self.call::<Locked>("/v3lockpb.Lock/Lock", request).await?.key)
    }

    async fn release(&self, _lock: &Vec<u8>, key: Vec<u8>) -> Result<(), BoxError> {
        self.call("/v3lockpb.Lock/Unlock", Keyed { key, lease: 0 }).await
    }
}
