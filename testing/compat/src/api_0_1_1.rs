//! Pins of what commit fd507719 added, generated from its rustdoc JSON.
//!
//! Hidden items such as `leasehold::bindings`, and the crates `leasehold-query` and `leasehold-server`, are unstable.

mod conformance;
mod core;
mod history;
mod library;
mod paths;
mod postgres;
mod sql;
mod witness;
