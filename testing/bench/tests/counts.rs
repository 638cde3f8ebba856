//! Checks the countable costs of a lock, which are the same on every machine.

use std::process::Command;

use leasehold_bench::process::SubjectProcess;
use leasehold_bench::protocol::RoundRequest;
use leasehold_bench::recording::{self, Template};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::{Redis, url};

/// Maximum allocations per acquire and release with one task. With many tasks, half of the 26 are shared
/// within a batch, whose size varies. Lower this limit when the count drops.
const MAX_ALLOCATIONS: f64 = 26.9;
/// Minimum operations per round, so that the round's own allocations are negligible.
const MIN_PAIRS: u64 = 200;
/// Maximum bytes sent per acquire and release. They include a 12-character name eight times, and 135 bytes of
/// framing for 20 arguments.
const MAX_BYTES: usize = 885;

#[tokio::test]
async fn redis_lock_takes_two_small_commands() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let output = recording::record(&url(&server)).await.unwrap();
    assert_eq!([output.acquire.len(), output.release.len()], [1, 1]);
    let bytes = |template: &Template| template.command(&recording::name(1), 1).get_packed_command().len();
    let bytes = bytes(&output.acquire[0]) + bytes(&output.release[0]);
    assert!(bytes <= MAX_BYTES, "{bytes} bytes");
    println!("{bytes} bytes in two commands");
}

#[test]
fn redis_lock_allocates_little() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold-bench"));
    command.args(["play", "ours", &url(&server), "--one-thread"]);
    let mut child = SubjectProcess::start("ours", &mut command).unwrap();
    let request = |millis| RoundRequest { millis, counts: true, ..RoundRequest::uncontended(1) };
    // The first round warms the caches.
    let rounds = [300, 500, 2000, 10_000].into_iter().map(|millis| {
        child.start_round(&request(millis)).unwrap();
        child.read_result().unwrap()
    });
    let result = rounds.skip(1).find(|result| result.pairs >= MIN_PAIRS).unwrap();
    let each = result.allocations as f64 / result.pairs as f64;
    assert!(each <= MAX_ALLOCATIONS, "{each:.1} allocations for a lock");
    println!("{each:.1} allocations, {:.0} bytes for a lock", result.bytes as f64 / result.pairs as f64);
}
