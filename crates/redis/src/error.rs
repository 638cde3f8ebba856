//! The crate's internal error type, and the classification of Redis errors.

mod tls;

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Code, Effect, Error, LockName, Op, StoreError, StoreErrorKind};
use redis::{ErrorKind, RedisError};

/// A store error without the operation, lock name and store label, which the caller adds.
#[derive(Debug, Clone)]
pub(crate) struct Fail {
    kind: StoreErrorKind,
    message: String,
    help: Option<String>,
    effect: Effect,
    /// Overrides the code that follows from `kind`.
    code: Option<Code>,
    /// The Redis error code, such as `NOPERM`.
    word: Option<String>,
    /// The slot and node address from a `MOVED` or `ASK` redirect.
    elsewhere: Option<Box<(u16, String)>>,
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

pub(crate) type Result<T, E = Fail> = std::result::Result<T, E>;

/// The kind, message and help text for one Redis error code.
struct Said {
    word: &'static str,
    kind: StoreErrorKind,
    message: &'static str,
    help: &'static str,
}

const SAID: &[Said] = &[
    Said {
        word: "READONLY",
        kind: StoreErrorKind::Unavailable,
        message: "this server is a replica, or became one",
        help: "use the master's address in the URL, or use redis+sentinel: to find it",
    },
    Said {
        word: "LOADING",
        kind: StoreErrorKind::Unavailable,
        message: "the server is still loading its data",
        help: "try again when loading has finished",
    },
    Said {
        word: "BUSY",
        kind: StoreErrorKind::Unavailable,
        message: "the server is busy running a script",
        help: "`redis-cli SCRIPT KILL` stops a script that has not written anything yet",
    },
    Said {
        word: "OOM",
        kind: StoreErrorKind::Full,
        message: "the server has reached maxmemory and accepts no more data",
        help: "give the server more memory; held locks can still be renewed and released",
    },
    Said {
        word: "MISCONF",
        kind: StoreErrorKind::Unavailable,
        message: "the server refuses to write because it cannot save its data",
        help: "check the server's log for why BGSAVE fails: common causes are a full disk or an unwritable directory",
    },
    Said {
        word: "NOREPLICAS",
        kind: StoreErrorKind::Unavailable,
        message: "the server refuses to write because too few replicas are connected (min-replicas-to-write)",
        help: "check the replicas: `redis-cli INFO replication`",
    },
    Said {
        word: "MASTERDOWN",
        kind: StoreErrorKind::Unavailable,
        message: "this server is a replica that has lost its master",
        help: "use the master's address in the URL, or use redis+sentinel: to find it",
    },
    Said {
        word: "NOPERM",
        kind: StoreErrorKind::Denied,
        message: "the user lacks a required permission",
        help: "docs/stores/redis.md lists the minimum permissions; `redis-cli ACL LOG` shows what was denied",
    },
    Said {
        word: "WRONGPASS",
        kind: StoreErrorKind::Denied,
        message: "the user or the password is wrong, or the user is disabled",
        help: "check user and password: redis://user@host?password_file=/path",
    },
    Said {
        word: "NOAUTH",
        kind: StoreErrorKind::Denied,
        message: "the server requires a password",
        help: "add it to the URL: redis://user@host?password_file=/path",
    },
    Said {
        word: "DENIED",
        kind: StoreErrorKind::Denied,
        message: "the server is in protected mode and accepts only local connections",
        help: "set a password on the server, and add it to the URL: redis://user@host?password_file=/path",
    },
    Said {
        word: "MOVED",
        kind: StoreErrorKind::Protocol,
        message: "this server is a node of a Redis Cluster",
        help: "use redis+cluster: in the URL",
    },
    Said {
        // A cluster node usually fails this way, because the token counter and the lock are in different
        // slots.
        word: "CROSSSLOT",
        kind: StoreErrorKind::Protocol,
        message: "this server is a node of a Redis Cluster",
        help: "use redis+cluster: in the URL",
    },
    Said {
        word: "ASK",
        kind: StoreErrorKind::Protocol,
        message: "this server is a node of a Redis Cluster",
        help: "use redis+cluster: in the URL",
    },
    Said {
        word: "TRYAGAIN",
        kind: StoreErrorKind::Unavailable,
        message: "the slot of this lock is being moved to another node of the cluster",
        help: "try again when the slot has moved; `redis-cli --cluster fix` completes an interrupted migration",
    },
    Said {
        word: "CLUSTERDOWN",
        kind: StoreErrorKind::Unavailable,
        message: "this server is a node of a Redis Cluster that is down",
        help: "check `redis-cli CLUSTER INFO`",
    },
];

/// Errors that arrive without their code, from `SELECT` during login or from inside a script: part of the text, and the
/// code that it stands for.
const CODE_BY_TEXT: &[(&str, &str)] = &[
    ("Authentication required", "NOAUTH"),
    ("has no permissions to", "NOPERM"),
    ("The user executing the script", "NOPERM"),
    ("ACL failure in script", "NOPERM"),
    ("is busy running a script", "BUSY"),
    ("is running in protected mode", "DENIED"),
    ("SELECT is not allowed in cluster mode", "CROSSSLOT"),
];

impl Fail {
    pub(crate) fn new(kind: StoreErrorKind, message: impl Into<String>) -> Self {
        let (message, effect) = (message.into(), Effect::None);
        Self { kind, message, help: None, effect, code: None, word: None, elsewhere: None, source: None }
    }

    /// Creates the error for a lock key that holds a value of another Redis type.
    pub(crate) fn foreign(plain: &str, kind: &str) -> Self {
        let whose = match kind {
            "hash" => "a hash (possibly a Redisson lock)",
            "zset" => "a sorted set (possibly a Symfony lock or a .NET semaphore)",
            "list" => "a list",
            "set" => "a set",
            _ => "not a string",
        };
        Self::new(
            StoreErrorKind::Protocol,
            format!("the key {plain} is {whose}: it does not belong to Leasehold and was left unchanged"),
        )
        .help("use another name, or another prefix= in the URL")
    }

    /// Creates the error for a malformed response.
    pub(crate) fn garbled(what: &str) -> Self {
        Self::new(StoreErrorKind::Unexpected, format!("invalid response from the server: {what}")).unknown()
    }

    /// Classifies an error from the server or the connection.
    pub(crate) fn from_redis(error: &RedisError) -> Self {
        let told = error.to_string();
        let word = error.code().map(str::to_owned);
        // Up to Redis 6, an error inside a script is embedded in a generic script error.
        let inner = |said: &&Said| told.contains(&format!("-{} ", said.word));
        let by_word = |said: &&Said| word.as_deref() == Some(said.word);
        let by_text =
            |said: &&Said| CODE_BY_TEXT.iter().any(|(text, code)| *code == said.word && told.contains(text));
        let said =
            SAID.iter().find(by_word).or_else(|| SAID.iter().find(|said| inner(said) || by_text(said)));
        if let Some(tls::Said { kind, message, help }) = tls::said(error) {
            // A TLS error can surface after a request was written, so the outcome is reported as unknown.
            return Self {
                source: Some(Arc::new(error.clone())),
                ..Self::new(kind, message).help(help).unknown()
            };
        }
        let fail = match said {
            Some(said) => Self::new(said.kind, said.message).help(said.help),
            None if error.kind() == ErrorKind::AuthenticationFailed => {
                Self::new(StoreErrorKind::Denied, "the server rejected the user or password")
                    .help("check user and password: redis://user@host?password_file=/path")
            }
            // The peer uses another protocol, such as TLS or HTTP.
            None if error.kind() == ErrorKind::Parse => {
                Self::new(StoreErrorKind::Protocol, "the server does not use the Redis protocol")
                    .help("check host and port; a TLS port needs rediss:// in the URL")
                    .unknown()
            }
            None if error.kind() == ErrorKind::InvalidClientConfig => {
                Self::new(StoreErrorKind::Unexpected, told.clone())
            }
            None if told.contains("DB index is out of range") => Self::new(
                StoreErrorKind::Denied,
                "the server has no database with this number",
            )
            .help("use a lower number in the URL; `redis-cli CONFIG GET databases` shows how many there are"),
            None if error.is_io_error() || error.is_connection_dropped() || error.is_timeout() => {
                Self::new(StoreErrorKind::Unavailable, format!("the connection failed: {told}")).unknown()
            }
            None if told.contains("max number of clients") => {
                Self::new(StoreErrorKind::Unavailable, "the server has too many clients")
                    .help("raise maxclients on the server")
            }
            None => Self::new(StoreErrorKind::Unexpected, told.clone()),
        };
        let word = said.map(|said| said.word.to_owned()).or(word);
        let elsewhere = error.redirect_node().map(|(node, slot)| Box::new((slot, node.to_owned())));
        Self { word, elsewhere, source: Some(Arc::new(error.clone())), ..fail }
    }

    /// Creates the error for a slot migration that did not finish within the timeout.
    pub(crate) fn in_two_places(slot: u16, waited: Duration) -> Self {
        let message =
            format!("slot {slot} is being moved, and the migration did not finish within {waited:?}");
        Self::new(StoreErrorKind::Unavailable, message).help(
            "try again when the slot has moved; `redis-cli --cluster fix` completes an interrupted migration",
        )
    }

    /// Replaces the "cluster support disabled" error with a hint about the URL scheme.
    pub(crate) fn no_cluster(self) -> Self {
        if self.tells("cluster support disabled") {
            let message = "this server is not a node of a Redis Cluster";
            return Self::new(StoreErrorKind::Protocol, message).help("use redis: in the URL");
        }
        self
    }

    /// Appends the message of an earlier failure.
    pub(crate) fn after(mut self, other: Self) -> Self {
        self.message = format!("{}; {}", self.message, other.message);
        self
    }

    pub(crate) fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    pub(crate) fn code(mut self, code: Code) -> Self {
        self.code = Some(code);
        self
    }

    /// Sets the Redis error code for an error that the client detected itself.
    pub(crate) fn word(mut self, word: &str) -> Self {
        self.word = Some(word.to_owned());
        self
    }

    /// Adds the server's address to the message, for stores whose label does not identify one server.
    pub(crate) fn at(mut self, server: &impl std::fmt::Display) -> Self {
        self.message = format!("{} (at {server})", self.message);
        self
    }

    /// Returns the message, for use in a list of failures.
    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn kind(&self) -> StoreErrorKind {
        self.kind
    }

    /// Marks the outcome as unknown: the request may have been executed.
    pub(crate) fn unknown(mut self) -> Self {
        self.effect = Effect::Unknown;
        self
    }

    /// Marks the request as not sent, and therefore not executed.
    pub(crate) fn not_sent(mut self) -> Self {
        self.effect = Effect::None;
        self
    }

    pub(crate) fn outcome_unknown(&self) -> bool {
        self.effect == Effect::Unknown
    }

    pub(crate) fn has_help(&self) -> bool {
        self.help.is_some()
    }

    /// Returns whether a permission error concerns a key rather than a command.
    pub(crate) fn tells_of_a_key(&self) -> bool {
        self.tells("permissions to access")
    }

    /// Returns the slot and node address of a redirect.
    pub(crate) fn elsewhere(&self) -> Option<(u16, &str)> {
        self.elsewhere.as_deref().map(|(slot, node)| (*slot, node.as_str()))
    }

    /// Returns whether the server is unavailable, so that a later retry may succeed.
    pub(crate) fn is_away(&self) -> bool {
        self.kind == StoreErrorKind::Unavailable
    }

    /// Returns whether a script accessed a key that has already migrated to another node. A script's first
    /// steps only remove expired entries, so it is safe to retry.
    pub(crate) fn is_half_moved(&self) -> bool {
        self.tells("non local key")
    }

    /// Returns the kind of the underlying I/O error, if there is one.
    pub(crate) fn io_kind(&self) -> Option<io::ErrorKind> {
        let cause = tls::cause(self.source.as_ref()?.downcast_ref()?)?;
        cause.downcast_ref().map(io::Error::kind)
    }

    /// Whether this is an error reply from the server.
    pub(crate) fn is_reply(&self) -> bool {
        self.word.is_some()
    }

    /// Whether the connection was closed or reset, as opposed to refused or silent.
    pub(crate) fn is_disconnect(&self) -> bool {
        let error = self.source.as_ref().and_then(|source| source.downcast_ref::<RedisError>());
        error.is_some_and(|error| error.is_connection_dropped() && !error.is_connection_refusal())
    }

    /// Returns whether the server does not support the command.
    pub(crate) fn is_unknown_command(&self) -> bool {
        self.tells("unknown command")
    }

    /// Returns whether the underlying error's text contains `words`.
    fn tells(&self, words: &str) -> bool {
        let source = self.source.as_ref().map(ToString::to_string);
        source.is_some_and(|told| told.contains(words))
    }

    /// Returns whether the Redis error code is `word`.
    pub(crate) fn is(&self, word: &str) -> bool {
        self.word.as_deref() == Some(word)
    }

    pub(crate) fn into_error(self, op: Op, name: Option<&LockName>, store: &str) -> Error {
        let Self { kind, message, help, effect, code, word: _, elsewhere: _, source } = self;
        let mut error = StoreError::new(kind, op, store).saying(message);
        error.name = name.cloned();
        error.effect = effect;
        error.code = code.unwrap_or(error.code);
        error.help = help;
        error.source = source;
        error.into()
    }
}

impl From<RedisError> for Fail {
    fn from(error: RedisError) -> Self {
        Self::from_redis(&error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(word: &str, detail: &str) -> Fail {
        Fail::from_redis(&redis::make_extension_error(word.to_owned(), Some(detail.to_owned())))
    }

    #[test]
    fn each_refusal_has_its_kind_and_says_what_to_do() {
        for said in SAID {
            let fail = told(said.word, "some detail");
            assert_eq!((fail.kind, fail.effect), (said.kind, Effect::None), "{}", said.word);
            assert!(fail.help.is_some());
        }
    }

    #[test]
    fn an_error_inside_a_script_of_an_old_server_is_recognised() {
        let fail = told(
            "ERR",
            "Error running script (call to f_1): @user_script:1: @user_script: 1: -OOM command not allowed",
        );
        assert_eq!(fail.kind, StoreErrorKind::Full);
        assert!(fail.is("OOM"));
    }
}
