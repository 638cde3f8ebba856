//! Runs the bank workload with and without fencing, and checks the total balance.

use std::time::Duration;

use clap::Args;
use leasehold_harness::BoxError;
use leasehold_harness::servers::{mysql, postgres};
use leasehold_harness::workloads::bank::{self, Bank};

/// Workers transfer money under one lock and are frozen past their lease's expiry. With fencing the total is
/// preserved; without it money is lost. Uses temporary SQLite files by default. With a database server, the
/// lock is stored there too.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The URL of the lock store.
    #[arg(long)]
    store: Option<String>,
    /// The database with the accounts: postgres://, mysql:// or sqlite:. Its tables account, move, refused
    /// and leasehold_fence are recreated.
    #[arg(long)]
    data: Option<String>,
    /// Run on PostgreSQL, MariaDB and SQLite in turn, starting the servers.
    #[arg(long, conflicts_with = "data")]
    all: bool,
    /// The number of workers.
    #[arg(long, default_value_t = 16)]
    workers: u32,
    /// The minimum duration of each run, fenced and unfenced.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// The number of stale workers required before a run ends.
    #[arg(long, default_value_t = 5)]
    late: usize,
    /// The ttl, in milliseconds.
    #[arg(long, default_value_t = 1000)]
    ttl_ms: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    if arguments.all {
        let server = postgres::Postgres::default().start()?;
        run_fenced_and_unfenced(&arguments, "PostgreSQL", Some(postgres::url(&server))).await?;
        drop(server);
        let server = mysql::Mysqld::mariadb().start()?;
        run_fenced_and_unfenced(&arguments, "MariaDB", Some(mysql::url(&server))).await?;
        drop(server);
    }
    let title = if arguments.data.is_some() { "the database" } else { "SQLite" };
    run_fenced_and_unfenced(&arguments, title, arguments.data.clone()).await
}

/// Runs once with fencing and once without.
async fn run_fenced_and_unfenced(
    arguments: &Arguments,
    title: &str,
    data: Option<String>,
) -> Result<(), BoxError> {
    let Arguments { store, data: _, all: _, workers, seconds, late, ttl_ms, seed } = arguments;
    let folder = tempfile::tempdir()?;
    let sqlite_url = |name: &str| format!("sqlite:{}", folder.path().join(name).display());
    let data = data.unwrap_or_else(|| sqlite_url("money.db"));
    let default_store = if data.starts_with("sqlite:") { sqlite_url("locks.db") } else { data.clone() };
    let mut bank = Bank {
        store: store.clone().unwrap_or(default_store),
        data,
        fenced: true,
        workers: *workers,
        ttl: Duration::from_millis(*ttl_ms),
        duration: Duration::from_secs(*seconds),
        late: *late,
        seed: *seed,
    };
    println!("{title}");
    for fenced in [true, false] {
        bank.fenced = fenced;
        let outcome = bank::open(&bank).await?;
        println!("  {outcome}");
        outcome.verify()?;
    }
    Ok(())
}
