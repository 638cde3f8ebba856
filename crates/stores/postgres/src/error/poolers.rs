//! The errors of poolers and proxies, which use one SQLSTATE for nearly everything and differ only in their text.
//!
//! A text that is not listed here is retried, but never counts as an outage. So list an outage only if a wrong password,
//! user or database cannot cause it.

use leasehold_core::StoreErrorKind;
use leasehold_sql::Failure;

/// PgBouncer sends a protocol violation. Pgpool-II, Supavisor and Neon's proxy send an internal error.
pub(super) const STATES: [&str; 2] = ["08P01", "XX000"];

/// Parts of the messages for a wrong configuration, in lower case.
const REFUSALS: &[&str] = &[
    // PgBouncer, and the wrong passwords of the others.
    "password authentication failed",
    "sasl authentication failed",
    "scram authentication failed",
    "md5 authentication failed",
    "clear text authentication failed",
    "client authentication failed",
    "certificate authentication failed",
    "ldap authentication failed",
    "pam authentication failed",
    "no such user",
    "no such database",
    "login rejected",
    "not allowed",
    "ssl required",
    "unsupported startup parameter",
    // Pgpool-II, for a user that is not in its password file.
    "failed to authenticate with backend using",
    // Supavisor.
    "tenant or user not found",
    "(enotfound)",
    "(enoidentifier)",
    "(eaddrnotallowed)",
    "(esslrequired)",
    "address not in tenant allow_list",
];

/// Parts of the messages of a pooler that has no connection to spare.
const FULL: &[&str] = &[
    // PgBouncer.
    "no more connections allowed",
    "client connections exceeded",
    // Supavisor.
    "(emaxconn",
    "max client",
];

/// Parts of the messages of a pooler whose server is down or busy.
const OUTAGES: &[&str] = &[
    // PgBouncer. Newer versions add the cause to "server login has been failing", which may be a wrong database.
    "server login has been failing, try again later",
    "cached error: connect failed",
    "cached error: connect timeout",
    "cached error: server dns lookup failed",
    "cached error: the database system is",
    "cannot connect to server",
    "server conn crashed",
    "server connection closed",
    "shutting down",
    "query_wait_timeout",
    "query_timeout",
    "query timeout",
    "client_login_timeout",
    "client_idle_timeout",
    "suspend_timeout",
    "transaction timeout",
    "database removed",
    "database configuration changed",
    "connect string changed",
    "admin forced disconnect",
    // Pgpool-II.
    "failed to create a backend",
    "all backend nodes are down",
    "pgpool is not accepting any new connections",
    "unable to connect to backend",
    "unable to read data from db node",
    "unable to write data to backend",
    "unable to flush data to backend",
    // Supavisor.
    "(edbhandlerexited)",
    "dbhandler exited",
    "(echeckouttimeout)",
    "unable to check out",
    // Neon.
    "couldn't connect to compute node",
    "too many database connection attempts",
];

/// Classifies an error with one of the [`STATES`]. Returns `None` if its text is not known.
pub(super) fn classify(message: &str) -> Option<Failure> {
    let text = message.to_lowercase();
    let is_among = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    if text.contains("statement pooling") {
        let help = "renewals need transactions: set pool_mode = transaction for this user or database";
        return Some(Failure::new(StoreErrorKind::Denied, message).help(help));
    }
    // Pgpool-II says no more than this for a wrong password.
    let is_wrong_password = text == "authentication failed";
    // PgBouncer passes on its server's text, but not its SQLSTATE.
    let is_missing = is_among(&["database \"", "role \""]) && text.contains("\" does not exist");
    if is_wrong_password || is_missing || is_among(REFUSALS) {
        let help =
            "check user, password, database and sslmode= in the URL against the pooler's configuration";
        return Some(Failure::new(StoreErrorKind::Denied, message).help(help));
    }
    if is_among(FULL) {
        return Some(
            Failure::disconnected(message).help("raise the pooler's limit on clients").server_full(),
        );
    }
    if is_among(OUTAGES) {
        return Some(
            Failure::disconnected(message).help("check the server behind the pooler, and the pooler's log"),
        );
    }
    None
}

#[cfg(test)]
mod tests {
    use leasehold_core::{Code, Op};

    use super::*;

    fn code(message: &str) -> Option<Code> {
        classify(message).map(|failure| failure.into_error(Op::Claim, None, "db").code())
    }

    #[test]
    fn only_a_known_outage_counts_as_one() {
        for outage in [
            "no more connections allowed (max_client_conn)",
            "server login has been failing, cached error: connect failed (server_login_retry)",
            "failed to create a backend 0 connection",
            "(EDBHANDLEREXITED) DbHandler exited",
            "Couldn't connect to compute node",
        ] {
            assert_eq!(code(outage), Some(Code::UNREACHABLE), "{outage}");
        }
        for refusal in [
            "SASL authentication failed",
            "authentication failed",
            "server login has been failing, cached error: password authentication failed for user \"locks\"",
            "server login has been failing, cached error: database \"x\" does not exist (server_login_retry)",
            "Tenant or user not found",
        ] {
            assert_eq!(code(refusal), Some(Code::DENIED), "{refusal}");
        }
        // Pgpool-II says this for a wrong password, and also while its server is starting.
        assert_eq!(code("backend authentication failed"), None);
    }
}
