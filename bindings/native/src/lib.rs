//! The engine as operations on handles and bytes, which the Java and Node.js bindings export.
//!
//! A binding calls these operations, and they never run its code, so renewals go on while its runtime is paused. It refers
//! to objects by numbers, never by pointers. An operation that may wait returns the number of a call, which the binding
//! polls. This crate has no stable API, and knows neither JNI nor Node-API.

// Layers, from top to bottom. A module imports only from those below it.
pub mod operation;
pub mod teardown;

pub mod mistakes;
pub mod sql;

pub mod db;
pub mod schedule;

pub mod election;
pub mod idempotent;
pub mod job;
pub mod kept;

pub mod lease;
pub mod lookup;

pub mod scope;

pub mod client;

pub mod password;

pub mod call;
pub mod log;
pub mod meter;
pub mod parse;

mod convert;

mod handles;

pub mod worker;

pub mod message;
mod queue;

pub use leasehold::bindings::IgnorePoison;
