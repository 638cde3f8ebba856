//! The `tracing` spans of an acquire, a lease and a run.

use std::time::Duration;

use leasehold_core::{Error, LockName, LostReason, Result, Token};
use tracing::{Span, field};

use crate::client::Client;
use crate::engine::options::AcquireOptions;
use crate::engine::state::LeaseInner;
use crate::telemetry::log::{TARGET, ms, outcome};

/// Creates the span of an acquire, from the first poll to the result.
pub(crate) fn acquire_span(client: &Client, options: &AcquireOptions, wait: Option<Duration>) -> Span {
    tracing::info_span!(
        target: TARGET, "leasehold.acquire",
        store = client.scheme(),
        name = %options.name,
        ttl_ms = ms(&options.ttl),
        wait_ms = wait.as_ref().map(ms),
        outcome = field::Empty,
        token = field::Empty,
    )
}

/// Records the outcome of an acquire on its span.
pub(crate) fn record_acquire(span: &Span, response: Result<Token, &Error>) {
    if span.is_disabled() {
        return;
    }
    match response {
        Ok(token) => span.record("token", token.get()).record("outcome", "granted"),
        Err(error) => span.record("outcome", outcome(error)),
    };
}

/// Creates the span of a lease, from the grant to its end.
pub(crate) fn lease_span(shared: &LeaseInner) -> Span {
    tracing::info_span!(
        target: TARGET,
        "leasehold.lease", name = %shared.name, token = shared.token().get(), ended = field::Empty
    )
}

/// Records how a lease ended on its span.
pub(crate) fn record_end(span: &Span, shared: &LeaseInner, explicitly: bool) {
    if span.is_disabled() {
        return;
    }
    let ended = match shared.reason() {
        Some(LostReason::Released) | None if explicitly => "released",
        Some(LostReason::Released) | None => "dropped",
        Some(_) => "lost",
    };
    span.record("ended", ended);
}

/// Creates the span for work that runs under a lease.
pub(crate) fn run_span(name: &LockName, token: Token) -> Span {
    tracing::info_span!(target: TARGET, "leasehold.run", %name, token = token.get())
}
