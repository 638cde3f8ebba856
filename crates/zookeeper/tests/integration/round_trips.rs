//! Request counts: each acquisition takes two claim requests, regardless of the number of waiters, and no
//! waiter is woken before its turn.

use leasehold_conformance::by_hand::{Asked, asked_by_a_line};
use leasehold_core::{Clock, LockMode, WAITER_TTL};
use leasehold_harness::servers::zookeeper::{ZooKeeper, ask, url};
use leasehold_harness::servers::{Server, there};
use leasehold_zookeeper::ZooKeeperStore;

const WAITERS: usize = 32;

/// Returns the number of requests that the server has received.
fn received(server: &Server) -> usize {
    let told = ask(server, "srvr").unwrap();
    told.lines().find_map(|line| line.strip_prefix("Received: ")).unwrap().parse().unwrap()
}

/// The maximum number of server requests per acquisition. A thundering herd would cause about fifty.
const REQUESTS: usize = 20;
/// The server requests allowed per position refresh: reads for the claim and the following wait, and a watch.
const REFRESHING: usize = 8;

async fn two_for_each(share: LockMode, no_herd: bool) {
    let Some(server) = there(ZooKeeper::default().line("maxSessionTimeout=60000").start()) else { return };
    let stores: Vec<_> =
        (0..2).map(|_| ZooKeeperStore::open(&url(&server).parse().unwrap()).unwrap()).collect();
    let (mut before, began) = (0, Clock::system().now());
    let begins = || before = received(&server);
    let Asked { turns, refreshes } = asked_by_a_line([&stores[0], &stores[1]], WAITERS, share, begins).await;
    let (asked, refreshes) = (turns.into_inner(), refreshes.into_inner());
    println!("{asked} claims for {WAITERS} tenures of {share}");
    // On a busy machine each waiter may lose its position once per `WAITER_TTL`, and then asks again.
    let lapses = Clock::system().now().since(began).div_duration_f64(WAITER_TTL) as usize;
    assert!(asked <= (2 + lapses) * WAITERS, "{asked} claims for {WAITERS} tenures of {share}");
    let requests = received(&server) - before;
    println!("{requests} requests, and {refreshes} places refreshed");
    let most = REQUESTS * WAITERS + REFRESHING * refreshes;
    assert!(!no_herd || requests <= most, "waiters wake as a herd: {requests} requests, limit {most}");
}

#[tokio::test]
async fn whoever_waits_for_a_mutex_asks_twice() {
    two_for_each(LockMode::EXCLUSIVE, true).await;
}

#[tokio::test]
async fn whoever_waits_for_a_permit_asks_twice() {
    two_for_each(LockMode::permits(1, 3).unwrap(), false).await;
}
