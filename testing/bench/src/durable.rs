//! Starts servers that flush to disk as their vendors' defaults do, unlike some servers of the tests.

use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::etcd::Etcd;
use leasehold_harness::servers::mysql::Mysqld;
use leasehold_harness::servers::postgres::{self, Postgres};
use leasehold_harness::servers::zookeeper::ZooKeeper;

/// Enough for the pools of all contending processes.
const CONNECTIONS: &str = "max_connections = 200";
/// `TMPFS_MAGIC` and `RAMFS_MAGIC` in statfs(2).
const IN_MEMORY: [i128; 2] = [0x0102_1994, 0x8584_58f6];

/// Fails if the temporary directory, where servers keep their data, is in memory.
pub(crate) fn require_disk() -> Result<(), BoxError> {
    let folder = std::env::temp_dir();
    if IN_MEMORY.contains(&i128::from(rustix::fs::statfs(&folder)?.f_type)) {
        return Err(format!("{} is in memory; set TMPDIR to a directory on a disk", folder.display()).into());
    }
    Ok(())
}

pub(crate) fn postgres() -> Result<Server, BoxError> {
    postgres_with(&[CONNECTIONS])
}

pub(crate) fn default_postgres() -> Result<Server, BoxError> {
    postgres_with(&["max_connections = 100"])
}

/// Starts a server that logs each login, and commits nothing by itself.
pub(crate) fn counted_postgres() -> Result<Server, BoxError> {
    postgres_with(&[CONNECTIONS, "log_connections = on", "autovacuum = off"])
}

pub(crate) fn postgres_with(lines: &[&str]) -> Result<Server, BoxError> {
    require_disk()?;
    Ok(lines.iter().copied().fold(Postgres::default(), Postgres::line).start()?)
}

/// Adds 2 ms to each flush of PostgreSQL's log, also for open sessions. Commits that arrive meanwhile share the flush.
pub(crate) fn slow_down_flushes(server: &Server) -> Result<(), BoxError> {
    postgres::query(server, "ALTER SYSTEM SET commit_delay = 2000")?;
    postgres::query(server, "ALTER SYSTEM SET commit_siblings = 0")?;
    postgres::query(server, "SELECT pg_reload_conf()")?;
    Ok(())
}

pub(crate) fn mariadb() -> Result<Server, BoxError> {
    require_disk()?;
    // These restore the defaults that the tests lower.
    let defaults =
        ["innodb-log-file-size = 96M", "innodb-log-buffer-size = 16M", "innodb-use-native-aio = ON"];
    Ok(defaults.into_iter().fold(Mysqld::mariadb().line(CONNECTIONS), Mysqld::line).start()?)
}

pub(crate) fn mysql() -> Result<Server, BoxError> {
    require_disk()?;
    // These restore the defaults that the tests lower.
    let defaults = ["innodb-log-buffer-size = 64M", "innodb-use-native-aio = ON", "innodb-doublewrite = ON"];
    Ok(defaults.into_iter().fold(Mysqld::mysql().line(CONNECTIONS), Mysqld::line).start()?)
}

pub(crate) fn etcd() -> Result<Server, BoxError> {
    require_disk()?;
    Ok(Etcd::default().without_login().start()?)
}

pub(crate) fn zookeeper() -> Result<Server, BoxError> {
    require_disk()?;
    // The tests have a shorter tick, a smaller heap and no optimizing compiler.
    let server = ZooKeeper::default().without_login().for_many_hosts().line("tickTime=2000");
    Ok(server.java_option("-Xmx1000m").java_option("-XX:TieredStopAtLevel=4").start()?)
}
