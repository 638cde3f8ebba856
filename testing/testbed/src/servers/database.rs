//! A common interface to the SQL servers, for injecting faults and checking for leaks.

use std::io;
use std::net::SocketAddr;

use rustix::process::Signal;

use super::mysql::{self, Flavor, Mysqld};
use super::postgres::{self, LOGIN, Postgres};
use super::replica::{self, Replica};
use super::standby::Standby;
use super::{Server, StartError, clock};

/// The kind of SQL server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Database {
    /// A PostgreSQL.
    Postgres,
    /// A MariaDB.
    MariaDb,
    /// A MySQL.
    MySql,
}

/// A replica that can be promoted.
#[derive(Debug)]
pub enum Follower {
    /// A PostgreSQL standby.
    Postgres(Standby),
    /// A MariaDB or MySQL replica.
    Mysqld(Replica),
}

impl Database {
    /// A configuration line for tests with dozens of clients, whose pools together exceed the default limit.
    pub const MANY_CLIENTS: &str = "max_connections = 400";

    /// Starts a server with extra configuration lines `more` and optionally a [fake clock](clock::FakeClock).
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or does not start.
    pub fn start(self, more: &[&str], fake_clock: bool) -> Result<Server, StartError> {
        let clock = fake_clock.then(clock::library).transpose()?;
        match self {
            Self::Postgres => Postgres { clock, ..for_postgres(more) }.start(),
            Self::MariaDb => Mysqld { clock, ..for_mysqld(Flavor::MariaDb, more) }.start(),
            Self::MySql => Mysqld { clock, ..for_mysqld(Flavor::MySql, more) }.start(),
        }
    }

    /// Returns the configuration lines that a primary needs for [replicas](Self::start_replica).
    #[must_use]
    pub fn primary_config(self) -> &'static [&'static str] {
        match self {
            Self::Postgres => &[],
            Self::MariaDb => replica::source_lines(Flavor::MariaDb),
            Self::MySql => replica::source_lines(Flavor::MySql),
        }
    }

    /// Starts a replica of `primary`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start), or if the primary lacks its [configuration](Self::primary_config).
    pub fn start_replica(self, primary: &Server) -> Result<Follower, StartError> {
        // A standby's limit must not be below its primary's.
        let more = [Self::MANY_CLIENTS];
        Ok(match self {
            Self::Postgres => Follower::Postgres(Standby::start_with(for_postgres(&more), primary)?),
            Self::MariaDb | Self::MySql => {
                Follower::Mysqld(Replica::start(for_mysqld(Flavor::of(primary), &more), primary)?)
            }
        })
    }

    /// Returns the store URL for user `locks` and database `locks` at `address`.
    #[must_use]
    pub fn url(self, address: SocketAddr) -> String {
        let scheme = match self {
            Self::Postgres => "postgres",
            Self::MariaDb | Self::MySql => "mysql",
        };
        format!("{scheme}://{LOGIN}{address}/locks")
    }

    /// Terminates all sessions of the user `locks`.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn end_sessions(self, server: &Server) -> io::Result<()> {
        match self {
            Self::Postgres => postgres::terminate_backends(server).map(drop),
            Self::MariaDb | Self::MySql => mysql::kill_connections(server),
        }
    }

    /// Shuts the server down cleanly, without waiting for clients.
    ///
    /// # Errors
    ///
    /// Fails if it is not running or does not exit in time.
    pub fn shut_down(self, server: &mut Server) -> io::Result<()> {
        server.stop(match self {
            Self::Postgres => Signal::INT,
            Self::MariaDb | Self::MySql => Signal::TERM,
        })
    }

    /// Lists what leaked after all clients exited: claim rows, advisory locks and connections. With `pooled`,
    /// idle connections belong to the pooler and are ignored.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn leaked(self, server: &Server, pooled: bool) -> io::Result<Vec<String>> {
        let left = match self {
            Self::Postgres => {
                postgres::query(server, &POSTGRES_LEAKS.replace("{pooled}", &pooled.to_string()))
            }
            Self::MariaDb | Self::MySql => mysql::query(server, MYSQLD_LEAKS),
        };
        Ok(left?.lines().map(str::to_owned).collect())
    }
}

const POSTGRES_LEAKS: &str = "
    SELECT 'the claim at position ' || place || ' of ' || name FROM leasehold_claim
    UNION ALL SELECT 'an advisory lock' FROM pg_locks WHERE locktype = 'advisory'
    UNION ALL SELECT 'a connection, ' || state FROM pg_stat_activity
              WHERE usename = 'locks' AND (state <> 'idle' OR NOT {pooled})";

/// Named locks end with their connection, so they need no check of their own.
const MYSQLD_LEAKS: &str = "
    SELECT CONCAT('the claim at position ', place, ' of ', name) FROM leasehold_claim
    UNION ALL SELECT CONCAT('a connection, ', command) FROM information_schema.processlist WHERE user = 'locks'";

impl Follower {
    /// Stops replication, so that the replica falls behind.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn pause_replication(&self) -> io::Result<()> {
        match self {
            Self::Postgres(standby) => standby.pause_replication(),
            Self::Mysqld(replica) => replica.pause_replication(),
        }
    }

    /// Promotes the replica with the data it has and waits until it is writable. The old primary is not told.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond or is not promoted.
    pub fn promote(self) -> io::Result<Server> {
        match self {
            Self::Postgres(standby) => standby.promote().map(|()| standby.server),
            Self::Mysqld(replica) => replica.promote().map(|()| replica.server),
        }
    }
}

/// Tests kill processes, not machines, so the page cache keeps written data and syncing to a shared disk is
/// unnecessary.
const POSTGRES_LINES: [&str; 1] = ["fsync = off"];
const MYSQLD_LINES: [&str; 1] = ["innodb-flush-method = nosync"];

fn for_postgres(more: &[&str]) -> Postgres {
    let lines = POSTGRES_LINES.iter().chain(more);
    lines.fold(Postgres::default(), |postgres, line| postgres.line(*line))
}

fn for_mysqld(flavor: Flavor, more: &[&str]) -> Mysqld {
    let no_sync = match flavor {
        Flavor::MariaDb => "debug-no-sync = on",
        Flavor::MySql => "sync-binlog = 0",
    };
    let lines = MYSQLD_LINES.iter().chain(more);
    lines.fold(Mysqld::new(flavor).line(no_sync), |server, line| server.line(*line))
}

#[cfg(test)]
mod tests {
    use super::super::or_skip;
    use super::*;

    fn fails_over(database: Database) {
        let query = if database == Database::Postgres { postgres::query } else { mysql::query };
        let Some(mut primary) = or_skip(database.start(database.primary_config(), false)) else { return };
        query(&primary, "CREATE TABLE leasehold_claim (place int, name text)").unwrap();
        query(&primary, "INSERT INTO leasehold_claim VALUES (1, 'a')").unwrap();
        let follower = database.start_replica(&primary).unwrap();
        match &follower {
            Follower::Postgres(standby) => standby.wait_until_caught_up(&primary).unwrap(),
            Follower::Mysqld(replica) => replica.wait_until_caught_up(&primary).unwrap(),
        }
        follower.pause_replication().unwrap();
        query(&primary, "INSERT INTO leasehold_claim VALUES (2, 'a')").unwrap();
        database.end_sessions(&primary).unwrap();
        database.shut_down(&mut primary).unwrap();
        let promoted = follower.promote().unwrap();
        assert_eq!(database.leaked(&promoted, false).unwrap(), ["the claim at position 1 of a"]);
    }

    #[test]
    fn postgres_fails_over() {
        fails_over(Database::Postgres);
    }

    #[test]
    fn mariadb_fails_over() {
        fails_over(Database::MariaDb);
    }

    #[test]
    fn mysql_fails_over() {
        fails_over(Database::MySql);
    }
}
