//! Benchmarks acquire and release for Leasehold, other libraries and a raw socket. All are interleaved in one
//! run, because results from another day or machine are not comparable.
//!
//! Each subject is a separate process controlled by JSON lines ([`protocol`]), so it can be written in any
//! language. Its CPU use is measured from outside.

pub mod benchmarks;
mod charts;
pub mod heap;
pub mod metrics;
pub mod perf;
pub mod process;
pub mod protocol;
pub mod recording;
pub mod report;
pub mod resp;
pub mod round;
pub mod runner;
pub mod subjects;
mod usage;
