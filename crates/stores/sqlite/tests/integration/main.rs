//! Integration tests of the SQLite store. Many re-execute this binary to act as another process.
#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod batches;
mod child;
mod cooldowns;
mod faults;
#[cfg(unix)]
mod file_locks;
mod history;
mod liveness;
mod long_queues;
mod opening;
mod support;
mod upgrades;
#[cfg(windows)]
mod windows;
