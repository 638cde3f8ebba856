//! The fault catalog for SQL servers.

use std::time::Duration;

use super::{Fault, Injection, SqlFault, failover_fault, fault};
use crate::servers::database::Database;

/// A longer TTL, since commits wait for the disk and new connections for a process.
const LEASE: Duration = Duration::from_secs(2);

const fn on(
    database: Database,
    name: &'static str,
    about: &'static str,
    duration: (u64, u64),
    failure: SqlFault,
) -> Fault {
    Fault { ttl: LEASE, ..fault(name, about, duration, Injection::Database(database, failure)) }
}

const fn postgres(name: &'static str, about: &'static str, duration: (u64, u64), failure: SqlFault) -> Fault {
    on(Database::Postgres, name, about, duration, failure)
}

/// Faults of PostgreSQL, its pooler and the connections to it.
pub const POSTGRES: &[Fault] = &[
    postgres("postgres_sessions_killed", "pg_terminate_backend of all sessions", (0, 0), SqlFault::Ended),
    postgres("postgres_restarted", "A fast shutdown, and started again", (0, 100), SqlFault::Restarted),
    postgres("postgres_stopped", "SIGSTOP of all its processes for three ttl", (300, 300), SqlFault::Stopped),
    postgres(
        "postgres_killed",
        "SIGKILL of all its processes, and started again",
        (0, 100),
        SqlFault::Killed,
    ),
    postgres(
        "postgres_replies_dropped",
        "Replies of some clients are lost, with their connection, including replies to commits",
        (30, 150),
        SqlFault::DropReplies,
    ),
    postgres(
        "postgres_frozen",
        "The connections of some clients stall, also within transactions, then deliver everything",
        (110, 250),
        SqlFault::Freeze,
    ),
    postgres("postgres_pooler", "The PgBouncer that all clients use restarts", (0, 50), SqlFault::Pooler),
    postgres("postgres_clock_back", "The server's clock steps an hour back", (0, 0), SqlFault::StepBack),
    Fault {
        exclusion: false,
        ..postgres(
            "postgres_clock_forward",
            "The server's clock steps a minute forward",
            (0, 0),
            SqlFault::StepForward,
        )
    },
    Fault {
        ttl: LEASE,
        ..failover_fault(
            "postgres_failover",
            "The server dies, and a standby that lacks the last writes takes over",
            (10, 60),
            Injection::Database(Database::Postgres, SqlFault::Failover),
        )
    },
];

/// The faults that MariaDB and MySQL share, named `PREFIX_FAULT`.
macro_rules! mysqld_faults {
    ($prefix:literal, $database:expr) => {
        &[
            on(
                $database,
                concat!($prefix, "_sessions_killed"),
                "KILL of all connections",
                (0, 0),
                SqlFault::Ended,
            ),
            on(
                $database,
                concat!($prefix, "_idle_timeout"),
                "wait_timeout = 2: connections that are idle for that long are closed",
                (100, 100),
                SqlFault::IdleTimeout,
            ),
            on(
                $database,
                concat!($prefix, "_restarted"),
                "An orderly shutdown, then a restart",
                (0, 100),
                SqlFault::Restarted,
            ),
            on(
                $database,
                concat!($prefix, "_stopped"),
                "SIGSTOP for three ttl",
                (300, 300),
                SqlFault::Stopped,
            ),
            on($database, concat!($prefix, "_killed"), "SIGKILL, then a restart", (0, 100), SqlFault::Killed),
            on(
                $database,
                concat!($prefix, "_replies_dropped"),
                "Some clients lose replies, including those to commits, and their connection",
                (30, 150),
                SqlFault::DropReplies,
            ),
            on(
                $database,
                concat!($prefix, "_frozen"),
                "The connections of some clients stall, also within transactions, then deliver everything",
                (110, 250),
                SqlFault::Freeze,
            ),
            on(
                $database,
                concat!($prefix, "_clock_back"),
                "The server's clock steps an hour back",
                (0, 0),
                SqlFault::StepBack,
            ),
            Fault {
                exclusion: false,
                ..on(
                    $database,
                    concat!($prefix, "_clock_forward"),
                    "The server's clock steps a minute forward",
                    (0, 0),
                    SqlFault::StepForward,
                )
            },
            Fault {
                exclusion: false,
                ..on(
                    $database,
                    concat!($prefix, "_failover"),
                    "The server dies, and a replica that lacks the last writes takes over",
                    (10, 60),
                    SqlFault::Failover,
                )
            },
        ]
    };
}

/// Faults of a MariaDB server and of the connections to it.
pub const MARIADB: &[Fault] = mysqld_faults!("mariadb", Database::MariaDb);
/// The same faults on MySQL.
pub const MYSQL: &[Fault] = mysqld_faults!("mysql", Database::MySql);
