//! Makes a Leasehold store out of any database that can read a document with its version, and write or delete it if
//! the version is unchanged.
//!
//! Implement [`Backend`] and [`Connection`], and pass the backend to [`Adapter::new`]. The adapter keeps each lock, each
//! lock's markers and each lock's history in documents of its own format. It has the queue, tokens, expiry, retries on a
//! conflict, timeouts and sweeping. The crate's `README.md` has a complete example.
//!
//! # What this crate does not do
//!
//! It claims no two locks atomically, and it never lets a client's wall clock decide who holds a lock.
#![forbid(unsafe_code)]

mod backend;
// For the Kubernetes store and the model.
#[doc(hidden)]
pub mod clocks;
mod conn;
mod doctor;
mod error;
mod ledger;
mod ops;
mod schema;
mod state;
mod store;
mod watch;

pub use backend::{
    Backend, Changes, Connection, Document, Foreign, Holder, Key, Kind, Page, Profile, Query, Read, Timing,
    Write, Written,
};
pub use error::{Failure, Result};
pub use store::Adapter;
