//! A tower layer that checks the token before the service sees the request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::{HeaderMap, Method, Request, Response};

use super::headers::LeaseHeaders;
use super::keeper::{Keeper, MemoryKeeper};
use super::rejection::Rejection;

/// A layer that rejects requests with stale tokens. It works with axum and any other tower service whose
/// response body can be built from a `String`.
///
/// A request without lease headers passes, unless they are [required](Self::required). An admitted request
/// that has them carries [`LeaseHeaders`] in its extensions. Read [what the layer does not
/// do](super#what-the-layer-does-not-do) before relying on it.
///
/// ```
/// # use std::convert::Infallible;
/// # use http::{Request, Response, StatusCode};
/// use leasehold_fence::http::FenceLayer;
/// use tower::{ServiceBuilder, ServiceExt, service_fn};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Infallible> {
/// // axum: Router::new().route("/reports/today", put(store)).layer(FenceLayer::default().required())
/// let service = ServiceBuilder::new()
///     .layer(FenceLayer::default().required())
///     .service(service_fn(async |_: Request<String>| Ok::<_, Infallible>(Response::new("stored".to_owned()))));
/// let put = |token| {
///     let request = Request::put("/reports/today").header("Lease-Name", "report").header("Lease-Token", token);
///     service.clone().oneshot(request.body(String::new()).unwrap())
/// };
/// assert_eq!(put(42).await?.status(), StatusCode::OK);
/// assert_eq!(put(41).await?.status(), StatusCode::PRECONDITION_FAILED);
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct FenceLayer<K = MemoryKeeper> {
    keeper: Arc<K>,
    required: bool,
}

impl<K: Keeper> FenceLayer<K> {
    /// Creates a layer that stores tokens in `keeper`.
    #[must_use]
    pub fn new(keeper: K) -> Self {
        Self { keeper: Arc::new(keeper), required: false }
    }

    /// Rejects requests without lease headers, except for the safe methods `GET`, `HEAD`, `OPTIONS` and
    /// `TRACE`.
    #[must_use]
    pub fn required(self) -> Self {
        Self { required: true, ..self }
    }

    /// Checks the token against the keeper.
    async fn admit(&self, lease: &LeaseHeaders) -> Result<(), Rejection> {
        let token = lease.token();
        match self.keeper.show(lease.name(), token).await {
            Ok(highest) if highest > token => Err(Rejection::Stale { token, highest }),
            Ok(_) => Ok(()),
            Err(_) => Err(Rejection::KeeperFailed),
        }
    }
}

impl<K> FenceLayer<K> {
    /// Parses the lease headers, and rejects the request if they are required but missing.
    fn read(&self, method: &Method, headers: &HeaderMap) -> Result<Option<LeaseHeaders>, Rejection> {
        match LeaseHeaders::read(headers) {
            Ok(None) if self.required && !method.is_safe() => Err(Rejection::NoLease),
            read => read.map_err(Rejection::BadHeaders),
        }
    }
}

impl Default for FenceLayer {
    fn default() -> Self {
        Self::new(MemoryKeeper::default())
    }
}

// A derived impl would require `K: Clone`.
impl<K> Clone for FenceLayer<K> {
    fn clone(&self) -> Self {
        let Self { keeper, required } = self;
        Self { keeper: keeper.clone(), required: *required }
    }
}

impl<S, K> tower_layer::Layer<S> for FenceLayer<K> {
    type Service = FenceService<S, K>;

    fn layer(&self, inner: S) -> Self::Service {
        FenceService { inner, fence: self.clone() }
    }
}

/// A service wrapped by a [`FenceLayer`].
#[derive(Debug)]
pub struct FenceService<S, K = MemoryKeeper> {
    inner: S,
    fence: FenceLayer<K>,
}

impl<S: Clone, K> Clone for FenceService<S, K> {
    fn clone(&self) -> Self {
        let Self { inner, fence } = self;
        Self { inner: inner.clone(), fence: fence.clone() }
    }
}

impl<S, K, A, B> tower_service::Service<Request<A>> for FenceService<S, K>
where
    S: tower_service::Service<Request<A>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    K: Keeper,
    A: Send + 'static,
    B: From<String>,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<B>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        // Call the instance that reported readiness, not its clone.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);
        let fence = self.fence.clone();
        // Read the headers outside the future. Borrowing the request inside it would require a `Sync` body.
        let read = fence.read(request.method(), request.headers());
        Box::pin(async move {
            let lease = match read {
                Ok(lease) => lease,
                Err(rejection) => return Ok(rejection.response()),
            };
            if let Some(lease) = lease {
                if let Err(rejection) = fence.admit(&lease).await {
                    return Ok(rejection.response());
                }
                request.extensions_mut().insert(lease);
            }
            inner.call(request).await
        })
    }
}
