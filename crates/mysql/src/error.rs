//! Classifies MySQL and MariaDB errors and adds help text.

use std::io;

use leasehold_core::StoreErrorKind;
use leasehold_sql::{Fail, What};
use sqlx::Error;
use sqlx::mysql::MySqlDatabaseError;

/// `ER_QUERY_INTERRUPTED`: the statement was killed, for example by a wake-up.
pub(crate) const INTERRUPTED: u16 = 1317;

const READ_ONLY: &str = "this server is read-only: put the primary in the URL, or list several servers: \
                         mysql://host1,host2/database";
const RIGHTS: &str = "`leasehold init --print grants.sql` prints the required permissions";

/// Returns the server's error number, if it sent one.
pub(crate) fn number(error: &Error) -> Option<u16> {
    let Error::Database(said) = error else { return None };
    said.try_downcast_ref::<MySqlDatabaseError>().map(MySqlDatabaseError::number)
}

/// Classifies an error from connecting or from running a batch.
pub(crate) fn fail(error: Error) -> Fail {
    let fail = match &error {
        Error::Database(said) => refused(number(&error).unwrap_or(0), said.message()),
        // A failed certificate verification is reported as invalid data.
        Error::Io(said) if said.kind() == io::ErrorKind::InvalidData => untrusted(&error),
        Error::Io(_) => Fail::away(format!("the connection failed: {}", innermost(&error)))
            .help("check host and port, and that the server is up"),
        Error::Tls(_) => untrusted(&error),
        Error::Configuration(said) if said.to_string().contains("RSA") => Fail::new(
            StoreErrorKind::Denied,
            "the user's authentication plugin needs TLS to send the password",
        )
        .help("write ssl-mode=required in the URL; the server must have a certificate"),
        Error::Configuration(_) => Fail::new(StoreErrorKind::Denied, innermost(&error)).help("check the URL"),
        Error::Protocol(said) if said.contains("plugin") || said.contains("authentication") => {
            Fail::new(StoreErrorKind::Denied, format!("cannot log in: {said}"))
                .help("give the user a password with caching_sha2_password or mysql_native_password")
        }
        // After any other driver error the protocol state is unknown, so discard the connection.
        _ => Fail::away(innermost(&error)),
    };
    fail.because(error)
}

fn refused(number: u16, said: &str) -> Fail {
    let told = |kind, what, help: &str| {
        Fail::new(kind, format!("the server refused: {said} (error {number})")).to_do(what).help(help)
    };
    use StoreErrorKind::{Denied, Full, Protocol, Unavailable, Unexpected};
    match number {
        // Lock wait timeout, deadlock or duplicate key. Closing the connection rolls back the transaction.
        1205 | 1213 | 1062 => {
            told(Unavailable, What::Again, "the request conflicted with another transaction: try again")
        }
        // The server had already closed the idle connection, so none of this batch ran.
        4031 => told(Unavailable, What::Again, "raise wait_timeout of the server"),
        // The server is shutting down or cut off from its cluster, or an administrator killed the session.
        1047 | 1053 | 1927 | 3169 => told(Unavailable, What::Away, "check the server's log"),
        1040 | 1203 | 1226 => {
            told(Unavailable, What::Final, "raise max_connections of the server, or of the user")
        }
        1290 | 1792 | 1836 => told(Unavailable, What::Away, READ_ONLY),
        1146 => told(Protocol, What::Missing, "run `leasehold init` to create the tables"),
        3159 => told(Denied, What::Final, "leave ssl-mode=disabled out of the URL"),
        1406 => told(Protocol, What::Final, "use a shorter name, or widen the column in ShedLock's table"),
        1049 => told(Denied, What::Final, "create the database, or choose another in the URL"),
        1045 | 1698 => told(
            Denied,
            What::Final,
            "check user and password: mysql://user@host/database?password_file=/path",
        ),
        // The host is not allowed or blocked, the user's plugin is missing, the password has expired, the account is locked.
        1129 | 1130 | 1251 | 1524 | 1820 | 1862 | 3118 | 3955 | 4151 => {
            told(Denied, What::Final, "ask an administrator of the server to check this user's account")
        }
        1044 | 1142 | 1143 | 1227 | 1370 => told(Denied, What::Final, RIGHTS),
        1153 => told(Protocol, What::Final, "raise max_allowed_packet of the server"),
        1114 | 1021 | 3 | 28 => told(Full, What::Final, "free disk space on the server"),
        1665 => told(Protocol, What::Final, "set binlog_format of the server to ROW or MIXED"),
        // The statement was killed or hit the server's time limit.
        INTERRUPTED | 1969 | 3024 => told(
            Unavailable,
            What::Again,
            "the statement was interrupted: check max_statement_time and max_execution_time",
        ),
        _ => told(Unexpected, What::Final, "look up the error number in the server's manual"),
    }
}

fn untrusted(error: &Error) -> Fail {
    Fail::new(StoreErrorKind::Denied, format!("TLS failed: {}", innermost(error)))
        .help("check ssl-mode= and ca= in the URL, and the server's certificate")
}

fn innermost(error: &Error) -> String {
    let mut last: &dyn std::error::Error = error;
    while let Some(next) = last.source() {
        last = next;
    }
    last.to_string()
}
