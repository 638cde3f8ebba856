//! A store whose servers follow the test's clock, for each connection mode.

use std::sync::Arc;

use leasehold_core::Clock;
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::synced::Synced;

use super::host::Host;
use super::setup::Setup;

/// Opens the store on this server or cluster.
pub(crate) fn synced(host: &Arc<Host>, setup: Setup, clock: &Clock) -> Synced {
    let store =
        RedisStore::open_with(&host.url(setup).parse().unwrap(), clock.clone(), PROCESS_VARIABLES).unwrap();
    let mut synced = Synced::new(Arc::new(store), host.clocks().unwrap(), clock, host.clone());
    if let Host::Proxied(_, proxy) = &**host {
        // The proxy sends a script's commands one by one, but on a real server no key expires during a script.
        synced = synced.stepping_under(proxy.script_lock());
    }
    if setup.spreads_locks() { synced.without_batches() } else { synced }
}
