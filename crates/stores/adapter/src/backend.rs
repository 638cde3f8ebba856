//! What a database must provide.

mod query;

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use leasehold_core::{Check, LockName, ServerTime, StoreErrorKind, Wake};

pub use self::query::{Page, Query};
use crate::error::{Failure, Result};

/// A database and the settings for reaching it. It is displayed as the store's name, which must have no secret.
#[async_trait]
pub trait Backend: fmt::Display + Send + Sync + 'static {
    /// What [`connect`](Self::connect) returns.
    type Connection: Connection;

    /// Describes the database. The result must not change.
    fn profile(&self) -> Profile;

    /// Connects. The adapter shares the result among concurrent requests, and calls this again if the connection has
    /// gone silent or was denied access. Read credentials here, so that they can be rotated. If a call takes longer than
    /// [`Profile::timeout`], a second one starts beside it, and the slower one is dropped.
    ///
    /// # Errors
    ///
    /// Fails if the database is unreachable or refuses the login.
    async fn connect(&self) -> Result<Self::Connection>;

    /// Implements [`Store::failover_ttl`](leasehold_core::Store::failover_ttl). The default is `None`.
    fn failover_ttl(&self) -> Option<Duration> {
        None
    }

    /// Explains why requests get no response, if that is known without a request. The default is `None`, and the error
    /// then points to the server and the network.
    fn timeout_cause(&self) -> Option<Failure> {
        None
    }
}

/// The requests to a database. Each runs as a task of its own, which is dropped only at its timeout.
///
/// Do not repeat a write whose outcome is unknown: report that, and the adapter finds out.
#[async_trait]
pub trait Connection: Send + Sync + 'static {
    /// Identifies one state of a document. It must never recur, not even after a deletion.
    type Version: Clone + Send + Sync + 'static;

    /// Reads a document. Unless `may_be_stale` is set, the result must include every write that has been acknowledged to
    /// any client, and none that can still be lost.
    async fn read(&self, key: &Key, may_be_stale: bool) -> Result<Read<Self::Version>>;

    /// Like [`read`](Self::read), for a large document of markers or history of which the adapter has a copy. If the
    /// database confirms that the version is still the copy's, return the copy instead of transferring the text. The
    /// default always reads.
    async fn read_again(
        &self,
        key: &Key,
        _copy: &Document<Self::Version>,
        may_be_stale: bool,
    ) -> Result<Read<Self::Version>> {
        self.read(key, may_be_stale).await
    }

    /// Replaces the document if it has the version `previous`, or creates it if that is `None` and it does not exist.
    /// Returns `None` if the condition fails. A write must be durable before it is acknowledged.
    async fn write(
        &self,
        key: &Key,
        previous: Option<&Self::Version>,
        write: &Write,
    ) -> Result<Option<Written<Self::Version>>>;

    /// Deletes the document if it has this version, and returns whether it did. A lock that another program has created
    /// must be kept.
    async fn delete(&self, key: &Key, version: &Self::Version) -> Result<bool>;

    /// Returns a page of documents, in any order. It may be slightly stale, and may include some that do not match.
    async fn list(&self, query: &Query) -> Result<Page<Self::Version>>;

    /// Reports the changes of a lock from now on, or at least those that [wake](Write::wakes). The default is `None`, and
    /// waiters then poll.
    async fn watch(&self, _key: &Key) -> Result<Option<Changes>> {
        Ok(None)
    }

    /// Notes the database's time for a waiter in [`Document::refreshed`], if the lock exists, and keeps the version.
    /// It is called only with [`Profile::has_refresh`].
    async fn refresh(&self, _key: &Key, _waiter: &str) -> Result<()> {
        Err(Failure::new(StoreErrorKind::Unexpected, "the store does not implement `refresh`"))
    }

    /// Returns a version's number, which is positive and rises with each write, also across a deletion. With
    /// [`Timing::Observed`] and [`Timing::CoarseClock`] it is the source of tokens, and so is required.
    fn revision(_version: &Self::Version) -> Option<u64> {
        None
    }

    /// Returns when the database wrote a version, by the clock of [`Read::now`]. With [`Timing::CoarseClock`], a lease
    /// that is long past this time has ended. The default is `None`, and such a lease has to be watched.
    fn stamp(_version: &Self::Version) -> Option<ServerTime> {
        None
    }

    /// Describes the server in one line, for `leasehold doctor`.
    async fn describe(&self) -> Result<String> {
        Ok("connected".to_owned())
    }

    /// Checks the server's settings and the user's permissions, for `leasehold doctor`.
    async fn checkup(&self) -> Result<Vec<Check>> {
        Ok(Vec::new())
    }

    /// Ends the connection in an orderly way. It may also just be dropped.
    async fn close(&self) {}
}

/// Has one item for each change, and ends when it can no longer report them.
pub type Changes = BoxStream<'static, ()>;

/// What ends a lease that is not renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Timing {
    /// The database's clock, which each response reports to the millisecond. All lock modes work, and waiters queue.
    StoreClock,
    /// A client's own watch: it ends a lease after seeing it unrenewed for a whole TTL. Locks are exclusive, and there is
    /// no queue. The reported time may be off by a second or two. It dates history. Cooldowns and markers last
    /// until they have ended by both that time and the clients' own clocks.
    Observed,
    /// Like `Observed`, but a new client need not watch a lease that is long over. It has ended once its TTL and
    /// [`Profile::margin`] have passed since both its [stamp](Connection::stamp) and its holder's time of renewal, by both the
    /// database's clock and the client's.
    CoarseClock,
}

impl Timing {
    /// Returns whether clients end leases, because the database cannot.
    pub(crate) const fn is_observed(self) -> bool {
        match self {
            Self::StoreClock => false,
            Self::Observed | Self::CoarseClock => true,
        }
    }
}

/// The properties of a database.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Profile {
    /// What ends a lease.
    pub timing: Timing,
    /// Whether [`Connection::watch`] is implemented. The default is [`Wake::Poll`].
    pub wake: Wake,
    /// Whether [`Connection::refresh`] is implemented. By default, each waiter rewrites its lock three times in 2 s,
    /// which suits about ten waiting processes.
    pub has_refresh: bool,
    /// The longest text of a document, less a few kilobytes for releases. The default is 1 MiB.
    pub max_bytes: usize,
    /// How long a request may take before its connection is suspected. The default is 1.5 s. It grows on a slow link.
    pub timeout: Duration,
    /// How long a request may take if the database is slow for a new connection too. The default is 20 s. With zero, a
    /// request fails at its `timeout`.
    pub patience: Duration,
    /// With [`Timing::CoarseClock`], how far the clocks may be wrong together. The default is 30 s.
    pub margin: Duration,
}

impl Profile {
    /// Creates a profile with the defaults.
    #[must_use]
    pub fn new(timing: Timing) -> Self {
        Self {
            timing,
            wake: Wake::Poll,
            has_refresh: false,
            max_bytes: 1 << 20,
            timeout: Duration::from_millis(1500),
            patience: Duration::from_secs(20),
            margin: Duration::from_secs(30),
        }
    }
}

/// What a document holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// A lock's claims.
    Lock,
    /// A lock's markers of one kind.
    Markers,
    /// A lock's newest history records.
    History,
    /// Its older ones.
    Archive,
}

impl Kind {
    /// Returns a name of lowercase letters, for use in the database.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Markers => "markers",
            Self::History => "history",
            Self::Archive => "archive",
        }
    }
}

/// The key of a document.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Key {
    /// What the document holds.
    pub kind: Kind,
    /// Any text of up to 600 bytes. For a lock, its name.
    pub name: String,
}

impl Key {
    pub(crate) fn of(kind: Kind, name: &LockName) -> Self {
        Self { kind, name: name.to_string() }
    }

    /// Returns a key for a read that only has to get a response.
    pub(crate) fn probe() -> Self {
        Self { kind: Kind::Lock, name: "leasehold-doctor".to_owned() }
    }
}

/// A stored document.
#[derive(Debug, Clone)]
pub struct Document<V> {
    /// The text that was written. It is empty for a lock that only other programs have used.
    pub text: String,
    /// Its version.
    pub version: V,
    /// Set if another program has replaced the [`Holder`] that was written. [`Timing::StoreClock`] does not support this.
    pub foreign: Option<Foreign>,
    /// When each waiter was last [refreshed](Connection::refresh). A write keeps all but the [departed](Write::departed).
    pub refreshed: Vec<(String, ServerTime)>,
}

impl<V> Document<V> {
    /// Creates a document with only a text and a version.
    pub fn new(text: String, version: V) -> Self {
        Self { text, version, foreign: None, refreshed: Vec::new() }
    }
}

/// The holder of a lock, as another program has written it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Foreign {
    /// Its name. It is empty if the program has freed the lock.
    pub identity: String,
    /// How long its lease lasts without a renewal.
    pub ttl: Duration,
    /// The time that it wrote at its last renewal.
    pub renewed: Option<ServerTime>,
}

/// The response to a read.
#[derive(Debug, Clone)]
pub struct Read<V> {
    /// The document, if it exists.
    pub document: Option<Document<V>>,
    /// The database's time at some point during the request.
    pub now: ServerTime,
    /// Whether the document may be out of date.
    pub may_be_stale: bool,
}

/// The new contents of a document. A backend needs only the text.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Write {
    /// JSON, which is to be stored as it is.
    pub text: String,
    /// The holder, for a database whose locks other programs use too.
    pub holder: Holder,
    /// Whether the write may end a wait.
    pub wakes: bool,
    /// Whether the document is a lock with a claim or a cooldown.
    pub is_active: bool,
    /// The waiters to remove from [`Document::refreshed`].
    pub departed: Vec<String>,
}

impl Write {
    pub(crate) fn of(text: String) -> Self {
        Self { text, holder: Holder::Nobody, wakes: false, is_active: false, departed: Vec::new() }
    }
}

/// Who holds a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holder {
    /// The lock is free.
    Nobody,
    /// The [`Foreign`] holder that was read.
    Foreign,
    /// A client of Leasehold.
    Own {
        /// A name that differs for each grant.
        identity: String,
        /// The TTL of its lease.
        ttl: Duration,
        /// The time of its grant or last renewal.
        renewed: ServerTime,
    },
}

/// The response to a successful write.
#[derive(Debug, Clone)]
pub struct Written<V> {
    /// The document's new version.
    pub version: V,
    /// The database's time at some point during the request.
    pub now: ServerTime,
}
