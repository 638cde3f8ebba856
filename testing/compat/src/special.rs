//! Pins that the generated ones cannot express: macros, blanket implementations and optional integrations.

use leasehold_conformance::{Check, ensure};

fn macros(holds: bool) -> Check {
    ensure!(holds || leasehold::fault!("name") || leasehold_core::fault!("name"), "why: {}", 1);
    Ok(())
}

const _: &[leasehold_core::fault::Planted] = leasehold::fault::PLANTED;

fn any_stream_is_a_wire(
    stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin,
) -> impl leasehold_redis::Wire {
    stream
}

implements!((): leasehold::AfterTerm<Stop = std::convert::Infallible>);
implements!(std::ops::ControlFlow<u8>: leasehold::AfterTerm<Stop = u8>);

fn a_closure_reads_the_ledger(locks: &leasehold::blocking::Leasehold) -> leasehold::Result<u8> {
    fn read(_: &dyn leasehold::Ledger) -> futures_util::future::BoxFuture<'_, leasehold::Result<u8>> {
        unreachable!()
    }
    locks.read_ledger(read)
}

#[cfg(feature = "metrics")]
mod metrics {
    use std::borrow::Cow;

    use leasehold::{LockName, Metrics, Observer, Scheme};

    fn new(
        scheme: Scheme,
        classify: impl Fn(&LockName) -> Cow<'static, str> + Send + Sync + 'static,
    ) -> Metrics {
        Metrics::new(scheme).classes(classify)
    }

    implements!(Metrics: Observer);
}

#[cfg(feature = "http")]
mod tower {
    use http::{Request, Response};
    use leasehold_fence::http::{FenceLayer, FenceService, Keeper};
    use tower_layer::Layer;
    use tower_service::Service;

    fn layer<S, K>(layer: &FenceLayer<K>, inner: S) -> FenceService<S, K> {
        layer.layer(inner)
    }

    fn service<S, K: Keeper, A: Send + 'static, B: From<String>>(
        service: FenceService<S, K>,
    ) -> impl Service<Request<A>, Response = Response<B>, Error = S::Error, Future: Send>
    where
        S: Service<Request<A>, Response = Response<B>, Future: Send> + Clone + Send + 'static,
    {
        service
    }
}
