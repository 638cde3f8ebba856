//! Opens the TCP connections of a channel.

use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::time::{sleep, timeout};
use tonic::codegen::Service;
use tonic::transport::Uri;

/// Idle time before a TCP keepalive, well below the 60 s after which common load balancers drop a connection.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);
/// How often an unanswered attempt is joined by a new one, and how long that one lasts.
const INTERVAL: Duration = Duration::from_millis(300);

/// The kernel repeats a lost SYN only after a second or more, which may be the rest of a lease. This connector therefore
/// makes short attempts beside the first. On a slow link they never complete.
pub(super) struct Dialer(HttpConnector);

impl Dialer {
    pub(super) fn new(timeout: Duration) -> Self {
        let mut connector = HttpConnector::new();
        // The channel adds TLS.
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_keepalive(Some(TCP_KEEPALIVE));
        connector.set_connect_timeout(Some(timeout));
        Self(connector)
    }
}

impl Service<Uri> for Dialer {
    type Response = <HttpConnector as Service<Uri>>::Response;
    type Error = <HttpConnector as Service<Uri>>::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let first = self.0.call(uri.clone());
        let mut connector = self.0.clone();
        let repeats = async move {
            sleep(INTERVAL).await;
            loop {
                if let Ok(result) = timeout(INTERVAL, connector.call(uri.clone())).await {
                    return result;
                }
            }
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                result = first => result,
                result = repeats => result,
            }
        })
    }
}
