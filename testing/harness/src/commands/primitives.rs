//! Runs random programs against every primitive on each store, and checks each history.

use clap::Args;
use leasehold_conformance::Check;
use leasehold_harness::linearizability::{
    Backend, NAMES, check_seeds, cluster, etcd, etcd_with_faults, memory_with_faults, mysql,
    mysql_with_faults, postgres, postgres_with_faults, quorum, quorum_with_faults, redis, redis_with_faults,
    sqlite, zookeeper, zookeeper_with_faults,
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
    check_and_report(&memory_with_faults(), seed, memory, true)?;
    check_and_report(&sqlite(), seed, on_sqlite, false)?;
    if on_redis > 0 {
        check_and_report(&redis()?, seed, on_redis, false)?;
        check_and_report(&redis_with_faults()?, seed, on_redis, true)?;
        check_and_report(&cluster()?, seed, on_redis, false)?;
    }
    if on_quorum > 0 {
        check_and_report(&quorum()?, seed, on_quorum, false)?;
        check_and_report(&quorum_with_faults()?, seed, on_quorum, true)?;
    }
    if on_etcd > 0 {
        check_and_report(&etcd()?, seed, on_etcd, false)?;
        check_and_report(&etcd_with_faults()?, seed, on_etcd, true)?;
    }
    if on_zookeeper > 0 {
        check_and_report(&zookeeper()?, seed, on_zookeeper, false)?;
        check_and_report(&zookeeper_with_faults()?, seed, on_zookeeper, true)?;
    }
    if on_postgres > 0 {
        check_and_report(&postgres()?, seed, on_postgres, false)?;
        check_and_report(&postgres_with_faults()?, seed, on_postgres, true)?;
    }
    if on_mysql > 0 {
        check_and_report(&mysql(Database::MariaDb)?, seed, on_mysql, false)?;
        check_and_report(&mysql_with_faults(Database::MariaDb)?, seed, on_mysql, true)?;
    }
    Ok(())
}

fn check_and_report(backend: &impl Backend, seed: u64, histories: u64, faults: bool) -> Check {
    if histories == 0 {
        return Ok(());
    }
    let coverage = check_seeds(backend, seed, histories.div_ceil(NAMES as u64))?;
    println!("{}, from seed {seed}: {coverage}", backend.name());
    coverage.verify(faults)
}
