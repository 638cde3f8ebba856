//! Contention workloads that record their histories, for testing a store's guarantees.
//!
//! This crate is internal to Leasehold, and has no stable API.
//!
//! [`Worker`]s are clients within one process, for chaos tests and simulations. In a
//! [contention test](contention::run), each contender is a separate process that can be killed or frozen. A
//! [stall test](stalls::run) stalls callers between grant and delivery, on each path that an acquire can take.
//!
//! It stops and kills processes with POSIX signals, so it is not built for Windows.
#![cfg(unix)]
#![forbid(unsafe_code)]

mod caller;
pub mod contender;
pub mod contention;
mod fence;
pub mod latency;
pub mod paths;
mod recorder;
pub mod stalls;
mod worker;

pub use fence::{Fence, Read, WriteTotals};
pub use recorder::MemoryRecorder;
pub use worker::{Worker, Workload};

/// A boxed error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
