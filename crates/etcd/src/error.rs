//! The crate's internal error type, and the classification of etcd errors.

use std::error::Error as StdError;
use std::sync::Arc;

use leasehold_core::{Code, Effect, Error, LockName, Op, StoreError, StoreErrorKind};
use tonic::Status;

/// A store error without the operation, lock name and store label, which the caller adds.
#[derive(Debug, Clone)]
pub(crate) struct Fail {
    kind: StoreErrorKind,
    code: Option<Code>,
    message: String,
    help: Option<&'static str>,
    effect: Effect,
    what: What,
    source: Option<Arc<Status>>,
}

pub(crate) type Result<T, E = Fail> = std::result::Result<T, E>;

/// The category of an error, which determines how the caller handles it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum What {
    /// The error can only be reported.
    Final,
    /// The member is unavailable, but another may respond.
    Away,
    /// No connection was made, so nothing was sent.
    Unreached,
    /// The authentication token is missing or has expired.
    Login,
    /// The lease does not exist.
    NoLease,
    /// The lease already exists.
    LeaseExists,
    /// The requested revision has been compacted.
    Compacted,
}

/// The classification of server errors whose message contains `words`.
struct Said {
    words: &'static str,
    kind: StoreErrorKind,
    what: What,
    effect: Effect,
    message: &'static str,
    help: &'static str,
}

const NONE: Effect = Effect::None;
const UNKNOWN: Effect = Effect::Unknown;

const SAID: &[Said] = &[
    Said {
        words: "database space exceeded",
        kind: StoreErrorKind::Full,
        what: What::Final,
        effect: NONE,
        message: "the cluster has no space left (NOSPACE alarm)",
        help: "compact and defragment it, then run `etcdctl alarm disarm`; held locks can still be released",
    },
    Said {
        words: "too many requests",
        kind: StoreErrorKind::Unavailable,
        what: What::Final,
        effect: NONE,
        message: "the cluster is overloaded (too many requests)",
        help: "retry once it has caught up, and check its disk latency",
    },
    Said {
        words: "no leader",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        effect: UNKNOWN,
        message: "this member has no leader",
        help: "a majority of members must be up and connected: `etcdctl endpoint status --cluster`",
    },
    Said {
        words: "leader changed",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        effect: UNKNOWN,
        message: "the leader changed",
        help: "retry once a new leader is elected",
    },
    Said {
        words: "request timed out",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        effect: UNKNOWN,
        message: "the request timed out waiting for a quorum",
        help: "a majority of members must be up and connected: `etcdctl endpoint status --cluster`",
    },
    Said {
        words: "stopped",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        effect: UNKNOWN,
        message: "this member is shutting down",
        help: "list the other members in the URL as well",
    },
    Said {
        words: "rpc not supported for learner",
        kind: StoreErrorKind::Unavailable,
        what: What::Away,
        effect: NONE,
        message: "this member is a non-voting learner",
        help: "list voting members in the URL",
    },
    Said {
        words: "requested lease not found",
        kind: StoreErrorKind::Unavailable,
        what: What::NoLease,
        effect: NONE,
        message: "the etcd lease expired during the request",
        help: "try again",
    },
    Said {
        words: "lease already exists",
        kind: StoreErrorKind::Protocol,
        what: What::LeaseExists,
        effect: NONE,
        message: "an etcd lease with this id already exists",
        help: "try again",
    },
    Said {
        words: "required revision has been compacted",
        kind: StoreErrorKind::Unavailable,
        what: What::Compacted,
        effect: NONE,
        message: "the requested revision was compacted",
        help: "try again",
    },
    Said {
        words: "invalid auth token",
        kind: StoreErrorKind::Denied,
        what: What::Login,
        effect: NONE,
        message: "the authentication token has expired",
        help: "check user and password: etcd://user@host?password_file=/path",
    },
    Said {
        words: "revision of auth store is old",
        kind: StoreErrorKind::Denied,
        what: What::Login,
        effect: NONE,
        message: "users or roles have changed since login",
        help: "check user and password: etcd://user@host?password_file=/path",
    },
    Said {
        words: "authentication is not enabled",
        kind: StoreErrorKind::Denied,
        what: What::Final,
        effect: NONE,
        message: "the URL has a user, but authentication is disabled on this cluster",
        help: "remove the user and password from the URL, or run `etcdctl auth enable`",
    },
    Said {
        words: "user name is empty",
        kind: StoreErrorKind::Denied,
        what: What::Login,
        effect: NONE,
        message: "the cluster requires a user and a password",
        help: "add them to the URL: etcd://user@host?password_file=/path",
    },
    Said {
        words: "authentication failed",
        kind: StoreErrorKind::Denied,
        what: What::Final,
        effect: NONE,
        message: "the cluster rejected the user or password",
        help: "check user and password: etcd://user@host?password_file=/path",
    },
    Said {
        words: "permission denied",
        kind: StoreErrorKind::Denied,
        what: What::Final,
        effect: NONE,
        message: "permission denied for this user",
        help: "docs/stores/etcd.md lists the required permissions",
    },
    Said {
        words: "too many operations",
        kind: StoreErrorKind::Protocol,
        what: What::Final,
        effect: NONE,
        message: "the transaction has too many operations for this cluster",
        help: "raise its --max-txn-ops",
    },
];

impl Fail {
    pub(crate) fn new(kind: StoreErrorKind, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { kind, code: None, message, help: None, effect: NONE, what: What::Final, source: None }
    }

    /// Creates the error for a malformed response.
    pub(crate) fn garbled(what: &str) -> Self {
        Self::new(StoreErrorKind::Unexpected, format!("unexpected response from the cluster: {what}"))
            .unknown()
    }

    /// Creates the error for an unreadable marker. Ignoring the marker would run a job that is done or
    /// paused.
    pub(crate) fn unreadable_marker() -> Self {
        let fail = Self::new(
            StoreErrorKind::Protocol,
            "a marker or pause is in a format that this version cannot read",
        );
        Self { code: Some(Code::NEWER_SCHEMA), ..fail }
            .help("a newer Leasehold uses this store: update this program too")
    }

    /// Creates the error for a retried transaction whose result does not show whether the first attempt was
    /// executed.
    pub(crate) fn lost_reply() -> Self {
        Self::new(StoreErrorKind::Unavailable, "a reply of the cluster was lost").help("try again").unknown()
    }

    /// Creates the error for a timeout.
    pub(crate) fn silent(place: &str) -> Self {
        let message = format!("no response from {place} in time");
        Self { what: What::Away, ..Self::new(StoreErrorKind::Unavailable, message) }
            .help("check that a majority of members are up and reachable")
            .unknown()
    }

    /// Classifies a gRPC status from a member or from the transport.
    pub(crate) fn from_status(status: &Status, place: &str) -> Self {
        let told = status.message();
        let said = SAID.iter().find(|said| told.contains(said.words));
        let source = Some(Arc::new(status.clone()));
        // Server errors start with `etcdserver:`. Any other unrecognised error comes from the transport.
        if let Some(said) = said {
            return Self {
                kind: said.kind,
                code: None,
                message: said.message.to_owned(),
                help: Some(said.help),
                effect: said.effect,
                what: said.what,
                source,
            };
        }
        if told.starts_with("etcdserver:") {
            return Self { source, ..Self::new(StoreErrorKind::Unexpected, told) }.unknown();
        }
        let away = Self {
            source,
            what: What::Away,
            ..Self::new(StoreErrorKind::Unavailable, format!("{place}: {}", innermost(status)))
        };
        let away = away
            .help("check hosts and ports, and that a majority of members are up; use etcds:// if they require TLS")
            .unknown();
        if never_reached(status) { Self { what: What::Unreached, effect: NONE, ..away } } else { away }
    }

    pub(crate) fn help(mut self, help: &'static str) -> Self {
        self.help = Some(help);
        self
    }

    /// Marks the outcome as unknown: the request may have been executed.
    pub(crate) fn unknown(mut self) -> Self {
        self.effect = UNKNOWN;
        self
    }

    pub(crate) fn what(&self) -> What {
        self.what
    }

    /// Whether the connection failed, as opposed to a timeout or an answer from the server.
    pub(crate) fn is_transport(&self) -> bool {
        self.source.as_ref().is_some_and(|status| !status.message().starts_with("etcdserver:"))
    }

    /// Whether the cluster has no space left.
    pub(crate) fn is_full(&self) -> bool {
        self.kind == StoreErrorKind::Full
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.effect == UNKNOWN
    }

    pub(crate) fn into_error(self, op: Op, name: Option<&LockName>, store: &str) -> Error {
        let Self { kind, code, message, help, effect, what: _, source } = self;
        let mut error = StoreError::new(kind, op, store).saying(message);
        error.code = code.unwrap_or(error.code);
        error.name = name.cloned();
        error.effect = effect;
        error.help = help.map(str::to_owned);
        error.source = source.map(|status| status as Arc<dyn StdError + Send + Sync>);
        error.into()
    }
}

/// Returns whether connecting failed, so that nothing can have been sent.
fn never_reached(status: &Status) -> bool {
    let mut next = StdError::source(status);
    while let Some(error) = next {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        next = error.source();
    }
    false
}

fn innermost(status: &Status) -> String {
    let mut last: Option<String> = None;
    let mut next = StdError::source(status);
    while let Some(error) = next {
        last = Some(error.to_string());
        next = error.source();
    }
    last.unwrap_or_else(|| status.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[test]
    fn each_refusal_has_its_kind_and_says_what_to_do() {
        for said in SAID {
            let status = Status::new(Code::Unknown, format!("etcdserver: {}", said.words));
            let fail = Fail::from_status(&status, "e1:2379");
            assert_eq!((fail.kind, fail.what, fail.effect), (said.kind, said.what, said.effect));
            assert!(fail.help.is_some());
        }
    }

    #[test]
    fn what_the_way_says_leaves_the_outcome_unknown() {
        for code in [Code::Unknown, Code::Unavailable, Code::Cancelled, Code::DeadlineExceeded] {
            let fail = Fail::from_status(&Status::new(code, "transport error"), "e1:2379");
            assert_eq!((fail.what, fail.effect), (What::Away, Effect::Unknown));
        }
    }
}
