//! Runs the conformance suite against MariaDB and MySQL, with one database per case. It runs in real time
//! because tests cannot set the server's clock.
#![cfg_attr(xtask, heavy)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{LockName, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, LOGIN, Mysqld, query};
use leasehold_testbed::servers::schema_pool::{InUse, SchemaPool};
use leasehold_testbed::servers::{Server, require};

/// Started by the first case that needs it. `main` stops it, because statics are never dropped.
type Shared = Arc<Mutex<Option<Server>>>;

const TABLES: [&str; 5] = ["claim", "ended", "mark", "record", "name"];

fn main() -> ExitCode {
    let mariadb = Shared::default();
    let mysql = Shared::default();
    let ended =
        Suite::all([suite("mariadb", Flavor::MariaDb, &mariadb), suite("mysql", Flavor::MySql, &mysql)]);
    for shared in [mariadb, mysql] {
        shared.lock().ignore_poison().take();
    }
    ended
}

fn suite(name: &str, flavor: Flavor, shared: &Shared) -> Suite {
    let missing = require(flavor.tool()).err().map(|missing| missing.to_string());
    let server = shared.clone();
    let pool = SchemaPool::default();
    let subject = move || {
        let server = server.clone();
        let pool = pool.clone();
        async move { fixture(&server, flavor, pool).await }
    };
    Suite::new(name, subject).called(name).unless(missing).as_one()
}

/// Creates two clients that share an otherwise unused database.
async fn fixture(shared: &Shared, flavor: Flavor, pool: SchemaPool) -> Check<Fixture> {
    let (url, case) = {
        let mut shared = shared.lock().ignore_poison();
        let server = match &mut *shared {
            Some(server) => server,
            // Each case has two clients with a few connections each.
            none => none.insert(fast_server(flavor).start()?),
        };
        let (case, is_new) = pool.take();
        if is_new {
            query(server, &format!("CREATE DATABASE {case}; GRANT ALL ON {case}.* TO 'locks'@'127.0.0.1'"))?;
        } else {
            query(server, &TABLES.map(|table| format!("DELETE FROM {case}.leasehold_{table}")).join(";"))?;
        }
        // The timeout is long because concurrent cases share one disk.
        (format!("mysql://{LOGIN}{}/{case}?timeout=30s", server.address()).parse().unwrap(), case)
    };
    let one = MySqlStore::open(&url)?;
    let two = MySqlStore::open(&url)?;
    // The first request creates the tables, which takes longer than any case allows for a claim.
    one.inspect(&LockName::parse("first")?).await?;
    Ok(Fixture::new(one)
        .second(two)
        .trims_skips_first()
        .full_grant_when_woken()
        .honors_allowance()
        .guard(InUse(case, pool)))
}

/// Configures a server for many databases and connections (two clients per case), without durability across
/// power loss.
fn fast_server(flavor: Flavor) -> Mysqld {
    let lines =
        ["max_connections = 500", "innodb_file_per_table = OFF", "innodb_flush_log_at_trx_commit = 2"];
    lines.into_iter().fold(Mysqld::new(flavor), Mysqld::line)
}
