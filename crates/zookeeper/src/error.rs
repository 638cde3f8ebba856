//! The crate's internal error type, and the classification of ZooKeeper errors.

use std::sync::Arc;

use leasehold_core::{Code, Effect, Error, LockName, Op, StoreError, StoreErrorKind};

/// A store error without the operation, lock name and store label, which the caller adds.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    kind: StoreErrorKind,
    code: Option<Code>,
    message: String,
    help: Option<&'static str>,
    effect: Effect,
    source: Option<zookeeper_client::Error>,
}

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

const UNREACHABLE_HELP: &str = "check hosts and ports, and that a majority of servers are up and connected";

impl Failure {
    pub(crate) fn new(kind: StoreErrorKind, message: impl Into<String>) -> Self {
        Self { kind, code: None, message: message.into(), help: None, effect: Effect::None, source: None }
    }

    /// Creates the error for a node with unexpected contents.
    pub(crate) fn malformed(detail: &str) -> Self {
        Self::new(StoreErrorKind::Protocol, format!("unexpected data in ZooKeeper: {detail}"))
            .help("check whether another program or a newer Leasehold writes below the same node")
    }

    /// Creates the error for an unreadable marker. Ignoring the marker would run a job that is done or
    /// paused.
    pub(crate) fn unreadable_marker() -> Self {
        let failure = Self::new(
            StoreErrorKind::Protocol,
            "a marker or pause is in a format that this version cannot read",
        );
        Self { code: Some(Code::NEWER_SCHEMA), ..failure }
            .help("a newer Leasehold uses this store: update this program too")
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

    pub(crate) fn help(mut self, help: &'static str) -> Self {
        self.help = Some(help);
        self
    }

    /// Marks the outcome as unknown: the request may have been executed.
    pub(crate) fn unknown(mut self) -> Self {
        self.effect = Effect::Unknown;
        self
    }

    /// Marks the request as not executed.
    pub(crate) fn not_executed(mut self) -> Self {
        self.effect = Effect::None;
        self
    }

    pub(crate) fn into_error(self, op: Op, name: Option<&LockName>, store: &str) -> Error {
        let Self { kind, code, message, help, effect, source } = self;
        let mut error = StoreError::new(kind, op, store).saying(message);
        error.code = code.unwrap_or(error.code);
        error.name = name.cloned();
        error.effect = effect;
        error.help = help.map(str::to_owned);
        error.source = source.map(|source| Arc::new(source) as Arc<dyn std::error::Error + Send + Sync>);
        error.into()
    }
}

impl From<zookeeper_client::Error> for Failure {
    fn from(error: zookeeper_client::Error) -> Self {
        use zookeeper_client::Error as E;
        let failure = match &error {
            E::NoAuth | E::InvalidAcl => Self::new(
                StoreErrorKind::Denied,
                "permission denied for this login",
            )
            .help(
                "set auth_file= to a login with access, or grant the permissions cdrwa below the root node",
            ),
            E::AuthFailed => Self::new(StoreErrorKind::Denied, "the login was refused")
                .help("check the user and password in auth_file="),
            E::NotReadOnly => {
                Self::new(StoreErrorKind::Unavailable, "this server is read-only: it has no leader")
                    .help(UNREACHABLE_HELP)
            }
            E::QuotaExceeded => Self::new(StoreErrorKind::Full, "a node's quota is exceeded")
                .help("raise it: `setquota` in zkCli.sh"),
            E::Throttled => {
                Self::new(StoreErrorKind::Unavailable, "the server is overloaded (request throttled)")
            }
            E::NoHosts | E::Timeout => {
                Self::new(StoreErrorKind::Unavailable, "no server could be reached").help(UNREACHABLE_HELP)
            }
            E::SessionMoved => Self::new(StoreErrorKind::Unavailable, "the session moved to another server"),
            E::SessionExpired => Self::new(StoreErrorKind::Unavailable, "the session has expired"),
            E::ClientClosed => Self::new(StoreErrorKind::Unavailable, "the connection is closed"),
            E::ConnectionLoss | E::Custom(_) => {
                // A server also closes the connection when a message exceeds its size limit.
                Self::new(StoreErrorKind::Unavailable, "the connection to the server was lost")
                    .help(UNREACHABLE_HELP)
                    .unknown()
            }
            E::MarshallingError => {
                Self::new(StoreErrorKind::Full, "a node or queue exceeds the response size limit")
                    .help("reduce the waiters per lock, or raise jute.maxbuffer on servers and clients")
            }
            E::Unimplemented => {
                Self::new(StoreErrorKind::Unexpected, "the server does not support this request")
                    .help("use ZooKeeper 3.5 or later")
            }
            other => Self::new(StoreErrorKind::Unexpected, other.to_string()).unknown(),
        };
        Self { source: Some(error), ..failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_loss_has_an_unknown_outcome() {
        let lost = Failure::from(zookeeper_client::Error::ConnectionLoss);
        assert_eq!((lost.kind, lost.effect), (StoreErrorKind::Unavailable, Effect::Unknown));
        assert_eq!(Failure::from(zookeeper_client::Error::NoAuth).effect, Effect::None);
        assert!(Failure::from(zookeeper_client::Error::NoHosts).help.is_some());
    }
}
