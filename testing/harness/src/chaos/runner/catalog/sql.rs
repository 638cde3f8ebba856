//! The fault catalog for SQL servers.

use std::time::Duration;

use super::{Blow, Fault, Plight, catalog, loses};
use crate::servers::database::Database;

/// A longer TTL, since commits wait for the disk and new connections for a process.
const LEASE: Duration = Duration::from_secs(2);

const fn on(
    database: Database,
    name: &'static str,
    about: &'static str,
    lasting: (u64, u64),
    plight: Plight,
) -> Fault {
    Fault { ttl: LEASE, ..fault(name, about, lasting, Blow::Database(database, plight)) }
}

const fn postgres(name: &'static str, about: &'static str, lasting: (u64, u64), plight: Plight) -> Fault {
    on(Database::Postgres, name, about, lasting, plight)
}

/// Faults of PostgreSQL, its pooler and the connections to it.
pub const POSTGRES: &[Fault] = &[
    postgres("postgres_ended", "pg_terminate_backend of all sessions", (0, 0), Plight::Ended),
    postgres("postgres_restarted", "A fast shutdown, and started again", (0, 100), Plight::Restarted),
    postgres("postgres_stopped", "SIGSTOP of all its processes for three ttl", (300, 300), Plight::Stopped),
    postgres("postgres_killed", "SIGKILL of all its processes, and started again", (0, 100), Plight::Killed),
    postgres(
        "postgres_replies_eaten",
        "Replies of some clients are lost, with their connection, including replies to commits",
        (30, 150),
        Plight::EatReplies,
    ),
    postgres(
        "postgres_frozen",
        "The connections of some clients stall, also within transactions, then deliver everything",
        (110, 250),
        Plight::Freeze,
    ),
    postgres("postgres_pooler", "The PgBouncer that all clients use restarts", (0, 50), Plight::Pooler),
    postgres("postgres_clock_back", "The server's clock steps an hour back", (0, 0), Plight::StepBack),
    Fault {
        exclusion: false,
        ..postgres(
            "postgres_clock_forward",
            "The server's clock steps a minute forward",
            (0, 0),
            Plight::StepForward,
        )
    },
    Fault {
        ttl: LEASE,
        ..loses(
            "postgres_taken_over",
            "The server dies, and a standby that lacks the last writes takes over",
            (10, 60),
            Blow::Database(Database::Postgres, Plight::TakenOver),
        )
    },
];

/// The faults that MariaDB and MySQL share, named `PREFIX_FAULT`.
macro_rules! mysqld_faults {
    ($prefix:literal, $database:expr) => {
        &[
            on($database, concat!($prefix, "_ended"), "KILL of all connections", (0, 0), Plight::Ended),
            on(
                $database,
                concat!($prefix, "_hasty"),
                "wait_timeout = 2: connections that are idle for that long are closed",
                (100, 100),
                Plight::Hasty,
            ),
            on(
                $database,
                concat!($prefix, "_restarted"),
                "An orderly shutdown, then a restart",
                (0, 100),
                Plight::Restarted,
            ),
            on($database, concat!($prefix, "_stopped"), "SIGSTOP for three ttl", (300, 300), Plight::Stopped),
            on($database, concat!($prefix, "_killed"), "SIGKILL, then a restart", (0, 100), Plight::Killed),
            on(
                $database,
                concat!($prefix, "_replies_eaten"),
                "Some clients lose replies, including those to commits, and their connection",
                (30, 150),
                Plight::EatReplies,
            ),
            on(
                $database,
                concat!($prefix, "_frozen"),
                "The connections of some clients stall, also within transactions, then deliver everything",
                (110, 250),
                Plight::Freeze,
            ),
            on(
                $database,
                concat!($prefix, "_clock_back"),
                "The server's clock steps an hour back",
                (0, 0),
                Plight::StepBack,
            ),
            Fault {
                exclusion: false,
                ..on(
                    $database,
                    concat!($prefix, "_clock_forward"),
                    "The server's clock steps a minute forward",
                    (0, 0),
                    Plight::StepForward,
                )
            },
            Fault {
                exclusion: false,
                ..on(
                    $database,
                    concat!($prefix, "_taken_over"),
                    "The server dies, and a replica that lacks the last writes takes over",
                    (10, 60),
                    Plight::TakenOver,
                )
            },
        ]
    };
}

/// Faults of a MariaDB server and of the connections to it.
pub const MARIADB: &[Fault] = mysqld_faults!("mariadb", Database::MariaDb);
/// The same faults on MySQL.
pub const MYSQL: &[Fault] = mysqld_faults!("mysql", Database::MySql);
