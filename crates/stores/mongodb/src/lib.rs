//! The Leasehold store for MongoDB: a standalone server, a replica set or a sharded cluster.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `mongodb` of the `leasehold` crate.
//!
//! Each lock is one document, changed by conditional writes that a majority has journaled. The primary's clock decides
//! expiry, also behind a router. `docs/stores/mongodb.md` has the URL, the permissions and the limits.
//!
//! # What this crate does not do
//!
//! It uses no transactions, and so claims no two locks atomically.
#![forbid(unsafe_code)]

mod config;
mod conn;
mod doctor;
mod error;
mod store;

use std::sync::Arc;

pub use config::store_identity;
use leasehold_adapter::Adapter;
use leasehold_core::store_support::{Lookup, PROCESS_VARIABLES};
use leasehold_core::{Clock, Result, Store, StoreUrl};

/// Creates a store from a `mongodb:` or `mongodb+srv:` URL. It connects at the first request.
///
/// # Errors
///
/// Fails if the URL is invalid, or a file that it names cannot be read.
pub fn open(url: &StoreUrl) -> Result<impl Store + use<>> {
    open_with(url, Clock::system())
}

/// Like [`open`], with the clock that the client measures time on. Expiry still depends only on the server.
///
/// # Errors
///
/// As [`open`].
pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<impl Store + use<>> {
    Ok(with_settings(config::Settings::parse(url, PROCESS_VARIABLES)?, clock))
}

fn with_settings(settings: config::Settings, clock: Clock) -> impl Store + use<> {
    let handshake = settings.handshake.clone();
    conn::SlowStart { store: Adapter::with_clock(store::MongoDb(settings), clock), handshake }
}

/// Opens the store for `leasehold`. It is not generic, so the store's code is compiled once, in this crate.
pub fn open_dyn(url: &StoreUrl, clock: Clock, variables: Lookup<'_>) -> Result<Arc<dyn Store>> {
    Ok(Arc::new(with_settings(config::Settings::parse(url, variables)?, clock)))
}
