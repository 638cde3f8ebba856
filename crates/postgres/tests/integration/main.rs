//! Integration tests of the PostgreSQL store against real servers.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod counts;
mod session;
mod shedlock;
mod transaction;
mod trouble;
