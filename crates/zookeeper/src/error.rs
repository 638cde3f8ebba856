//! The crate's internal error type, and the classification of ZooKeeper errors.

mod request;

use leasehold_core::StoreErrorKind;
use leasehold_core::store_support::define_failure;
pub(crate) use request::Error;

define_failure! {
    /// A store error without the operation, lock name and store label, which the caller adds.
    pub(crate) struct Failure {}
}

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

const UNREACHABLE_HELP: &str = "check hosts and ports, and that a majority of servers are up and connected";

impl Failure {
    /// Creates the error for a node with unexpected contents.
    pub(crate) fn malformed(detail: &str) -> Self {
        Self::new(StoreErrorKind::Protocol, format!("unexpected data in ZooKeeper: {detail}"))
            .help("check whether another program or a newer Leasehold writes below the same node")
    }

    /// Creates the error for a node that exceeds a limit on what this client reads.
    pub(crate) fn too_large(message: String) -> Self {
        Self::new(StoreErrorKind::Protocol, message)
            .help("if another program writes below the same root, use another one: zookeeper://host/ROOT")
    }

    /// Creates the error for a response that came too late to prove that the session is alive.
    pub(crate) fn session_may_have_expired() -> Self {
        Self::new(StoreErrorKind::Unavailable, "the session may have expired during the request")
            .help("use a longer TTL; the server's maxSessionTimeout (40 s by default) is its upper limit")
            .unknown()
    }

    /// Creates the error for a timeout.
    pub(crate) fn timed_out() -> Self {
        Self::new(StoreErrorKind::Unavailable, "no response from any server in time")
            .help(UNREACHABLE_HELP)
            .unknown()
    }

    /// Creates the error for a queue that has run out of sequence numbers.
    pub(crate) fn sequence_exhausted(queue: &str) -> Self {
        Self::new(StoreErrorKind::Full, format!("the sequence numbers of {queue} are exhausted"))
            .help("stop all holders and waiters of this lock, then delete that node")
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        use Error as E;
        let failure = match &error {
            E::NoAuth | E::InvalidAcl => {
                Self::new(StoreErrorKind::Denied, "permission denied: a node's ACL does not allow this login")
                    .help(
                        "set a user or auth_file= with access; for several logins, grant each cdrwa on the root \
                         and below (`setAcl -R` in zkCli.sh), and add acl=root to their URLs",
                    )
            }
            E::AuthFailed => Self::new(StoreErrorKind::Denied, "the login was refused, or one is required").help(
                "check the user and password; SASL takes zookeeper://user@host?password_file=/path, and the \
                 digest scheme auth_file=",
            ),
            E::ReadOnly => {
                Self::new(StoreErrorKind::Unavailable, "this server is read-only: it has no leader")
                    .help(UNREACHABLE_HELP)
            }
            E::QuotaExceeded => Self::new(StoreErrorKind::Full, "a node's quota is exceeded")
                .help("raise it: `setquota` in zkCli.sh"),
            E::Throttled => {
                Self::new(StoreErrorKind::Unavailable, "the server is overloaded (request throttled)")
            }
            E::NoHosts => {
                Self::new(StoreErrorKind::Unavailable, "no server could be reached").help(UNREACHABLE_HELP)
            }
            E::SessionMoved => Self::new(StoreErrorKind::Unavailable, "the session moved to another server"),
            E::SessionExpired => Self::new(StoreErrorKind::Unavailable, "the session has expired"),
            E::ClientClosed => Self::new(StoreErrorKind::Unavailable, "the connection is closed"),
            E::ConnectionLoss => {
                // A server also closes the connection when a message exceeds its size limit.
                Self::new(StoreErrorKind::Unavailable, "the connection to the server was lost")
                    .help(UNREACHABLE_HELP)
                    .unknown()
            }
            E::TooLarge => {
                Self::new(StoreErrorKind::Full, "a node or queue exceeds the response size limit")
                    .help("reduce the waiters per lock, or raise jute.maxbuffer on servers and clients")
            }
            E::Unimplemented => {
                Self::new(StoreErrorKind::Unexpected, "the server does not support this request")
                    .help("use ZooKeeper 3.5 or later")
            }
            other => Self::new(StoreErrorKind::Unexpected, other.to_string()).unknown(),
        };
        failure.because(error)
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::Effect;

    use super::*;

    #[test]
    fn connection_loss_has_an_unknown_outcome() {
        let lost = Failure::from(Error::ConnectionLoss);
        assert_eq!((lost.kind, lost.effect), (StoreErrorKind::Unavailable, Effect::Unknown));
        assert_eq!(Failure::from(Error::NoAuth).effect, Effect::None);
        assert!(Failure::from(Error::NoHosts).help.is_some());
    }
}
