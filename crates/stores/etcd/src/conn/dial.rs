//! Opens the TCP connections of a channel.

use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use leasehold_core::store_support::connect_promptly;
use tonic::codegen::Service;
use tonic::transport::Uri;

/// Idle time before a TCP keepalive, well below the 60 s after which common load balancers drop a connection.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// A connector that [repeats](connect_promptly) an unanswered attempt.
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
        let mut connector = self.0.clone();
        Box::pin(connect_promptly(move || connector.call(uri.clone())))
    }
}
