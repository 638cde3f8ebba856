//! Integration tests of the library. `metrics` and `spans` are separate targets: each installs a recorder or subscriber.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod blocking;
mod blocking_parity;
mod engine;
mod pins;
mod quorum;
mod sim;
