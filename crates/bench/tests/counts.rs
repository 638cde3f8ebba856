//! What a lock costs that can be counted: these figures are the same on every machine, so a test can hold them.

use std::process::Command;

use leasehold_bench::order::Order;
use leasehold_bench::player::Player;
use leasehold_bench::spoken::{self, Template};
use leasehold_harness::servers::redis::{Redis, url};
use leasehold_harness::servers::there;

/// For a lock that one task takes and gives back: those of many share half of its 26, by how many chance has put in one batch.
/// Fewer are wanted: whoever gets there lowers it.
const MOST_ALLOCATIONS: f64 = 26.9;
/// So many locks in a lap, and what the lap itself asks for is lost among them.
const ENOUGH: u64 = 200;
/// What goes to the server for it, of which a name of 12 characters is said eight times; 135 of them frame its 20 words.
const MOST_BYTES: usize = 885;

#[tokio::test]
async fn a_lock_is_two_commands_of_few_bytes() {
    let Some(server) = there(Redis::default().start()) else { return };
    // It fails unless there are two.
    let said = spoken::listen(&url(&server)).await.unwrap();
    let bytes = |template: &Template| template.command(&spoken::name(1), 1).get_packed_command().len();
    let bytes = bytes(&said.take) + bytes(&said.give);
    assert!(bytes <= MOST_BYTES, "{bytes} bytes");
    println!("{bytes} bytes in two commands");
}

#[test]
fn a_lock_asks_the_heap_for_little() {
    let Some(server) = there(Redis::default().start()) else { return };
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold-bench"));
    command.args(["play", "ours", &url(&server), "--one-thread"]);
    let mut player = Player::start("ours", &mut command).unwrap();
    let order = |millis| Order { millis, counts: true, ..Order::apart(1) };
    // The first lap fills what is kept.
    let laps = [300, 500, 2000, 10_000].into_iter().map(|millis| {
        player.go(&order(millis)).unwrap();
        player.told().unwrap()
    });
    let told = laps.skip(1).find(|told| told.pairs >= ENOUGH).unwrap();
    let each = told.allocations as f64 / told.pairs as f64;
    assert!(each <= MOST_ALLOCATIONS, "{each:.1} allocations for a lock");
    println!("{each:.1} allocations, {:.0} bytes for a lock", told.bytes as f64 / told.pairs as f64);
}
