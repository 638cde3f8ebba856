//! Shared helpers for the Redis store tests.
#![expect(dead_code, reason = "each test uses a part of it")]

use std::time::Duration;

use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::redis::query;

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

/// Returns how often a server has executed each of these commands, and resets its counts.
pub(crate) fn take_calls<const N: usize>(server: &Server, commands: [&str; N]) -> [u64; N] {
    let stats = query(server, &["INFO", "commandstats"]).unwrap();
    query(server, &["CONFIG", "RESETSTAT"]).unwrap();
    commands.map(|command| {
        let rest = stats.split_once(&format!("cmdstat_{command}:calls=")).map(|(_, rest)| rest);
        rest.map_or(0, |rest| rest.split_once(',').unwrap().0.parse().unwrap())
    })
}
