//! The description of a lock of any kind, and its acquire.

use std::time::Duration;

use leasehold_core::{ConfigError, LockName, Result};

use crate::client::Leasehold;
use crate::engine::ops::acquire;
use crate::lease::Lease;
use crate::lease::set::LeaseSet;
use crate::primitives::fallback::Held;
use crate::primitives::multi::LockAll;
use crate::primitives::mutex::Lock;
use crate::primitives::reentrant::Scope;

/// The primitive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An exclusive lock.
    Mutex,
    /// The shared side of a read-write lock.
    Read,
    /// The exclusive side of a read-write lock.
    Write,
    /// A semaphore with this many permits.
    Semaphore(u32),
    /// Several exclusive locks, all or none.
    All,
}

/// An option. Each has a method of [`Lock`] with the same name.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the methods of `Lock` describe them")]
pub enum Setting {
    Ttl(Duration),
    MaxHold(Duration),
    AtLeast(Duration),
    Note(String),
    Fair,
    ReleaseInBackground,
}

/// How long an acquire waits.
#[derive(Debug, Clone, Copy)]
pub enum Wait {
    /// Without a limit.
    Forever,
    /// Up to this long. Zero makes one attempt, whose error names the holder.
    Within(Duration),
    /// One attempt, whose error does not name the holder. That saves a request.
    Try,
}

/// Applies settings to a `Lock` or a `LockAll`, which have the same methods for them.
macro_rules! configured {
    ($lock:expr, $settings:expr) => {
        $settings.iter().fold($lock, |lock, setting| match setting {
            Setting::Ttl(ttl) => lock.ttl(*ttl),
            Setting::MaxHold(limit) => lock.max_hold(*limit),
            Setting::AtLeast(time) => lock.at_least(*time),
            Setting::Note(note) => lock.note(note),
            Setting::Fair => lock.fair(),
            Setting::ReleaseInBackground => lock.release_in_background(),
        })
    };
}

pub(super) fn configure(lock: Lock, settings: &[Setting]) -> Lock {
    configured!(lock, settings)
}

/// Acquires a `Lock`, a `LockAll` or a `FailOpenLock`.
macro_rules! acquired {
    ($lock:expr, $wait:expr) => {
        match $wait {
            Wait::Forever => $lock.acquire().await,
            Wait::Within(Duration::ZERO) => $lock.attempt().await,
            Wait::Within(wait) => $lock.acquire_within(wait).await,
            Wait::Try => $lock.attempt_without_holder().await,
        }
    };
}

/// A lock that is not yet bound to a client.
#[derive(Debug)]
pub struct Description {
    names: Vec<String>,
    kind: Kind,
    settings: Vec<Setting>,
}

impl Description {
    /// Describes a lock. Every kind but [`Kind::All`] uses only the first name.
    pub fn new(mut names: Vec<String>, kind: Kind, settings: Vec<Setting>) -> Self {
        if names.len() > 1 {
            names.sort_by_cached_key(|name| LockName::parse(name).ok());
            names.dedup();
        }
        Self { names, kind, settings }
    }

    /// Returns the names without their namespace, in the order of the leases.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the same lock for other names.
    #[must_use]
    pub fn with_names(&self, names: Vec<String>) -> Self {
        Self::new(names, self.kind, self.settings.clone())
    }

    /// Returns the primitive.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the lock of the first name.
    pub fn lock(&self, client: &Leasehold, scope: Option<&Scope>) -> Lock {
        let name = self.names.first().map_or("", String::as_str);
        let lock = match self.kind {
            Kind::Mutex | Kind::All => client.lock(name),
            Kind::Read => client.rwlock(name).read(),
            Kind::Write => client.rwlock(name).write(),
            Kind::Semaphore(permits) => client.semaphore(name, permits),
        };
        scope.into_iter().fold(configure(lock, &self.settings), Lock::within)
    }

    /// Returns the lock's TTL, which the client's configuration may have set.
    pub fn ttl(&self, client: &Leasehold) -> Result<Duration> {
        Ok(self.lock(client, None).options(false)?.ttl)
    }

    /// Returns whether the lock has one holder at a time.
    pub fn is_exclusive(&self) -> bool {
        matches!(self.kind, Kind::Mutex | Kind::Write | Kind::All)
    }

    /// Returns the names by which the lock can find leases that a transaction keeps. A semaphore has none.
    pub fn kept_names(&self) -> Vec<String> {
        if matches!(self.kind, Kind::Semaphore(_)) { Vec::new() } else { self.names.clone() }
    }

    /// Returns one lease for each name. A busy lock is an error, also for [`Wait::Try`].
    pub async fn acquire(&self, client: &Leasehold, scope: Option<&Scope>, wait: Wait) -> Result<Vec<Lease>> {
        if self.kind == Kind::All {
            let locks = configured!(client.lock_all(&self.names), self.settings);
            return Box::pin(acquire_all(locks, wait)).await;
        }
        let lock = self.lock(client, scope);
        Ok(vec![acquired!(lock, wait)?])
    }

    /// Acquires the lock as [`Lock::fail_open`] does.
    pub async fn acquire_or_fail_open(
        &self,
        client: &Leasehold,
        scope: Option<&Scope>,
        wait: Wait,
    ) -> Result<Held> {
        if self.kind == Kind::All {
            let error = ConfigError::new("a multi-lock cannot fail open");
            return Err(error.help("lock one name, or let the lock fail closed").into());
        }
        let lock = self.lock(client, scope).fail_open();
        acquired!(lock, wait)
    }
}

async fn acquire_all(lock: LockAll, wait: Wait) -> Result<Vec<Lease>> {
    acquired!(lock, wait).map(LeaseSet::into_leases)
}

/// Fails as an acquire would if the store does not support this lock, without making a request.
pub fn check_supported(client: &Leasehold, lock: &Lock, no_wait: bool) -> Result<()> {
    let claim = client.client.shared.claims.new_claim(&lock.options(no_wait)?)?;
    acquire::check_supported(&claim, client.capabilities(), client.client.limiting_option())
}

/// Applies the rules for a job. A try is refused only for a confirmed holder or a cooldown. Any wait outlasts a server
/// that has no connection to spare, and also an outage unless the job has a fallback or the client a timeout.
pub fn for_job(lock: Lock, has_fallback: bool) -> Lock {
    lock.for_job().with_fallback(has_fallback)
}

/// Like [`for_job`], for several locks.
pub fn all_for_job(locks: LockAll, has_fallback: bool) -> LockAll {
    locks.each(|lock| for_job(lock, has_fallback))
}
