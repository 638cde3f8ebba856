//! Integration tests of the ZooKeeper store against real servers.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod counts;
mod doctor;
mod trouble;
