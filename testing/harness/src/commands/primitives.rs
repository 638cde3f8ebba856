//! Runs random programs against every primitive on each store, and checks each history.

use clap::Args;
use leasehold_conformance::Check;
use leasehold_harness::linearizability::{
    NAMES, Site, cluster, etcd, etcd_with_faults, memory_with_faults, mysql, mysql_with_faults, postgres,
    postgres_with_faults, prove_from, quorum, quorum_with_faults, redis, redis_with_faults, sqlite,
    zookeeper, zookeeper_with_faults,
};
use leasehold_harness::servers::database::Database;

/// Random programs against every primitive; each history must be linearizable.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Histories on the in-memory store, with faults.
    #[arg(long, default_value_t = 10_000)]
    memory: u64,
    /// Histories on SQLite.
    #[arg(long, default_value_t = 100)]
    sqlite: u64,
    /// Histories on Redis, and as many again with faults.
    #[arg(long, default_value_t = 1000)]
    redis: u64,
    /// Histories on five-node Redlock, and as many again with faults.
    #[arg(long, default_value_t = 300)]
    quorum: u64,
    /// Histories on etcd, and as many again with faults.
    #[arg(long, default_value_t = 300)]
    etcd: u64,
    /// Histories on ZooKeeper, and as many again with faults.
    #[arg(long, default_value_t = 300)]
    zookeeper: u64,
    /// Histories on PostgreSQL, and as many again with faults.
    #[arg(long, default_value_t = 300)]
    postgres: u64,
    /// Histories on MariaDB, and as many again with faults.
    #[arg(long, default_value_t = 300)]
    mysql: u64,
    /// The seed of the first run; each run takes the next.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(crate) fn run(arguments: Arguments) -> Check {
    let Arguments {
        memory,
        sqlite: on_sqlite,
        redis: on_redis,
        quorum: on_quorum,
        etcd: on_etcd,
        zookeeper: on_zookeeper,
        postgres: on_postgres,
        mysql: on_mysql,
        seed,
    } = arguments;
    say(&memory_with_faults(), seed, memory, true)?;
    say(&sqlite(), seed, on_sqlite, false)?;
    if on_redis > 0 {
        say(&redis()?, seed, on_redis, false)?;
        say(&redis_with_faults()?, seed, on_redis, true)?;
        say(&cluster()?, seed, on_redis, false)?;
    }
    if on_quorum > 0 {
        say(&quorum()?, seed, on_quorum, false)?;
        say(&quorum_with_faults()?, seed, on_quorum, true)?;
    }
    if on_etcd > 0 {
        say(&etcd()?, seed, on_etcd, false)?;
        say(&etcd_with_faults()?, seed, on_etcd, true)?;
    }
    if on_zookeeper > 0 {
        say(&zookeeper()?, seed, on_zookeeper, false)?;
        say(&zookeeper_with_faults()?, seed, on_zookeeper, true)?;
    }
    if on_postgres > 0 {
        say(&postgres()?, seed, on_postgres, false)?;
        say(&postgres_with_faults()?, seed, on_postgres, true)?;
    }
    if on_mysql > 0 {
        say(&mysql(Database::MariaDb)?, seed, on_mysql, false)?;
        say(&mysql_with_faults(Database::MariaDb)?, seed, on_mysql, true)?;
    }
    Ok(())
}

fn say(site: &impl Site, seed: u64, histories: u64, faults: bool) -> Check {
    if histories == 0 {
        return Ok(());
    }
    let traffic = prove_from(site, seed, histories.div_ceil(NAMES as u64))?;
    println!("{}, from seed {seed}: {traffic}", site.name());
    traffic.judge(faults)
}
