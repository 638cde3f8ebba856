//! Classifies PostgreSQL errors and adds help text.

use std::error::Error as StdError;
use std::io;

use leasehold_core::StoreErrorKind;
use leasehold_sql::{Fail, What};
use tokio_postgres::Error;

/// The classification of a SQLSTATE or a SQLSTATE prefix.
struct Said {
    state: &'static str,
    kind: StoreErrorKind,
    what: What,
    help: &'static str,
}

const LOGIN: &str =
    "check user and password: postgres://user@host/database?password_file=/path; and pg_hba.conf";

/// PgBouncer reports nearly everything as a protocol violation (08P01). These messages mean a wrong configuration.
const POOLER_REFUSALS: &[&str] = &[
    "authentication failed",
    "no such user",
    "no such database",
    "login rejected",
    "not allowed",
    "SSL required",
    "unsupported startup parameter",
];

const SAID: &[Said] = &[
    Said { state: "40", kind: StoreErrorKind::Unavailable, what: What::Again, help: "try again" },
    Said {
        state: "55P03",
        kind: StoreErrorKind::Unavailable,
        what: What::Again,
        help: "an open transaction has locked Leasehold's rows: check pg_stat_activity",
    },
    Said {
        state: "42P01",
        kind: StoreErrorKind::Protocol,
        what: What::Missing,
        help: "`leasehold init --print schema.sql` prints the SQL that creates the tables",
    },
    Said {
        state: "22001",
        kind: StoreErrorKind::Protocol,
        what: What::Final,
        help: "use a shorter name, or widen the column in ShedLock's table",
    },
    Said {
        state: "3F000",
        kind: StoreErrorKind::Protocol,
        what: What::Final,
        help: "create the schema, or choose another with schema= in the URL",
    },
    Said {
        state: "3D000",
        kind: StoreErrorKind::Protocol,
        what: What::Final,
        help: "create the database, or choose another in the URL",
    },
    Said {
        state: "42501",
        kind: StoreErrorKind::Denied,
        what: What::Final,
        help: "`leasehold init --print grants.sql` prints the required permissions",
    },
    Said { state: "28", kind: StoreErrorKind::Denied, what: What::Final, help: LOGIN },
    Said {
        state: "25006",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        help: "put the primary in the URL, or list all servers: postgres://user@db1,db2/database",
    },
    Said {
        state: "53300",
        kind: StoreErrorKind::Unavailable,
        what: What::Final,
        help: "the server is out of connections: use a pooler, or raise max_connections",
    },
    Said {
        state: "53",
        kind: StoreErrorKind::Full,
        what: What::Final,
        help: "free disk space or memory on the server; until then, leases expire at their TTL",
    },
    Said {
        state: "57",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        help: "retry once the server has restarted",
    },
    Said {
        state: "25P03",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        help: "this client stalled for over a second in a transaction: check the load on this machine",
    },
    Said {
        state: "08",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        help: "check the server, and the network to it",
    },
];

/// Classifies a driver error.
pub(crate) fn failed(error: &Error, place: &str) -> Fail {
    if let Some(said) = error.as_db_error() {
        return refused(said.code().code(), said.message());
    }
    let mut deepest: &dyn StdError = error;
    while let Some(next) = deepest.source() {
        deepest = next;
    }
    let why = deepest;
    if let Some(help) = misconfiguration(error) {
        return Fail::new(StoreErrorKind::Denied, format!("{place}: {why}")).help(help);
    }
    Fail::away(format!("{place}: {why}"))
        .help("check host and port in the URL, the server, and the network to it")
}

/// Returns help text if the driver aborted a login for a reason that no retry can fix.
fn misconfiguration(error: &Error) -> Option<&'static str> {
    // The driver exposes an error's kind only as its text.
    match error.to_string().as_str() {
        "invalid configuration" | "authentication error" => Some(LOGIN),
        "error performing TLS handshake" => {
            // rustls reports its verdicts as invalid data. Any other I/O error is a broken connection.
            let io = error.source().and_then(|source| source.downcast_ref::<io::Error>());
            let rejected = io.is_none_or(|io| io.kind() == io::ErrorKind::InvalidData);
            rejected.then_some("check sslmode= and sslrootcert= in the URL, and the server's certificate")
        }
        _ => None,
    }
}

/// Classifies an error that the server sent.
pub(crate) fn refused(state: &str, message: &str) -> Fail {
    if state == "08P01" && POOLER_REFUSALS.iter().any(|refusal| message.contains(refusal)) {
        return Fail::new(StoreErrorKind::Denied, message).help(
            "check user, password, database and sslmode= in the URL against the pooler's configuration",
        );
    }
    let said = SAID.iter().find(|said| state.starts_with(said.state));
    let Some(Said { state: _, kind, what, help }) = said else {
        return Fail::new(StoreErrorKind::Unexpected, format!("{message} (SQLSTATE {state})"));
    };
    Fail::new(*kind, message).to_do(*what).help(*help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_in_the_way_and_who_is_gone_are_told_apart() {
        for (state, what) in [
            ("40P01", What::Again),
            ("40001", What::Again),
            ("42P01", What::Missing),
            ("57P01", What::Away),
            ("25P03", What::Away),
            ("28P01", What::Final),
            ("XX000", What::Final),
        ] {
            assert_eq!(refused(state, "no").what(), what, "{state}");
        }
    }

    #[test]
    fn a_full_pooler_is_an_outage_and_its_refusal_of_a_login_is_not() {
        assert_eq!(refused("08P01", "no more connections allowed (max_client_conn)").what(), What::Away);
        assert_eq!(refused("08P01", "SASL authentication failed").what(), What::Final);
    }
}
