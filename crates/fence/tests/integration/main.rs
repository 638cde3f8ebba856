//! Integration tests of the fences against real resources.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod connection;
mod interleavings;
mod kind;
mod stale_tokens;
mod transactions;
