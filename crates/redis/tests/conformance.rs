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

use integration::support::pool::{self, Borrowed};
use integration::support::server::missing;
use integration::support::setup::Way;
use integration::support::synced::synced;

fn main() -> ExitCode {
    let more = |name, prefix, way| suite(name, way).called(prefix).a_tenth();
    let ended = Suite::all([
        suite("redis", Way::Plain),
        suite("redis in real time", Way::RealTime).called("real_time"),
        more("redis at a socket", "socket", Way::Socket),
        more("redis over TLS", "tls", Way::Tls),
        more("redis with the least rights", "least_rights", Way::LeastRights),
        more("a redis cluster", "cluster", Way::Cluster),
        more("a redis cluster, in one slot", "one_slot", Way::OneSlot),
        more("redis found by sentinels", "sentinel", Way::Sentinel),
    ]);
    pool::end();
    ended
}

fn suite(name: &str, way: Way) -> Suite {
    Suite::new(name, move || async move { fixture(way) }).unless(missing()).as_one()
}

fn fixture(way: Way) -> Check<Fixture> {
    let (borrowed, server) = Borrowed::or_start(way, || way.start())?;
    if way == Way::RealTime {
        let url = server.url(way).parse()?;
        return Ok(Fixture::new(RedisStore::open(&url)?).second(RedisStore::open(&url)?).guard(borrowed));
    }
    let clock = Clock::frozen();
    server.set_time(clock.wall_micros());
    let (store, second) = (synced(&server, way, &clock), synced(&server, way, &clock));
    // The guard is dropped last, after every other reference to the server.
    let fixture = Fixture::new(store).second(second).clock(clock).one_clock().guard(borrowed);
    Ok(if matches!(way, Way::Cluster | Way::OneSlot) { fixture } else { fixture.passes_on() })
}
