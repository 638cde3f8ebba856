//! Runs the conformance suite against PostgreSQL: directly, behind a transaction-mode pooler, and with
//! ShedLock's table. It runs in real time because tests cannot set the server's clock.
#![cfg_attr(xtask, heavy)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{LockName, Store as _};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::postgres::{self, Postgres};
use leasehold_testbed::servers::schema_pool::{InUse, SchemaPool};
use leasehold_testbed::servers::{Server, StartError, require};

/// The servers that a suite's cases share. Each case uses its own schema.
struct Servers {
    /// Dropped first.
    pooler: Option<Server>,
    server: Server,
    /// Whether ShedLock's table is shared.
    shedlock: bool,
}

impl Servers {
    fn direct(postgres: Postgres) -> Result<Self, StartError> {
        // Each case has two clients with a few connections each.
        Ok(Self { pooler: None, shedlock: false, server: postgres.line("max_connections = 300").start()? })
    }

    fn pooled() -> Result<Self, StartError> {
        let servers = Self::direct(Postgres::default())?;
        Ok(Self { pooler: Some(PgBouncer::start_for(&servers.server)?), ..servers })
    }

    fn shedlock() -> Result<Self, StartError> {
        Ok(Self { shedlock: true, ..Self::direct(Postgres::default())? })
    }

    fn create(&self, schema: &str) -> Check {
        postgres::query(&self.server, &format!("CREATE SCHEMA {schema} AUTHORIZATION locks"))?;
        if self.shedlock {
            // `text` columns fit every valid lock name.
            let table = format!(
                "CREATE TABLE {schema}.shedlock (name text COLLATE \"C\" PRIMARY KEY, lock_until timestamp NOT NULL,
                 locked_at timestamp NOT NULL, locked_by text NOT NULL); GRANT ALL ON {schema}.shedlock TO locks"
            );
            postgres::query(&self.server, &table)?;
        }
        Ok(())
    }

    fn empty(&self, schema: &str) -> Check {
        let mut statements = TABLES.map(|table| format!("DELETE FROM {schema}.leasehold_{table}")).to_vec();
        statements.extend(self.shedlock.then(|| format!("DELETE FROM {schema}.shedlock")));
        postgres::query(&self.server, &statements.join(";"))?;
        Ok(())
    }

    fn url(&self) -> String {
        self.pooler.as_ref().map_or_else(|| postgres::url(&self.server), pgbouncer::url)
    }
}

/// Started by the first case that needs it. `main` stops it, because statics are never dropped.
type Shared = Arc<Mutex<Option<Servers>>>;

const TABLES: [&str; 5] = ["claim", "ended", "mark", "record", "name"];

fn main() -> ExitCode {
    let all: [Shared; 3] = std::array::from_fn(|_| Shared::default());
    let direct = suite("postgres", "postgres", &all[0], || Servers::direct(Postgres::default()));
    #[cfg_attr(xtask, tier(full))]
    let pooled = suite("behind PgBouncer", "pgbouncer", &all[1], Servers::pooled).called("pooled").a_tenth();
    #[cfg_attr(xtask, tier(full))]
    let beside = suite("beside ShedLock", "postgres", &all[2], Servers::shedlock).called("beside").a_tenth();
    let ended = Suite::all([direct, pooled, beside].map(Suite::as_one));
    for shared in all {
        shared.lock().ignore_poison().take();
    }
    ended
}

fn suite(
    name: &str,
    program: &'static str,
    shared: &Shared,
    start: fn() -> Result<Servers, StartError>,
) -> Suite {
    let missing = require("postgres").and_then(|_| require(program)).err().map(|missing| missing.to_string());
    let shared = shared.clone();
    let pool = SchemaPool::default();
    let subject = move || {
        let shared = shared.clone();
        let pool = pool.clone();
        async move { fixture(&shared, start, pool).await }
    };
    Suite::new(name, subject).unless(missing)
}

/// Creates two clients that share an otherwise unused schema.
async fn fixture(
    shared: &Shared,
    start: fn() -> Result<Servers, StartError>,
    pool: SchemaPool,
) -> Check<Fixture> {
    let (url, schema) = {
        let mut shared = shared.lock().ignore_poison();
        let servers = match &mut *shared {
            Some(servers) => servers,
            none => none.insert(start()?),
        };
        let (schema, is_new) = pool.take();
        if is_new { servers.create(&schema) } else { servers.empty(&schema) }?;
        let layout = if servers.shedlock { "&layout=shedlock" } else { "" };
        // The timeout is long because concurrent cases share one disk.
        (format!("{}?schema={schema}&timeout=30s{layout}", servers.url()).parse().unwrap(), schema)
    };
    let one = PostgresStore::open(&url)?;
    let two = PostgresStore::open(&url)?;
    // The first request creates the tables, which takes longer than any case allows for a claim.
    one.inspect(&LockName::parse("first")?).await?;
    Ok(Fixture::new(one)
        .second(two)
        .trims_skips_first()
        .full_grant_when_woken()
        .honors_allowance()
        .guard(InUse(schema, pool)))
}
