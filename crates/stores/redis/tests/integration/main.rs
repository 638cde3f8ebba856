//! Integration tests of the Redis store against real servers.
#![expect(clippy::expect_used, clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod doctor;
mod faults;
mod keyspace_events;
mod listing;
mod redisson;
mod round_trips;
mod support;
mod tls;
