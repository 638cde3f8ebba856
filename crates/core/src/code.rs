//! Error codes, which `leasehold explain` describes.

use std::fmt;

/// An error code such as `LH0004`. Codes are stable, and the same in the CLI, the library and the service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Code(u16);

macro_rules! codes {
    ($($(#[$doc:meta])+ $name:ident = $number:literal;)+) => {
        impl Code {
            $($(#[$doc])+ pub const $name: Self = Self($number);)+

            /// All codes, in numerical order, except those of mistakes in a program, which run from `LH0501` to `LH0599`.
            pub const ALL: &[Self] = &[$(Self::$name),+];
        }
    };
}

codes! {
    /// Unknown flag.
    FLAG = 1;
    /// Missing `--` before the command.
    DASHES = 2;
    /// Invalid duration, or one without a unit.
    DURATION = 3;
    /// Invalid lock name.
    NAME = 4;
    /// Invalid value for an option.
    VALUE = 5;
    /// The lock is busy.
    BUSY = 11;
    /// The lock was still busy when the wait timed out.
    TIMED_OUT = 12;
    /// The lease was lost.
    LOST = 31;
    /// The command could not be started.
    NOT_STARTED = 41;
    /// An enclosing `run` holds the same lock.
    NESTED = 42;
    /// A scope that holds a share of a lock asked for a larger share.
    GROW = 43;
    /// A job has had no successful run for too long.
    OVERDUE = 51;
    /// The token is no longer the current holder's.
    STALE_TOKEN = 61;
    /// The database or connection that was given as `db` cannot be used, or has ended the transaction.
    DATABASE = 62;
    /// The transaction read its data before it had the lock.
    STALE_SNAPSHOT = 63;
    /// An idempotency key was used before, with another fingerprint.
    FINGERPRINT = 71;
    /// The work of an idempotency key is done, but its result is not available.
    NO_RESULT = 72;
    /// Invalid configuration file.
    CONFIG = 80;
    /// A configuration file contains a password and is readable by other users.
    READABLE_SECRET = 81;
    /// The store is unreachable.
    UNREACHABLE = 101;
    /// Invalid store URL.
    URL = 102;
    /// The store denied access.
    DENIED = 103;
    /// The store, or a proxy in front of it, replied with an error that Leasehold does not know.
    UNRECOGNIZED = 104;
    /// Too few nodes of a quorum responded.
    QUORUM = 110;
    /// The store does not support the operation.
    UNSUPPORTED = 111;
    /// A key or file that Leasehold uses contains other data.
    FOREIGN = 120;
    /// The database file is on a file system without reliable locking.
    NETWORK_FILE = 121;
    /// The database file is from a newer version.
    NEWER_SCHEMA = 122;
    /// The database file is corrupt.
    CORRUPT = 123;
    /// The store is out of space, or cannot create another file.
    FULL = 124;
    /// The database file was replaced or restored while in use.
    REPLACED = 125;
    /// The database file belongs to another machine.
    OTHER_MACHINE = 126;
    /// The database file has a second path, through a hard link or a mount of the file alone.
    SECOND_PATH = 127;
    /// The store's locks have a narrower scope than requested.
    SCOPE = 130;
    /// A held lease was asked to become another kind of lock, or to take another limit.
    DISAGREES = 132;
    /// The client was created before a fork.
    FORKED = 140;
    /// A permission that locks need is missing.
    RIGHTS = 201;
    /// The clocks of this host and of the store are far apart.
    CLOCKS = 202;
    /// The store may evict a held lock.
    EVICTION = 203;
    /// Held locks do not survive a restart of the store.
    VOLATILE = 204;
    /// The TTL is short compared with the latency to the store.
    SHORT_TTL = 205;
    /// A third-party client's lock has no expiry.
    LEAKED = 206;
    /// A failover may promote a replica that lacks some locks.
    FAILOVER = 207;
    /// Two names in use differ only by case.
    LETTER_CASE = 208;
    /// The server's certificate is not verified.
    WEAK_TLS = 209;
    /// The times in ShedLock's table depend on the time zone of each session.
    TIME_ZONE = 210;
    /// A password is sent unencrypted.
    CLEARTEXT = 211;
    /// A guarantee was violated during a contention test.
    PROMISE = 212;
    /// A crontab line does not do what it appears to.
    CRON = 301;
    /// The HTTP service does not understand the request.
    REQUEST = 400;
    /// The HTTP service refuses the caller, its origin or the action.
    FORBIDDEN = 403;
    /// The HTTP service has reached one of its limits, or is stopping.
    LIMIT = 429;
    /// A bug in Leasehold.
    BUG = 999;
}

impl Code {
    /// Returns the code's number.
    #[must_use]
    pub const fn number(self) -> u16 {
        self.0
    }

    /// Returns the code of a mistake in a program. The library's catalogue of those has the numbers from 500 to 599.
    #[doc(hidden)]
    #[must_use]
    pub const fn of_mistake(number: u16) -> Self {
        Self(number)
    }

    /// Parses a known code, written as `LH0031`, `lh31` or `31`.
    #[must_use]
    pub fn find(text: &str) -> Option<Self> {
        Self::find_among(Self::ALL, text)
    }

    /// Like [`find`](Self::find), for a list that may also have the codes of mistakes.
    #[doc(hidden)]
    #[must_use]
    pub fn find_among(codes: &[Self], text: &str) -> Option<Self> {
        let digits = text.strip_prefix("LH").or_else(|| text.strip_prefix("lh")).unwrap_or(text);
        let number = digits.parse().ok()?;
        codes.iter().copied().find(|code| code.0 == number)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LH{:04}", self.0)
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_parse_in_every_form_and_are_unique() {
        assert_eq!(Code::find("LH0031"), Some(Code::LOST));
        assert_eq!(Code::find("lh31"), Some(Code::LOST));
        assert_eq!(Code::find("31"), Some(Code::LOST));
        assert_eq!(Code::find("LHx"), None);
        assert_eq!(Code::LOST.to_string(), "LH0031");
        assert!(Code::ALL.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
