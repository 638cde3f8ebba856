//! A store whose servers follow the test's clock, for each connection mode.

use std::sync::Arc;

use leasehold_core::Clock;
use leasehold_harness::servers::synced::Synced;
use leasehold_redis::RedisStore;

use super::host::Host;
use super::setup::Way;

/// Opens the store on this server or cluster.
pub(crate) fn synced(host: &Arc<Host>, way: Way, clock: &Clock) -> Synced {
    let store = RedisStore::open_with(&host.url(way).parse().unwrap(), clock.clone()).unwrap();
    let synced = Synced::new(Arc::new(store), host.clocks().unwrap(), clock, host.clone());
    if way == Way::Cluster { synced.apart() } else { synced }
}
