//! The JSON responses of the control socket.

use leasehold_query::json::{ErrorCode, FencingToken, V1, Version};
use schemars::JsonSchema;
use serde::Serialize;

/// The body of a response.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum Response {
    /// The response to `GET /lease` and `POST /renew`.
    Lease(LeaseResponse),
    /// The response to `POST /holds`.
    Holds {
        v: Version,
        /// Whether this run holds the lease and is an ancestor of the client.
        yes: bool,
        #[serde(flatten)]
        lease: Option<ConfirmedLease>,
    },
    /// The request failed.
    Error { v: Version, error: &'static str },
}

impl Response {
    pub(super) fn holds(lease: Option<ConfirmedLease>) -> Self {
        Self::Holds { v: V1, yes: lease.is_some(), lease }
    }

    pub(super) fn error(error: &'static str) -> Self {
        Self::Error { v: V1, error }
    }
}

/// The lease of a run.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct LeaseResponse {
    pub(super) v: Version,
    /// The lock names, joined by commas.
    pub(super) name: String,
    /// The name of each lock.
    pub(super) names: Vec<String>,
    pub(super) token: FencingToken,
    /// The fencing token of each lock.
    pub(super) tokens: Vec<FencingToken>,
    /// The holder, as `host/pid/tag`.
    pub(super) holder: String,
    pub(super) state: State,
    /// The time left on the lease.
    pub(super) left_ms: u64,
    /// The TTL that the store granted.
    pub(super) ttl_ms: u64,
    /// Why the lease was lost.
    pub(super) reason: Option<String>,
    pub(super) problem: Option<RenewalError>,
}

/// The state of the lease.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Held,
    Endangered,
    Lost,
}

/// Why the requested renewal failed.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct RenewalError {
    pub(super) code: ErrorCode,
    /// The exit code that `leasehold` uses for this error.
    pub(super) exit: u8,
    /// A description for people.
    pub(super) message: String,
}

/// The lease that a nested run may reuse.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ConfirmedLease {
    pub(super) token: FencingToken,
    /// The holder, as `host/pid/tag`.
    pub(super) holder: String,
    /// The TTL that the store granted.
    pub(super) ttl_ms: u64,
    /// The lock mode.
    pub(super) share: String,
}
