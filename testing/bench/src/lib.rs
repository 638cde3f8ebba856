//! Benchmarks acquire and release for Leasehold, other libraries and a raw socket. All are interleaved in one
//! run, because results from another day or machine are not comparable.
//!
//! Each subject is a separate process controlled by JSON lines ([`order`]), so it can be written in any
//! language. Its CPU use is measured from outside.

pub mod field;
pub mod figures;
pub mod heap;
pub mod lap;
mod meter;
pub mod order;
pub mod page;
pub mod parts;
mod pictures;
pub mod player;
pub mod resp;
pub mod samples;
pub mod spoken;
pub mod subjects;
