//! Integration tests of the simulation.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod jobs;
mod real_redis;
mod scenarios;
