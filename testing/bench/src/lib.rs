//! Benchmarks the locks, idempotent calls and jobs of Leasehold and other libraries. All are interleaved in one
//! run, because results from another day or machine are not comparable.
//!
//! Each subject is a separate process controlled by JSON lines ([`protocol`]), so it can be written in any
//! language. Its CPU use is measured from outside.

pub mod benchmarks;
mod builds;
mod delay;
mod durable;
pub mod heap;
mod metrics;
mod postgres_counts;
pub mod process;
pub mod protocol;
pub mod recording;
pub mod report;
mod resp;
mod round;
mod runner;
mod schedule;
pub mod subjects;
mod usage;
