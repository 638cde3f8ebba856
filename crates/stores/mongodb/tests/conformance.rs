//! Runs the conformance suite against a replica set, a standalone server and a sharded cluster, in real time. Each case has a
//! collection.
#![cfg_attr(xtask, heavy)]

use std::any::Any;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_mongodb::open;
use leasehold_testbed::servers::mongodb::{Config, MongoDb, Sharded};
use leasehold_testbed::servers::{StartError, require};

/// Running servers.
struct Deployment {
    url: String,
    _servers: Box<dyn Any + Send>,
}

/// Started by the first case that needs it, and stopped by `main`.
type Shared = Arc<Mutex<Option<Deployment>>>;
type Start = fn() -> Result<Deployment, StartError>;

fn main() -> ExitCode {
    let all: [Shared; 3] = Default::default();
    let replica_set = suite("a MongoDB replica set", &all[0], || with_members(1));
    #[cfg_attr(xtask, tier(full))]
    let standalone =
        suite("a standalone MongoDB", &all[1], || with_members(0)).called("standalone").a_tenth();
    #[cfg_attr(xtask, tier(full))]
    let sharded = suite("a sharded MongoDB", &all[2], sharded).called("sharded");
    let exit_code = Suite::all([replica_set, standalone, sharded]);
    for shared in all {
        shared.lock().ignore_poison().take();
    }
    exit_code
}

fn with_members(members: usize) -> Result<Deployment, StartError> {
    let servers = MongoDb::start(Config { members, ..Config::default() })?;
    Ok(Deployment { url: servers.url(), _servers: Box::new(servers) })
}

fn sharded() -> Result<Deployment, StartError> {
    let servers = Sharded::start()?;
    Ok(Deployment { url: servers.url(), _servers: Box::new(servers) })
}

fn suite(name: &str, shared: &Shared, start: Start) -> Suite {
    let missing = require("mongod").err().map(|missing| missing.to_string());
    let shared = shared.clone();
    Suite::new(name, move || std::future::ready(fixture(&shared, start))).unless(missing).as_one()
}

fn fixture(shared: &Shared, start: Start) -> Check<Fixture> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut shared = shared.lock().ignore_poison();
    let deployment = match &mut *shared {
        Some(deployment) => deployment,
        none => none.insert(start()?),
    };
    let url =
        format!("{}&timeout=30s&collection=case{}", deployment.url, NEXT.fetch_add(1, Ordering::Relaxed))
            .parse()?;
    Ok(Fixture::new(open(&url)?)
        .second(open(&url)?)
        .trims_skips_first()
        .full_grant_when_woken()
        .honors_allowance())
}
