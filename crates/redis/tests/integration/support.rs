//! Shared helpers for the Redis store tests.
#![expect(dead_code, reason = "each test uses a part of it")]

use std::time::Duration;

pub(crate) mod claims;
pub(crate) mod host;
pub(crate) mod pool;
pub(crate) mod server;
pub(crate) mod setup;
pub(crate) mod synced;

/// Waits until `done` returns true.
pub(crate) async fn wait_until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !done().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), waiting)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for: {what}"));
}
