//! Fencing over HTTP: two request headers, and a layer that rejects requests with stale tokens.
//!
//! ```text
//! PUT /reports/today HTTP/1.1
//! Lease-Name: report:daily
//! Lease-Token: 1781234567890123
//! ```
//!
//! | Response | Cause | Action |
//! |---|---|---|
//! | `412 Precondition Failed` | a request with a higher token was seen | stop, because the lease has ended |
//! | `428 Precondition Required` | a write has no lease headers, and the layer [requires them](FenceLayer::required) | send the headers |
//! | `400 Bad Request` | one of the two headers is missing, duplicated or invalid | fix the headers |
//! | `503 Service Unavailable` | the [`Keeper`] failed | retry |
//!
//! Each response has an `application/problem+json` body. A stale token gets 412 rather than 409, because many
//! clients retry a 409. The token is a precondition of the request, and it will not become true again.
//!
//! In a shell under `leasehold run`, which sets both variables:
//!
//! ```text
//! curl --fail -T report.pdf -H "Lease-Name: $LEASE_NAME" -H "Lease-Token: $LEASE_TOKEN" https://reports/today
//! ```
//!
//! # What the layer does not do
//!
//! The layer only checks a request before the service handles it. A slow request that was admitted can still
//! write after a newer holder's request. To prevent that, check the token again in the transaction that
//! writes. The service finds [`LeaseHeaders`] in the request's extensions.
//!
//! A [`MemoryKeeper`] knows only the tokens that this process has seen since it started. After a restart, or
//! with several instances of the service, it may admit a stale token. In those cases, store the tokens in a
//! shared database.
//!
//! Any client that can send requests can send a high token that locks out all others, so authenticate
//! requests before this layer.

mod headers;
mod keeper;
mod layer;
mod rejection;

pub use headers::{BadHeaders, LEASE_NAME, LEASE_TOKEN, LeaseHeaders};
pub use keeper::{Keeper, KeeperError, MemoryKeeper};
pub use layer::{FenceLayer, FenceService};
