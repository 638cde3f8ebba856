//! Cooldowns end by their writer's clock, although etcd's leases last whole seconds.

use std::time::Duration;

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Clock, Note, ReleaseMode, Store as _};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, url};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::wait;

#[tokio::test]
async fn the_writer_ends_its_cooldown_when_it_is_over() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let url = format!("{}?timeout=20s", url(&server)).parse().unwrap();
    let clock = Clock::frozen();
    let store = EtcdStore::open_with(&url, clock.clone(), PROCESS_VARIABLES).unwrap();
    let short = claim("short");
    let long = claim("long");
    // Both outlast this test in etcd's own time.
    for (claim, millis) in [(&short, 118_100), (&long, 120_100)] {
        granted(&store, claim).await;
        let mode = ReleaseMode::Closed { lasting: Duration::from_millis(millis), note: Note::NONE };
        store.release(&claim.name, claim.id, mode).await.unwrap();
    }
    clock.advance(Duration::from_secs(120));
    wait::until_async("the shorter cooldown ends", async || {
        store.inspect(&short.name).await.unwrap().closed.is_none()
    })
    .await;
    assert!(store.inspect(&long.name).await.unwrap().closed.is_some());
}
