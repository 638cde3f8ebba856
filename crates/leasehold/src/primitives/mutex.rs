//! The lock handle, its options and its acquire methods.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold_core::{
    ConfigError, Error, LockDelay, LockMode, LockName, NameError, Note, QueuePolicy, Result,
};

use crate::client::{Client, Leasehold};
use crate::config::{Config, DEFAULT_TTL};
use crate::engine::options::{self, AcquireOptions};
use crate::engine::shared::marker_check::MarkerCheck;
use crate::lease::acquire::Acquire;
use crate::lease::{Lease, outer};
use crate::primitives::kept::Purpose;
use crate::primitives::kept::borrower::{Borrower, Missing};
use crate::primitives::reentrant::Scope;
use crate::primitives::run::{Outcome, run_under};

/// A handle to a lock: its name and options such as the TTL. The handle holds nothing itself and can be
/// reused.
///
/// | Method | Waits | Result if the lock stays busy |
/// |---|---|---|
/// | [`acquire`](Self::acquire) | indefinitely | |
/// | [`acquire_within`](Self::acquire_within) | up to a timeout | [`Error::TimedOut`] |
/// | [`try_acquire`](Self::try_acquire) | no | `None` |
/// | [`attempt`](Self::attempt) | no | [`Error::Busy`], which identifies the holder |
///
/// [`run`](Self::run) and its variants acquire the lock, run a closure, cancel it if the lease is lost, and
/// release the lock.
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct Lock {
    client: Arc<Client>,
    name: Result<LockName, NameError>,
    /// `None` unless the caller or the configuration has stated it.
    ttl: Option<Duration>,
    grace: Option<Duration>,
    max_hold: Option<Duration>,
    note: Result<Note, ConfigError>,
    mode: Result<LockMode, ConfigError>,
    fair: bool,
    anchored: bool,
    pub(crate) releases_in_background: bool,
    is_job: bool,
    pub(crate) is_without_db: bool,
    has_fallback: bool,
    pub(crate) marker_check: Option<Arc<MarkerCheck>>,
    lock_delay: LockDelay,
    /// The reentrant scope that acquires this lock, if any.
    pub(crate) scope: Option<Scope>,
    /// A configuration error, reported on acquire.
    config_error: Option<ConfigError>,
    /// The resolved options, cached on first use: index 0 for waiting acquires, 1 for non-waiting ones.
    options: [OnceLock<Arc<AcquireOptions>>; 2],
}

impl Leasehold {
    /// Returns a handle to the mutex `name`. This does not contact the store. An invalid name is reported on
    /// acquire.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        let short_name = name.as_ref();
        let name = LockName::parse(short_name).and_then(|name| name.within(&self.namespace));
        let lock = Lock::new(self.client.clone(), name);
        match &self.config {
            Some(config) => lock.configured(config, short_name),
            None => lock,
        }
    }
}

impl Lock {
    pub(crate) fn new(client: Arc<Client>, name: Result<LockName, NameError>) -> Self {
        Self {
            client,
            name,
            ttl: None,
            grace: None,
            max_hold: None,
            note: Ok(Note::NONE),
            mode: Ok(LockMode::EXCLUSIVE),
            fair: false,
            anchored: false,
            releases_in_background: false,
            is_job: false,
            is_without_db: false,
            has_fallback: false,
            marker_check: None,
            lock_delay: LockDelay::NONE,
            scope: None,
            config_error: None,
            options: Default::default(),
        }
    }

    /// Applies the configuration rules for `short_name`, the name without its namespace.
    pub(crate) fn configured(mut self, config: &Config, short_name: &str) -> Self {
        let settings = config.lock(short_name);
        if let Some(ttl) = settings.ttl {
            self.ttl = Some(ttl.value);
        }
        self.grace = settings.grace.map(|grace| grace.value);
        self.fair = settings.fair.is_some_and(|fair| fair.value);
        if let Some(note) = settings.note {
            self.note = options::parse_note(&note.value);
        }
        // This runs for every lock, so avoid resolving stores and reading their passwords unless a rule needs
        // it.
        if !config.has_store_rule(short_name) {
            return self;
        }
        self.config_error = match (config.store(None), config.store(Some(short_name))) {
            (Ok(default), Ok(wanted)) if default.url != wanted.url => {
                let message = format!("{} assigns {short_name} to the store {}", wanted.origin, wanted.url);
                Some(ConfigError::new(message).help("connect to that store to use this lock"))
            }
            (_, Err(error)) => Some(error),
            _ => None,
        };
        self
    }

    /// Sets the TTL: how long the lock stays held after the holder's machine dies. The lease is renewed every
    /// third of the TTL.
    ///
    /// Defaults to 30 s. The valid range is 100 ms to 24 h, and some stores have a higher minimum.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self.clear_cache()
    }

    /// Sets the TTL, unless one is stated.
    pub(crate) fn with_default_ttl(self, default: Duration) -> Self {
        let ttl = self.ttl.unwrap_or(default);
        self.ttl(ttl)
    }

    /// Says that the lock is unrelated to the work with [`db`](crate::db) around it. Its lease then ends at its own release.
    /// Otherwise an exclusive lock inside such work is held until the transaction ends.
    pub fn without_db(self) -> Self {
        Self { is_without_db: true, ..self }
    }

    /// Sets how long before expiry the lease becomes endangered if renewals are failing. Defaults to a sixth
    /// of the TTL, and is capped at half of it.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = Some(grace);
        self.clear_cache()
    }

    /// Limits how long the lease can be held. After that it is lost even if renewals succeed, so a hung
    /// holder cannot keep the lock forever. The lock is free at most one TTL later. Defaults to no limit.
    pub fn max_hold(mut self, limit: Duration) -> Self {
        self.max_hold = Some(limit);
        self.clear_cache()
    }

    /// Attaches a note that other clients can read: at most 1,000 bytes, with no control characters.
    pub fn note(mut self, note: impl AsRef<str>) -> Self {
        self.note = options::parse_note(note.as_ref());
        self.clear_cache()
    }

    /// Waits in strict FIFO order. By default a new caller may take a free lock ahead of the queue, unless a
    /// waiter has already waited for a long time.
    ///
    /// The order holds across processes for the first 16 waiters of each client. Further ones keep their order within
    /// the client, and join the store's queue as it makes room.
    pub fn fair(mut self) -> Self {
        self.fair = true;
        self.clear_cache()
    }

    /// Keeps the lock held past its TTL while any process has a copy of the
    /// [`Leasehold::liveness_fd`](crate::Leasehold::liveness_fd) descriptor open, on stores that support
    /// this.
    ///
    /// Use it when child processes run under the lock and must exit before the next holder starts. The
    /// holder's own lease still expires as usual.
    pub fn anchored(mut self) -> Self {
        self.anchored = true;
        self.clear_cache()
    }

    /// Makes a release return without waiting for the store, which saves the caller one round trip.
    ///
    /// The release is sent at once and retried, as that of a [dropped lease](Lease#dropping) is. It still fails if the
    /// lease is known to be lost, but cannot report a loss that only the store knows of, such as a break since the last
    /// renewal. Other clients may find the lock busy until it arrives. If this client tries the lock again, it allows
    /// its own release at least 250 ms to finish.
    ///
    /// A store error is only logged. [`close`](Leasehold::close) and a normal exit wait briefly for pending releases. If
    /// the process is killed or calls `_exit`, the lock may stay held until its TTL ends.
    pub fn release_in_background(self) -> Self {
        Self { releases_in_background: true, ..self }
    }

    /// Applies the [rules for a job](AcquireOptions::is_job).
    pub(crate) fn for_job(self) -> Self {
        Self { is_job: true, ..self }.clear_cache()
    }

    /// Sets whether an outage ends a wait after the client's timeout, because the caller has a fallback.
    pub(crate) fn with_fallback(self, has_fallback: bool) -> Self {
        Self { has_fallback, ..self }.clear_cache()
    }

    /// Keeps the options, for the lock of `other`.
    pub(crate) fn in_place_of(self, other: &Self) -> Self {
        let config_error = self.config_error.or_else(|| other.config_error.clone());
        Self { name: other.name.clone(), config_error, ..self }.clear_cache()
    }

    /// Sets the lock mode.
    pub(crate) fn with_mode(mut self, mode: Result<LockMode, ConfigError>) -> Self {
        self.mode = mode;
        self.clear_cache()
    }

    /// Returns the lock mode, or the error that makes it invalid.
    pub(crate) fn mode(&self) -> &Result<LockMode, ConfigError> {
        &self.mode
    }

    /// Sets a cooldown that applies if the lease ends without a release, because it expired or the holder
    /// died. Defaults to zero.
    ///
    /// Use it for resources that cannot check [`Lease::token`]: the delay gives the previous holder's
    /// in-flight writes time to arrive before the next holder starts. Chubby and Consul call this lock-delay.
    pub fn lock_delay(mut self, delay: Duration) -> Self {
        self.lock_delay.delay = delay;
        self.clear_cache()
    }

    /// Keeps the lock in cooldown until `duration` after the grant, even if it is released earlier or the
    /// holder dies. Defaults to zero.
    ///
    /// For example, with 10 s, a one-second task runs only once when five hosts try to start it within ten
    /// seconds.
    pub fn at_least(mut self, duration: Duration) -> Self {
        self.lock_delay.at_least = duration;
        self.clear_cache()
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the name including its namespace.
    pub(crate) fn full_name(&self) -> Result<&LockName> {
        self.name.as_ref().map_err(|error| error.clone().into())
    }

    pub(crate) fn options(&self, no_wait: bool) -> Result<AcquireOptions> {
        if let Some(config_error) = &self.config_error {
            return Err(config_error.clone().into());
        }
        let ttl = self.ttl.unwrap_or(DEFAULT_TTL);
        Ok(AcquireOptions {
            name: self.name.clone()?,
            mode: self.mode.clone()?,
            policy: match (no_wait, self.fair) {
                (true, _) => QueuePolicy::Now,
                (false, true) => QueuePolicy::Fifo,
                (false, false) => QueuePolicy::Any,
            },
            ttl,
            grace: self.grace.unwrap_or_else(|| options::default_grace(ttl)),
            max_hold: self.max_hold,
            anchored: self.anchored,
            lock_delay: self.lock_delay,
            note: self.note.clone()?,
            predecessor: None,
            is_job: self.is_job,
            has_fallback: self.has_fallback,
            detached: None,
        })
    }

    /// Returns the resolved options, cached.
    fn cached_options(&self, no_wait: bool) -> Result<Arc<AcquireOptions>> {
        let cache = &self.options[usize::from(no_wait)];
        if let Some(options) = cache.get() {
            debug_assert_eq!(
                **options,
                self.options(no_wait)?,
                "every setter must call `changed` to clear the cached options"
            );
            return Ok(options.clone());
        }
        let options = Arc::new(self.options(no_wait)?);
        Ok(cache.get_or_init(|| options).clone())
    }

    fn clear_cache(self) -> Self {
        Self { options: Default::default(), ..self }
    }

    /// Returns the id of a reentrant lock's scope.
    pub(crate) fn scope_id(&self) -> Option<usize> {
        self.scope.as_ref().map(|scope| scope.id().id)
    }

    pub(crate) async fn acquire_with(
        &self,
        purpose: Purpose,
        wait: Option<Duration>,
        no_wait: bool,
        identify_holder: bool,
    ) -> Result<Lease> {
        let options = self.cached_options(no_wait)?;
        let scope = self.scope.as_ref();
        let locks = std::slice::from_ref(&options);
        match self.borrower(locks, purpose, wait) {
            Some(borrower) => Box::pin(self.borrow(borrower, identify_holder)).await,
            None => self.acquire_from_store(options, wait, scope, identify_holder).await,
        }
    }

    /// Returns the steps of an acquire of `locks`, if this lock has a part in the work with `db` that is being polled.
    pub(crate) fn borrower(
        &self,
        locks: &[Arc<AcquireOptions>],
        purpose: Purpose,
        wait: Option<Duration>,
    ) -> Option<Box<Borrower>> {
        if self.is_without_db && purpose == Purpose::Plain {
            return None;
        }
        Borrower::of(&self.client, locks, purpose, wait, self.scope_id())
    }

    /// Acquires the lock inside `db` work.
    async fn borrow(&self, mut borrower: Box<Borrower>, identify_holder: bool) -> Result<Lease> {
        let mut acquired = Vec::new();
        if let Some(Missing { mut locks, wait, in_scope }) = borrower.enter().await? {
            let scope = if in_scope { self.scope.as_ref() } else { None };
            let lease = self.acquire_from_store(locks.remove(0), wait, scope, identify_holder).await;
            acquired.push(lease.map_err(|error| borrower.with_whole_wait(error))?);
        }
        Ok(borrower.lend(acquired)?.remove(0))
    }

    async fn acquire_from_store(
        &self,
        options: Arc<AcquireOptions>,
        wait: Option<Duration>,
        scope: Option<&Scope>,
        identify_holder: bool,
    ) -> Result<Lease> {
        if !self.is_job && self.client.shared.enclosing.may_hold(&options.name) {
            Box::pin(outer::refuse_if_held(&self.client, &options.name)).await?;
        }
        let mut lease = match scope {
            // Boxed to keep the future small for callers that use no scope.
            Some(scope) => Box::pin(scope.acquire(&self.client, options, wait, identify_holder)).await,
            None => {
                let acquire = Acquire::new(self.client.clone(), options, wait, identify_holder);
                acquire.checking(self.marker_check.clone()).one().await
            }
        }?;
        lease.releases_in_background = self.releases_in_background;
        Ok(lease)
    }

    /// Acquires the lock, waiting indefinitely.
    ///
    /// # Errors
    ///
    /// Returns an error if the name or note is invalid, the store does not accept the TTL, or the store does
    /// not respond within the client's timeout.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the queue. A lease granted in the meantime is released in the background. A
    /// future that is not polled loses its queue position after 2 s, and queues again at the next poll.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let lease = client.lock("import").acquire().await?;
    /// println!("import under token {}", lease.check()?);
    /// lease.release().await?;
    /// # Ok(()) });
    /// ```
    pub async fn acquire(&self) -> Result<Lease> {
        self.acquire_with(Purpose::Plain, None, false, false).await
    }

    /// Acquires the lock, waiting up to `wait`.
    ///
    /// Always makes one complete attempt, even if `wait` is zero. If the store does not respond, that attempt
    /// fails after 2 s (longer on a connection that has been slow), or after the client's timeout if it is
    /// still connecting.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::TimedOut`], which identifies the holder.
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
    /// let first = client.lock("import").acquire().await?;
    /// match client.lock("import").acquire_within(Duration::from_millis(10)).await {
    ///     Ok(_) => unreachable!("the lock is held"),
    ///     Err(Error::TimedOut { busy, .. }) => println!("held by {}", busy.holder.expect("a holder")),
    ///     Err(error) => return Err(error),
    /// }
    /// # first.release().await });
    /// ```
    pub async fn acquire_within(&self, wait: Duration) -> Result<Lease> {
        self.acquire_with(Purpose::Plain, Some(wait), false, true).await
    }

    /// Acquires the lock if it is free, and returns `None` otherwise. Makes one attempt and does not join the
    /// queue.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, any lease that was granted is released in the background.
    pub async fn try_acquire(&self) -> Result<Option<Lease>> {
        match self.attempt_without_holder().await {
            Ok(lease) => Ok(Some(lease)),
            Err(Error::Busy(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Acquires the lock if it is free, and otherwise returns an error that identifies the holder.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Busy`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_acquire`](Self::try_acquire).
    pub async fn attempt(&self) -> Result<Lease> {
        self.acquire_with(Purpose::Plain, None, true, true).await
    }

    /// Like [`attempt`](Self::attempt), but saves the request that identifies the holder.
    pub(crate) async fn attempt_without_holder(&self) -> Result<Lease> {
        self.acquire_with(Purpose::Plain, None, true, false).await
    }

    /// Acquires the lock, runs `work`, and releases the lock. If the lease is lost, `work` is cancelled by
    /// dropping its future.
    ///
    /// The lock is not reentrant. Acquiring the same name inside `work` would deadlock, so every acquire
    /// method fails there immediately with an [`Error::Busy`] that identifies the caller as the holder. Pass
    /// the lease to the inner code instead, or use a [scope](crate::Scope).
    ///
    /// Inside work that runs in a [database](crate::db), an exclusive lock stays held until that transaction ends.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Lost`] if the lease was lost before `work` finished,
    /// whether or not `work` could be cancelled. Any other release failure is logged, and the result of
    /// `work` is still returned.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops `work` and releases the lease in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let sum = client.lock("sum").run(async |lease| lease.check().map(|_| 1 + 1)).await??;
    /// assert_eq!(sum, 2);
    /// # Ok(()) });
    /// ```
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&Lease) -> T) -> Result<T> {
        run_under(self.acquire_with(Purpose::Plain, None, false, false).await?, work).await
    }

    /// Like [`run`](Self::run), but waits up to `wait` for the lock.
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run), plus [`Error::TimedOut`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run).
    pub async fn run_within<T>(&self, wait: Duration, work: impl AsyncFnOnce(&Lease) -> T) -> Result<T> {
        run_under(self.acquire_with(Purpose::Plain, Some(wait), false, true).await?, work).await
    }

    /// Like [`run`](Self::run), but skips `work` if the lock is busy.
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run).
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run).
    pub async fn try_run<T>(&self, work: impl AsyncFnOnce(&Lease) -> T) -> Result<Outcome<T>> {
        match self.acquire_with(Purpose::Plain, None, true, true).await {
            Ok(lease) => run_under(lease, work).await.map(Outcome::Ran),
            Err(Error::Busy(busy)) => Ok(Outcome::Skipped(busy)),
            Err(error) => Err(error),
        }
    }
}
