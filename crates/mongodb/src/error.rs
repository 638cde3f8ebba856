//! Classifies the driver's errors.

use leasehold_adapter::Failure;
use leasehold_core::{Code, StoreErrorKind};
use mongodb::error::{Error, ErrorKind, WriteFailure};

const UNAUTHORIZED: i32 = 13;
const DUPLICATE_KEY: i32 = 11000;
/// `OutOfDiskSpace`, and Atlas's error for an exceeded quota.
const FULL: [i32; 2] = [14031, 8000];

fn code_and_message(error: &Error) -> Option<(i32, &str)> {
    match &*error.kind {
        ErrorKind::Command(error) => Some((error.code, &error.message)),
        ErrorKind::Write(WriteFailure::WriteError(error)) => Some((error.code, &error.message)),
        _ => None,
    }
}

pub(crate) fn is_duplicate(error: &Error) -> bool {
    code_and_message(error).is_some_and(|(code, _)| code == DUPLICATE_KEY)
}

pub(crate) fn classify(error: &Error, database: &str) -> Failure {
    // Some messages quote the whole command, or describe every server.
    let short = |text: &str| {
        text.split(" to execute command").next().unwrap_or_default().chars().take(400).collect::<String>()
    };
    let unavailable = |message: String| {
        Failure::new(StoreErrorKind::Unavailable, message)
            .help("check that the servers are up and have a primary: rs.status()")
    };
    match (&*error.kind, code_and_message(error)) {
        (_, Some((code, message))) if FULL.contains(&code) && message.contains("space") => {
            Failure::new(StoreErrorKind::Full, short(message)).help("free space on the server, or run: leasehold prune").unknown()
        }
        (_, Some((code, message))) if code == UNAUTHORIZED || message.contains("not allowed to do action") => {
            Failure::new(StoreErrorKind::Denied, short(message)).code(Code::RIGHTS).help(format!(
                r#"log in as a user with this role: db.grantRolesToUser("USER", [{{role: "readWrite", db: "{database}"}}])"#
            ))
        }
        (ErrorKind::Authentication { .. }, _) if !is_interrupted(error) => {
            Failure::new(StoreErrorKind::Denied, "the server has refused the login").help(
                "check the user and password; if the user is not defined in the URL's database, add authSource=admin",
            )
        }
        (ErrorKind::InvalidTlsConfig { message, .. } | ErrorKind::InvalidArgument { message, .. }, _) => {
            Failure::new(StoreErrorKind::Denied, short(message)).code(Code::URL).help("correct the URL's options")
        }
        (ErrorKind::IncompatibleServer { message, .. }, _) => {
            Failure::new(StoreErrorKind::Protocol, short(message)).help("use MongoDB 4.4 or later")
        }
        (ErrorKind::ServerSelection { message, .. }, _) if message.contains("invalid peer certificate") => {
            Failure::new(StoreErrorKind::Denied, format!("the server's certificate is not trusted: {}", short(&reasons(message))))
                .help("name its CA with tlsCAFile=PATH, and use a host name that the certificate has")
        }
        (ErrorKind::ServerSelection { message, .. }, _) => {
            unavailable(format!("no primary is reachable: {}", short(&reasons(message)))).help(
                "check the servers, replicaSet= and tls=; a replica set must be reachable under the names in rs.conf()",
            )
        }
        (ErrorKind::DnsResolve { message, .. }, _) => unavailable(short(message)).help("check the host name in the URL"),
        (_, Some((_, message))) => unavailable(short(message)).unknown(),
        (other, None) => unavailable(short(&other.to_string())).unknown(),
    }
}

/// Returns whether a login has failed for another reason than its credentials, such as a lost connection or a shutdown.
fn is_interrupted(error: &Error) -> bool {
    let text = format!("{} {:?}", error.kind, std::error::Error::source(error)).to_lowercase();
    ["i/o error", "io(", "shutdown", "interrupted"].iter().any(|word| text.contains(word))
}

/// Extracts each server's error from the driver's description of the topology.
fn reasons(message: &str) -> String {
    let errors = message.split("Error: Kind: ").skip(1).filter_map(|rest| rest.split(", labels:").next());
    let mut errors: Vec<_> = errors.collect();
    errors.dedup();
    if errors.is_empty() {
        "no server has reported itself as the primary".to_owned()
    } else {
        errors.join("; ")
    }
}
