//! Runs the conformance suite on five-node Redlock with two clients: in real time, where nodes see requests
//! at different times, and with random operations on a simulated clock that all nodes follow.
#![cfg_attr(xtask, heavy)]
#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use leasehold::{Clock, Store};
use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_harness::servers::clock::{self, FakeClock};
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::{Redis, query};
use leasehold_harness::servers::require;
use leasehold_harness::servers::synced::{InFlight, Settled, Synced};
use leasehold_redis::{Quorum, QuorumBuilder, RedisNodes};

const NODES: usize = 5;
const RANDOM: &str = "random_operations_agree_with_the_model";

/// A long node timeout, since nodes may respond slowly on a busy machine.
const OPTIONS: &str = "?restart_delay=0s&node_timeout=10s";

/// A pool of idle nodes with fake clocks. Starting five servers takes longer than most cases.
static IDLE: Mutex<Vec<Nodes>> = Mutex::new(Vec::new());

/// The nodes that all real-time cases share, each under its own key prefix.
static SHARED: Mutex<Option<Nodes>> = Mutex::new(None);

fn main() -> ExitCode {
    let missing = || require("redis-server").err().map(|missing| missing.to_string());
    let redlock = Suite::new("five Redis", || async { in_real_time() }).called("redlock");
    #[cfg_attr(xtask, tier(full))]
    let redlock_by_a_clock =
        Suite::new("five Redis nodes on the suite's clock", || async { with_fake_clock() })
            .called("redlock_by_a_clock")
            .only(RANDOM, "since the other cases run in real time")
            .a_tenth();
    let ended = Suite::all([redlock, redlock_by_a_clock].map(|suite| suite.unless(missing()).as_one()));
    IDLE.lock().unwrap().clear();
    SHARED.lock().unwrap().take();
    ended
}

fn client(
    url: &str,
    clock: &Clock,
    each: impl Fn(usize, Arc<dyn Store>) -> Arc<dyn Store>,
) -> Check<QuorumBuilder> {
    let opened = RedisNodes::open_with(&url.parse()?, clock, PROCESS_VARIABLES)?;
    let stores = opened.stores.into_iter().enumerate();
    let stores = stores.map(|(number, store)| each(number, Arc::new(store))).collect();
    Ok(Quorum::builder(stores).clock(clock.clone()))
}

fn in_real_time() -> Check<Fixture> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut shared = SHARED.lock().unwrap();
    let nodes = match &mut *shared {
        Some(nodes) => nodes,
        none => none.insert(Nodes::start(NODES, &Redis::default())?),
    };
    let url = nodes.url(&format!("{OPTIONS}&prefix=case{}:", NEXT.fetch_add(1, Ordering::Relaxed)));
    let client = || {
        Ok::<_, leasehold_conformance::Failure>(client(&url, &Clock::system(), |_, store| store)?.build()?)
    };
    Ok(Fixture::new(client()?).second(client()?).of_several().trims_skips_first())
}

fn with_fake_clock() -> Check<Fixture> {
    let idle = IDLE.lock().unwrap().pop();
    let nodes = match idle {
        Some(nodes) => nodes,
        None => Nodes::start(NODES, &Redis { clock: Some(clock::library()?), ..Redis::default() })?,
    };
    let nodes = Arc::new(Borrowed(Some(nodes)));
    let clock = Clock::frozen();
    let in_flight = InFlight::default();
    for server in &nodes.get().servers {
        FakeClock::of(server)?.set(clock.wall_micros())?;
        query(server, &["FLUSHALL"])?;
    }
    let client = || {
        let synced = |number: usize, store| {
            let fake_clock = FakeClock::of(&nodes.get().servers[number]).unwrap();
            Arc::new(Synced::new(store, vec![fake_clock], &clock, nodes.clone()).counted_in(&in_flight))
                as Arc<dyn Store>
        };
        let quorum = client(&nodes.get().url(OPTIONS), &clock, synced)?.build()?;
        Ok::<_, leasehold_conformance::Failure>(Settled::new(quorum, &in_flight))
    };
    let fixture = Fixture::new(client()?).second(client()?);
    // A node whose clock steps is excluded from voting for a while; the quorum's own tests cover that.
    Ok(fixture.clock(clock.clone()).one_clock().of_several().trims_skips_first())
}

/// The nodes of one case, returned to the pool on drop.
struct Borrowed(Option<Nodes>);

impl Borrowed {
    fn get(&self) -> &Nodes {
        self.0.as_ref().unwrap()
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        IDLE.lock().unwrap().extend(self.0.take());
    }
}
