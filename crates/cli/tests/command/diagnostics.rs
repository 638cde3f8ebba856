//! `bench`, `doctor` and `torture`, and how locks of third-party clients are shown.

mod bench;
mod crontab;
mod doctor;
mod third_party;
mod torture;

use leasehold_testbed::servers::redis::{Redis, query, socket_url as url};
use leasehold_testbed::servers::{Server, or_skip};

/// Starts Redis with these configuration lines. Returns `None`, and reports a skip, if it is not installed.
fn start(lines: &[&str]) -> Option<Server> {
    let redis = lines.iter().fold(Redis::default(), |redis, line| redis.line(*line));
    or_skip(redis.start())
}

/// Sends a command that must succeed, and returns the raw reply.
fn redis_command(server: &Server, args: &str) -> String {
    let args: Vec<&str> = args.split_whitespace().collect();
    let reply = query(server, &args).unwrap();
    assert!(!reply.starts_with('-'), "{args:?}: {reply}");
    reply
}

/// Returns the keys that match a pattern.
fn keys(server: &Server, pattern: &str) -> Vec<String> {
    let reply = redis_command(server, &format!("KEYS {pattern}"));
    reply.lines().filter(|line| !line.starts_with(['*', '$'])).map(str::to_owned).collect()
}
