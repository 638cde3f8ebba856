//! Runs the bank workload with and without fencing, and checks the total balance.

use std::time::Duration;

use clap::Args;
use leasehold_harness::Trouble;
use leasehold_harness::servers::{mysql, postgres};
use leasehold_harness::workloads::bank::{self, Bank};

/// Tellers transfer money under one lock and are frozen past their lease's expiry. With fencing the total is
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
    /// The number of tellers.
    #[arg(long, default_value_t = 16)]
    tellers: u32,
    /// The minimum duration of each run, fenced and unfenced.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// The number of stale tellers required before a run ends.
    #[arg(long, default_value_t = 5)]
    late: usize,
    /// The ttl, in milliseconds.
    #[arg(long, default_value_t = 1000)]
    ttl_ms: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), Trouble> {
    if arguments.all {
        let server = postgres::Postgres::default().start()?;
        both(&arguments, "PostgreSQL", Some(postgres::url(&server))).await?;
        drop(server);
        let server = mysql::Mysqld::mariadb().start()?;
        both(&arguments, "MariaDB", Some(mysql::url(&server))).await?;
        drop(server);
    }
    let title = if arguments.data.is_some() { "the database" } else { "SQLite" };
    both(&arguments, title, arguments.data.clone()).await
}

/// Runs once with fencing and once without.
async fn both(arguments: &Arguments, title: &str, data: Option<String>) -> Result<(), Trouble> {
    let Arguments { store, data: _, all: _, tellers, seconds, late, ttl_ms, seed } = arguments;
    let folder = tempfile::tempdir()?;
    let own = |name: &str| format!("sqlite:{}", folder.path().join(name).display());
    let data = data.unwrap_or_else(|| own("money.db"));
    let beside = if data.starts_with("sqlite:") { own("locks.db") } else { data.clone() };
    let mut bank = Bank {
        store: store.clone().unwrap_or(beside),
        data,
        fenced: true,
        tellers: *tellers,
        ttl: Duration::from_millis(*ttl_ms),
        lasting: Duration::from_secs(*seconds),
        late: *late,
        seed: *seed,
    };
    println!("{title}");
    for fenced in [true, false] {
        bank.fenced = fenced;
        let day = bank::open(&bank).await?;
        println!("  {day}");
        day.judge()?;
    }
    Ok(())
}
