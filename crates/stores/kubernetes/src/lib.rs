//! The Leasehold store for Kubernetes, on `coordination.k8s.io` Leases.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `kubernetes` of the `leasehold` crate.
//!
//! The API server expires nothing, so a client takes over a lock after it has seen the Lease unrenewed for its whole
//! duration, or once the Lease is long over by all clocks. A lock whose name is a valid object name is the Lease of that
//! name, and excludes client-go's leader election.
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

pub use config::store_identity;
use leasehold_adapter::Adapter;
use leasehold_core::store_support::{Lookup, PROCESS_VARIABLES};
use leasehold_core::{Clock, Result, Store, StoreUrl};

use self::config::Settings;
use self::conn::Patient;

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
    Ok(with_settings(Settings::parse(url, PROCESS_VARIABLES)?, clock))
}

fn with_settings(settings: Settings, clock: Clock) -> impl Store + use<> {
    let plugin = settings.plugin.clone();
    let pace = settings.pace.clone();
    let store = Adapter::with_clock(store::Kubernetes { settings, clock: clock.clone() }, clock.clone());
    Patient { store, plugin, pace, clock }
}

/// Opens the store for `leasehold`. It is not generic, so the store's code is compiled once, in this crate.
///
/// It blocks while a login plug-in runs, because no timeout of a request applies here.
pub fn open_dyn(url: &StoreUrl, clock: Clock, variables: Lookup<'_>) -> Result<Arc<dyn Store>> {
    let settings = Settings::parse(url, variables)?;
    settings.log_in_now();
    Ok(Arc::new(with_settings(settings, clock)))
}
