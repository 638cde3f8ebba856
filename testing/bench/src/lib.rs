//! Benchmarks acquire and release for Leasehold, other libraries and a raw socket. All are interleaved in one
//! run, because results from another day or machine are not comparable.
//!
//! Each subject is a separate process controlled by JSON lines ([`protocol`]), so it can be written in any
//! language. Its CPU use is measured from outside.

pub mod runner;
pub mod metrics;
pub mod heap;
pub mod round;
mod usage;
pub mod protocol;
pub mod report;
pub mod benchmarks;
mod charts;
pub mod process;
pub mod resp;
pub mod perf;
pub mod recording;
pub mod subjects;
