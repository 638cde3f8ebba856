//! The multi-lock: acquires all of a set of locks, or none.

mod acquire;

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{ConfigError, Error, Result};

use self::acquire::WaitMode;
use crate::client::{Client, Leasehold};
use crate::engine::options::AcquireOptions;
use crate::lease::Lease;
use crate::lease::set::LeaseSet;
use crate::primitives::kept::Purpose;
use crate::primitives::kept::borrower::{Borrower, Missing};
use crate::primitives::mutex::Lock;
use crate::primitives::run::{Outcome, run_under};

/// Maximum number of locks in one set.
const MAX_LOCKS: usize = 64;

/// A handle to a set of locks that are acquired together: all or none. The handle holds nothing itself and
/// can be reused.
///
/// | Method | Waits | Result if a lock stays busy |
/// |---|---|---|
/// | [`acquire`](Self::acquire) | indefinitely | |
/// | [`acquire_within`](Self::acquire_within) | up to one timeout for the whole set | [`Error::TimedOut`] |
/// | [`try_acquire`](Self::try_acquire) | no | `None` |
/// | [`attempt`](Self::attempt) | no | [`Error::Busy`], which identifies the lock and its holder |
///
/// # Acquisition order
///
/// If the store supports it, all locks are acquired atomically. If one is busy, a waiting method queues for
/// the locks one at a time, in byte order of their names. It holds and renews those it already has, so other
/// clients find them busy in the meantime.
///
/// Because the order is fixed, `lock_all` calls neither deadlock with each other nor starve, however the
/// caller orders the names. A caller that already holds some other lock can still deadlock.
///
/// A non-waiting method makes only the atomic attempt. On a store without atomic acquire, it tries the locks
/// one at a time and releases them if one is busy.
///
/// Duplicate names count once. A set has no [`lock_delay`](Lock::lock_delay).
#[derive(Debug, Clone)]
#[must_use = "the locks are not acquired until you call `acquire` or `run`"]
pub struct LockAll {
    client: Arc<Client>,
    namespace: Arc<str>,
    locks: Vec<Lock>,
}

impl Leasehold {
    /// Returns a handle that acquires 1 to 64 locks together. This does not contact the store. An invalid
    /// name, an empty list or too many names is reported on acquire.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::time::Duration;
    ///
    /// # let client = leasehold::Leasehold::memory();
    /// let accounts = client.lock_all(["account:17", "account:42"]).ttl(Duration::from_secs(20));
    /// let both = accounts.acquire_within(Duration::from_secs(3)).await?;
    /// println!("{:?} {:?}", both.token_of("account:17"), both.token_of("account:42"));
    /// both.release().await
    /// # });
    /// ```
    pub fn lock_all(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> LockAll {
        let mut short_name: Vec<String> = Vec::new();
        for name in names {
            if !short_name.iter().any(|other| other == name.as_ref()) {
                short_name.push(name.as_ref().to_owned());
            }
            // One name over the limit is enough to report the error.
            if short_name.len() > MAX_LOCKS {
                break;
            }
        }
        let locks = short_name.iter().map(|name| self.lock(name)).collect();
        LockAll { client: self.client.clone(), namespace: self.namespace.clone(), locks }
    }
}

impl LockAll {
    pub(crate) fn each(self, change: impl Fn(Lock) -> Lock) -> Self {
        Self { locks: self.locks.into_iter().map(change).collect(), ..self }
    }

    /// Sets [`Lock::ttl`] for each lock. Defaults to 30 s.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.each(|lock| lock.ttl(ttl))
    }

    /// See [`Lock::without_db`].
    pub fn without_db(self) -> Self {
        self.each(Lock::without_db)
    }

    /// Sets [`Lock::grace`] for each lock. Defaults to a sixth of the TTL.
    pub fn grace(self, grace: Duration) -> Self {
        self.each(|lock| lock.grace(grace))
    }

    /// Sets [`Lock::max_hold`] for each lock, counted from when all are held. Defaults to no limit.
    pub fn max_hold(self, limit: Duration) -> Self {
        self.each(|lock| lock.max_hold(limit))
    }

    /// Sets [`Lock::note`] for each lock.
    pub fn note(self, note: impl AsRef<str>) -> Self {
        self.each(|lock| lock.note(note.as_ref()))
    }

    /// Waits for each lock in FIFO order. See [`Lock::fair`].
    pub fn fair(self) -> Self {
        self.each(Lock::fair)
    }

    /// Keeps each lock held past its TTL while any copy of
    /// [`Leasehold::liveness_fd`](crate::Leasehold::liveness_fd) is open. See
    /// [`Lock::anchored`](crate::Lock::anchored).
    pub fn anchored(self) -> Self {
        self.each(Lock::anchored)
    }

    /// Keeps each lock in cooldown until `duration` after the grant. See
    /// [`Lock::at_least`](crate::Lock::at_least).
    pub fn at_least(self, duration: Duration) -> Self {
        self.each(|lock| lock.at_least(duration))
    }

    /// Makes a release return without waiting for the store. See [`Lock::release_in_background`].
    pub fn release_in_background(self) -> Self {
        self.each(Lock::release_in_background)
    }

    async fn acquire_with(&self, purpose: Purpose, wait_mode: WaitMode) -> Result<LeaseSet> {
        if self.locks.is_empty() || self.locks.len() > MAX_LOCKS {
            let given = if self.locks.is_empty() {
                "none were given".to_owned()
            } else {
                format!("the limit is {MAX_LOCKS}")
            };
            let message = format!("invalid number of lock names: {given}");
            return Err(ConfigError::new(message).help("pass 1 to 64 names").into());
        }
        let no_wait = matches!(wait_mode, WaitMode::Try { .. });
        let options = self.locks.iter().map(|lock| lock.options(no_wait)).collect::<Result<Vec<_>>>()?;
        let options = acquire::sorted(options);
        let wait = if let WaitMode::Wait(wait) = wait_mode { wait } else { None };
        let leases = match self.locks[0].borrower(&options, purpose, wait) {
            Some(borrower) => Box::pin(self.borrow(borrower, wait_mode)).await?,
            None => self.acquire_from_store(options, wait_mode).await?,
        };
        Ok(LeaseSet::new(self.client.clone(), self.namespace.clone(), leases))
    }

    /// Acquires the locks inside `db` work.
    async fn borrow(&self, mut borrower: Box<Borrower>, wait_mode: WaitMode) -> Result<Vec<Lease>> {
        let mut acquired = Vec::new();
        if let Some(Missing { locks, wait, in_scope: _ }) = borrower.enter().await? {
            let wait_mode = match wait_mode {
                WaitMode::Wait(_) => WaitMode::Wait(wait),
                WaitMode::Try { .. } => wait_mode,
            };
            let leases = self.acquire_from_store(locks, wait_mode).await;
            acquired = leases.map_err(|error| borrower.with_whole_wait(error))?;
        }
        borrower.lend(acquired)
    }

    async fn acquire_from_store(
        &self,
        options: Vec<Arc<AcquireOptions>>,
        wait_mode: WaitMode,
    ) -> Result<Vec<Lease>> {
        let mut leases = acquire::acquire_all(&self.client, options, wait_mode).await?;
        for lease in &mut leases {
            lease.releases_in_background = self.locks[0].releases_in_background;
        }
        Ok(leases)
    }

    /// Like [`acquire_within`](Self::acquire_within), for any purpose.
    pub(crate) async fn acquire_for(&self, purpose: Purpose, wait: Duration) -> Result<LeaseSet> {
        self.acquire_with(purpose, WaitMode::Wait(Some(wait))).await
    }

    /// Acquires all the locks, waiting indefinitely.
    ///
    /// # Errors
    ///
    /// Returns an error if a name or the note is invalid, there are no names or more than 64, the store does
    /// not accept the TTL, or the store does not respond within the client's timeout. No lock is held after
    /// an error.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the queue and releases the locks acquired so far in the background. A
    /// future that is not polled loses its queue position after 2 s, and its locks after their TTL.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let all = client.lock_all(["shelf:1", "shelf:2", "shelf:3"]).acquire().await?;
    /// assert_eq!(all.tokens().count(), 3);
    /// all.release().await
    /// # });
    /// ```
    pub async fn acquire(&self) -> Result<LeaseSet> {
        self.acquire_with(Purpose::Plain, WaitMode::Wait(None)).await
    }

    /// Acquires all the locks, waiting up to `wait` in total.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::TimedOut`], which identifies the busy lock and its
    /// holder.
    ///
    /// # Cancel safety
    ///
    /// Same as [`acquire`](Self::acquire).
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// use std::time::Duration;
    /// use leasehold::Error;
    ///
    /// let one = client.lock("shelf:2").acquire().await?;
    /// match client.lock_all(["shelf:1", "shelf:2"]).acquire_within(Duration::from_millis(10)).await {
    ///     Err(Error::TimedOut { busy, .. }) => assert_eq!(busy.name.as_str(), "shelf:2"),
    ///     other => panic!("it is held: {other:?}"),
    /// }
    /// # one.release().await });
    /// ```
    pub async fn acquire_within(&self, wait: Duration) -> Result<LeaseSet> {
        self.acquire_with(Purpose::Plain, WaitMode::Wait(Some(wait))).await
    }

    /// Acquires the locks if all are free, and returns `None` otherwise.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, any leases that were granted are released in the background.
    pub async fn try_acquire(&self) -> Result<Option<LeaseSet>> {
        match self.attempt_without_holder().await {
            Ok(leases) => Ok(Some(leases)),
            Err(Error::Busy(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Acquires the locks if all are free, and otherwise returns an error that identifies a busy lock and its
    /// holder.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Busy`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_acquire`](Self::try_acquire).
    pub async fn attempt(&self) -> Result<LeaseSet> {
        self.acquire_with(Purpose::Plain, WaitMode::Try { identify_holder: true }).await
    }

    /// Like [`attempt`](Self::attempt), but saves the request that identifies the holder.
    pub(crate) async fn attempt_without_holder(&self) -> Result<LeaseSet> {
        self.acquire_with(Purpose::Plain, WaitMode::Try { identify_holder: false }).await
    }

    /// Acquires all the locks, runs `work`, and releases them. If any lease is lost, `work` is cancelled by
    /// dropping its future.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Lost`] if a lease was lost before `work` finished.
    /// Any other release failure is logged, and the result of `work` is still returned.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops `work` and releases the leases in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let moved = client.lock_all(["account:17", "account:42"]).run(async |both| both.check().map(|()| 5)).await??;
    /// assert_eq!(moved, 5);
    /// # Ok(()) });
    /// ```
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&LeaseSet) -> T) -> Result<T> {
        run_under(self.acquire_with(Purpose::Plain, WaitMode::Wait(None)).await?, work).await
    }

    /// Like [`run`](Self::run), but waits up to `wait` for the locks.
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run), plus [`Error::TimedOut`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run).
    pub async fn run_within<T>(&self, wait: Duration, work: impl AsyncFnOnce(&LeaseSet) -> T) -> Result<T> {
        run_under(self.acquire_for(Purpose::Plain, wait).await?, work).await
    }

    /// Like [`run`](Self::run), but skips `work` if any lock is busy.
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run).
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run).
    pub async fn try_run<T>(&self, work: impl AsyncFnOnce(&LeaseSet) -> T) -> Result<Outcome<T>> {
        match self.acquire_with(Purpose::Plain, WaitMode::Try { identify_holder: true }).await {
            Ok(leases) => run_under(leases, work).await.map(Outcome::Ran),
            Err(Error::Busy(busy)) => Ok(Outcome::Skipped(busy)),
            Err(error) => Err(error),
        }
    }
}
