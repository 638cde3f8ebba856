//! Shared helpers for the Redis store tests.
#![expect(dead_code, reason = "each test uses a part of it")]

use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::redis::query;

pub(crate) mod claims;
pub(crate) mod host;
pub(crate) mod pool;
pub(crate) mod server;
pub(crate) mod setup;
pub(crate) mod synced;

/// Returns how often a server has executed each of these commands, and resets its counts.
pub(crate) fn take_calls<const N: usize>(server: &Server, commands: [&str; N]) -> [u64; N] {
    let stats = query(server, &["INFO", "commandstats"]).unwrap();
    query(server, &["CONFIG", "RESETSTAT"]).unwrap();
    commands.map(|command| {
        let rest = stats.split_once(&format!("cmdstat_{command}:calls=")).map(|(_, rest)| rest);
        rest.map_or(0, |rest| rest.split_once(',').unwrap().0.parse().unwrap())
    })
}
