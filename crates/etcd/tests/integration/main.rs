//! Integration tests of the etcd store against real and scripted servers.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod counts;
mod scripted;
mod secure;
mod trouble;
