//! Runs the conformance suite against a replica set and a standalone server, in real time. Each case has a collection.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_mongodb::open;
use leasehold_testbed::servers::mongodb::{Config, MongoDb};
use leasehold_testbed::servers::require;

/// Started by the first case that needs it, and stopped by `main`.
type Shared = Arc<Mutex<Option<MongoDb>>>;

fn main() -> ExitCode {
    let all: [Shared; 2] = Default::default();
    let exit_code = Suite::all([
        suite("a MongoDB replica set", &all[0], 1),
        suite("a standalone MongoDB", &all[1], 0).called("standalone").a_tenth(),
    ]);
    for shared in all {
        shared.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
    exit_code
}

fn suite(name: &str, shared: &Shared, members: usize) -> Suite {
    let (missing, shared) = (require("mongod").err().map(|missing| missing.to_string()), shared.clone());
    Suite::new(name, move || std::future::ready(fixture(&shared, members))).unless(missing).as_one()
}

fn fixture(shared: &Shared, members: usize) -> Check<Fixture> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
    let servers = match &mut *shared {
        Some(servers) => servers,
        none => none.insert(MongoDb::start(Config { members, ..Config::default() })?),
    };
    let url =
        format!("{}&timeout=10s&collection=case{}", servers.url(), NEXT.fetch_add(1, Ordering::Relaxed))
            .parse()?;
    Ok(Fixture::new(open(&url)?).second(open(&url)?).trims_skips_first())
}
