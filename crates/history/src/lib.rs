//! The record format and the checker for histories of lock operations.
//!
//! This crate is internal to Leasehold, and has no stable API. `leasehold-conformance` re-exports what a store's tests need.
//!
//! Each process writes a [`Record`] before and after each call, stamped with the boot clock, which all processes of
//! a host share. [`check_history`] then checks all records together: no two leases that exclude each other were valid
//! at once, each was valid when its caller received it, tokens rose, and waiters were served in queue order.
//!
//! # What this crate does not do
//!
//! It runs no workload and talks to no store. `leasehold-witness` and `leasehold-conformance` do.
#![forbid(unsafe_code)]

mod checker;
mod failure;
mod file;
mod record;
mod recorder;
#[cfg(test)]
mod tests;
mod timeline;
mod violation;

pub use checker::{MinActivity, Report, check as check_history};
pub use failure::{Check, Failure};
pub use file::{FileError, HistoryWriter, read_history};
pub use record::{DELIVERED_LOST, EventKind, FaultKind, Record, RecordError};
pub use recorder::Recorder;
pub use violation::{ClaimKey, Violation};
