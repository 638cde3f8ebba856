//! Request counts: each acquisition takes two claim requests, regardless of the number of waiters, and no
//! waiter is woken before its turn.
#![cfg_attr(xtask, tier(default))]

use leasehold_conformance::direct::{RequestCounts, count_queue_requests};
use leasehold_core::{Clock, LockMode, WAITER_TTL};
use leasehold_testbed::servers::zookeeper::{ZooKeeper, query, url};
use leasehold_testbed::servers::{Server, or_skip, patient};
use leasehold_zookeeper::ZooKeeperStore;

const WAITERS: usize = 32;

/// Returns the number of requests that the server has received.
pub(crate) fn received(server: &Server) -> usize {
    let response = query(server, "srvr").unwrap();
    response.lines().find_map(|queue| queue.strip_prefix("Received: ")).unwrap().parse().unwrap()
}

/// The maximum number of server requests per acquisition. A thundering herd would cause about fifty.
const MAX_REQUESTS_PER_GRANT: usize = 20;
/// The server requests allowed per position refresh: reads for the claim and the following wait, and a watch.
const MAX_REQUESTS_PER_REFRESH: usize = 8;

async fn assert_two_claims_per_waiter(mode: LockMode, no_herd: bool) {
    let Some(server) = or_skip(ZooKeeper::default().line("maxSessionTimeout=60000").start()) else { return };
    let stores: Vec<_> =
        (0..2).map(|_| ZooKeeperStore::open(&patient(&url(&server)).parse().unwrap()).unwrap()).collect();
    let mut before = 0;
    let started = Clock::system().now();
    let on_start = || before = received(&server);
    let RequestCounts { turns, refreshes } =
        count_queue_requests([&stores[0], &stores[1]], WAITERS, mode, on_start).await;
    let claims = turns.into_inner();
    let refreshes = refreshes.into_inner();
    println!("{claims} claims for {WAITERS} grants of {mode}");
    // On a busy machine each waiter may lose its position once per `WAITER_TTL`, and then asks again.
    let expiries = Clock::system().now().since(started).div_duration_f64(WAITER_TTL) as usize;
    assert!(claims <= (2 + expiries) * WAITERS, "{claims} claims for {WAITERS} grants of {mode}");
    let requests = received(&server) - before;
    println!("{requests} requests, and {refreshes} positions refreshed");
    let max = MAX_REQUESTS_PER_GRANT * WAITERS + MAX_REQUESTS_PER_REFRESH * refreshes;
    assert!(!no_herd || requests <= max, "waiters wake as a herd: {requests} requests, limit {max}");
}

#[tokio::test]
async fn mutex_waiter_claims_twice() {
    assert_two_claims_per_waiter(LockMode::EXCLUSIVE, true).await;
}

#[tokio::test]
async fn semaphore_waiter_claims_twice() {
    assert_two_claims_per_waiter(LockMode::permits(1, 3).unwrap(), false).await;
}
