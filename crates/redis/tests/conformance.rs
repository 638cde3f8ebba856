//! Runs the conformance suite and the model check for each connection mode, with two clients of a server or
//! cluster that follows the suite's clock. One more suite runs in real time.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::process::ExitCode;

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::Clock;
use leasehold_redis::RedisStore;

mod integration {
    pub(crate) mod support;
}

use integration::support::pool::{self, Pooled};
use integration::support::server::skip_reason;
use integration::support::setup::Setup;
use integration::support::synced::synced;

fn main() -> ExitCode {
    let variant = |name, prefix, setup| suite(name, setup).called(prefix).a_tenth();
    let exit_code = Suite::all([
        suite("redis", Setup::Plain),
        suite("redis in real time", Setup::RealTime).called("real_time"),
        variant("redis over a Unix socket", "socket", Setup::Socket),
        variant("redis over TLS", "tls", Setup::Tls),
        variant("redis with minimum permissions", "least_rights", Setup::MinPermissions),
        variant("a redis cluster", "cluster", Setup::Cluster),
        variant("a redis cluster, in one slot", "one_slot", Setup::OneSlot),
        variant("redis through Sentinel", "sentinel", Setup::Sentinel),
    ]);
    pool::clear();
    exit_code
}

fn suite(name: &str, setup: Setup) -> Suite {
    Suite::new(name, move || async move { fixture(setup) }).unless(skip_reason()).as_one()
}

fn fixture(setup: Setup) -> Check<Fixture> {
    let (pooled, server) = Pooled::or_start(setup, || setup.start())?;
    if setup == Setup::RealTime {
        let url = server.url(setup).parse()?;
        return Ok(Fixture::new(RedisStore::open(&url)?).second(RedisStore::open(&url)?).guard(pooled));
    }
    let clock = Clock::frozen();
    server.set_time(clock.wall_micros());
    let (store, second) = (synced(&server, setup, &clock), synced(&server, setup, &clock));
    // The guard is dropped last, after every other reference to the server.
    let fixture = Fixture::new(store).second(second).clock(clock).one_clock().guard(pooled);
    Ok(if matches!(setup, Setup::Cluster | Setup::OneSlot) { fixture } else { fixture.passes_on() })
}
