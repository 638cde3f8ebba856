//! Runs the conformance suite against PostgreSQL: directly, behind a transaction-mode pooler, and with
//! ShedLock's table. It runs in real time because tests cannot set the server's clock.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::VecDeque;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::{LockName, Store as _};
use leasehold_harness::servers::pgbouncer::{self, PgBouncer};
use leasehold_harness::servers::postgres::{self, Postgres};
use leasehold_harness::servers::{NoServer, Server, require};
use leasehold_postgres::PostgresStore;

/// The servers that a suite's cases share. Each case uses its own schema.
struct Servers {
    /// Dropped first.
    pooler: Option<Server>,
    server: Server,
    /// Whether ShedLock's table is shared.
    shedlock: bool,
}

impl Servers {
    fn direct(postgres: Postgres) -> Result<Self, NoServer> {
        // Each case has two clients with a few connections each.
        Ok(Self { pooler: None, shedlock: false, server: postgres.line("max_connections = 300").start()? })
    }

    fn pooled() -> Result<Self, NoServer> {
        let servers = Self::direct(Postgres::default())?;
        Ok(Self { pooler: Some(PgBouncer::before(&servers.server)?), ..servers })
    }

    fn shedlock() -> Result<Self, NoServer> {
        Ok(Self { shedlock: true, ..Self::direct(Postgres::default())? })
    }

    fn create(&self, schema: &str) -> Check {
        postgres::ask(&self.server, &format!("CREATE SCHEMA {schema} AUTHORIZATION locks"))?;
        if self.shedlock {
            // `text` columns fit every valid lock name.
            let table = format!(
                "CREATE TABLE {schema}.shedlock (name text COLLATE \"C\" PRIMARY KEY, lock_until timestamp NOT NULL,
                 locked_at timestamp NOT NULL, locked_by text NOT NULL); GRANT ALL ON {schema}.shedlock TO locks"
            );
            postgres::ask(&self.server, &table)?;
        }
        Ok(())
    }

    fn empty(&self, schema: &str) -> Check {
        let mut statements = TABLES.map(|table| format!("DELETE FROM {schema}.leasehold_{table}")).to_vec();
        statements.extend(self.shedlock.then(|| format!("DELETE FROM {schema}.shedlock")));
        postgres::ask(&self.server, &statements.join(";"))?;
        Ok(())
    }

    fn url(&self) -> String {
        self.pooler.as_ref().map_or_else(|| postgres::url(&self.server), pgbouncer::url)
    }
}

/// Started by the first case that needs it. `main` stops it, because statics are never dropped.
type Shared = Arc<Mutex<Option<Servers>>>;

/// The schemas of finished cases, oldest first. Emptying one is much cheaper than creating its tables.
type Idle = Arc<Mutex<VecDeque<String>>>;
/// How many stay idle, so that the connections of a finished case are gone before its tables are reused.
const MIN_IDLE: usize = 4;
const TABLES: [&str; 5] = ["claim", "ended", "mark", "record", "name"];

/// Marks a schema as idle when its case ends.
struct InUse(String, Idle);

impl Drop for InUse {
    fn drop(&mut self) {
        self.1.lock().unwrap().push_back(std::mem::take(&mut self.0));
    }
}

fn oldest(idle: &Idle) -> Option<String> {
    let mut idle = idle.lock().unwrap();
    if idle.len() > MIN_IDLE { idle.pop_front() } else { None }
}

fn main() -> ExitCode {
    let all: [Shared; 3] = std::array::from_fn(|_| Shared::default());
    let ended = Suite::all([
        suite("postgres", "postgres", &all[0], || Servers::direct(Postgres::default())).as_one(),
        suite("behind PgBouncer", "pgbouncer", &all[1], Servers::pooled).called("pooled").a_tenth().as_one(),
        suite("beside ShedLock", "postgres", &all[2], Servers::shedlock).called("beside").a_tenth().as_one(),
    ]);
    for shared in all {
        shared.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
    ended
}

fn suite(
    name: &str,
    program: &'static str,
    shared: &Shared,
    start: fn() -> Result<Servers, NoServer>,
) -> Suite {
    let missing = require("postgres").and_then(|_| require(program)).err().map(|missing| missing.to_string());
    let (shared, idle) = (shared.clone(), Idle::default());
    let subject = move || {
        let (shared, idle) = (shared.clone(), idle.clone());
        async move { fixture(&shared, start, idle).await }
    };
    Suite::new(name, subject).unless(missing)
}

/// Creates two clients that share an otherwise unused schema.
async fn fixture(shared: &Shared, start: fn() -> Result<Servers, NoServer>, idle: Idle) -> Check<Fixture> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let (url, schema) = {
        let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let servers = match &mut *shared {
            Some(servers) => servers,
            none => none.insert(start()?),
        };
        let schema = if let Some(schema) = oldest(&idle) {
            servers.empty(&schema)?;
            schema
        } else {
            let schema = format!("case{}", NEXT.fetch_add(1, Ordering::Relaxed));
            servers.create(&schema)?;
            schema
        };
        let layout = if servers.shedlock { "&layout=shedlock" } else { "" };
        // The timeout is long because concurrent cases share one disk.
        (format!("{}?schema={schema}&timeout=30s{layout}", servers.url()).parse().unwrap(), schema)
    };
    let (one, two) = (PostgresStore::open(&url)?, PostgresStore::open(&url)?);
    // The first request creates the tables, which takes longer than any case allows for a claim.
    one.inspect(&LockName::parse("first")?).await?;
    Ok(Fixture::new(one).second(two).guard(InUse(schema, idle)))
}
