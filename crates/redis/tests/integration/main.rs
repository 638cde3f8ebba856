//! Integration tests of the Redis store against real servers.
#![expect(clippy::expect_used, clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod counts;
mod doctor;
mod events;
#[path = "../support/mod.rs"]
mod support;
mod tls;
mod trouble;
