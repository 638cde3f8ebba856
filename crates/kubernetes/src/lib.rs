//! The Leasehold store for Kubernetes, on `coordination.k8s.io` Leases.
//!
//! The API server expires nothing, so a client takes over a lock only after it has seen the Lease unrenewed for its whole
//! duration. A lock whose name is a valid object name is the Lease of that name, and excludes client-go's leader election.
//! `docs/stores/kubernetes.md` has the URL, the permissions and the limits.
//!
//! # What this crate does not do
//!
//! It has no shared locks and no queue, and never deletes a Lease that another program created.
#![forbid(unsafe_code)]

mod config;
mod conn;
mod doctor;
mod error;
mod schema;
mod store;

use std::sync::Arc;

use leasehold_adapter::Adapter;
use leasehold_core::{Clock, Result, Store, StoreUrl};

/// Creates a store from a URL, `kubernetes://NAMESPACE`. It reads its credentials and connects at the first request.
///
/// # Errors
///
/// Fails if the URL is invalid.
pub fn open(url: &StoreUrl) -> Result<impl Store + use<>> {
    open_with(url, Clock::system())
}

/// Like [`open`], with the clock that the client watches leases on.
///
/// # Errors
///
/// As [`open`].
pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<impl Store + use<>> {
    let settings = config::Settings::parse(url)?;
    Ok(Adapter::with_clock(store::Kubernetes { settings, clock: clock.clone() }, clock))
}

/// Opens the store for `leasehold`. It is not generic, so the store's code is compiled once, in this crate.
#[doc(hidden)]
pub fn open_dyn(url: &StoreUrl, clock: Clock) -> Result<Arc<dyn Store>> {
    Ok(Arc::new(open_with(url, clock)?))
}
