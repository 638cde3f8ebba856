//! The lock handle, its options and its acquire methods.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold_core::{
    ConfigError, Error, LockDelay, LockMode, LockName, NameError, Note, QueuePolicy, Result,
};

use crate::client::{Client, Leasehold};
use crate::config::{Config, DEFAULT_TTL};
use crate::engine::options::{self, Terms};
use crate::lease::Lease;
use crate::lease::acquire::Acquire;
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
    ttl: Duration,
    grace: Option<Duration>,
    max_hold: Option<Duration>,
    note: Result<Note, ConfigError>,
    share: Result<LockMode, ConfigError>,
    fair: bool,
    anchored: bool,
    aftermath: LockDelay,
    /// The reentrant scope that acquires this lock, if any.
    pub(crate) scope: Option<Scope>,
    /// A configuration error, reported on acquire.
    refused: Option<ConfigError>,
    /// The resolved options, cached on first use: index 0 for waiting acquires, 1 for non-waiting ones.
    terms: [OnceLock<Arc<Terms>>; 2],
}

impl Leasehold {
    /// Returns a handle to the mutex `name`. This does not contact the store. An invalid name is reported on
    /// acquire.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        let typed = name.as_ref();
        let name = LockName::parse(typed).and_then(|name| name.within(&self.namespace));
        let lock = Lock::new(self.client.clone(), name);
        match &self.config {
            Some(config) => lock.configured(config, typed),
            None => lock,
        }
    }
}

impl Lock {
    pub(crate) fn new(client: Arc<Client>, name: Result<LockName, NameError>) -> Self {
        let ttl = DEFAULT_TTL;
        Self {
            client,
            name,
            ttl,
            grace: None,
            max_hold: None,
            note: Ok(Note::NONE),
            share: Ok(LockMode::EXCLUSIVE),
            fair: false,
            anchored: false,
            aftermath: LockDelay::NONE,
            scope: None,
            refused: None,
            terms: Default::default(),
        }
    }

    /// Applies the configuration rules for `typed`, the name without its namespace.
    pub(crate) fn configured(mut self, config: &Config, typed: &str) -> Self {
        let settings = config.lock(typed);
        if let Some(ttl) = settings.ttl {
            self.ttl = ttl.value;
        }
        self.grace = settings.grace.map(|grace| grace.value);
        self.fair = settings.fair.is_some_and(|fair| fair.value);
        if let Some(note) = settings.note {
            self.note = options::parse_note(&note.value);
        }
        // This runs for every lock, so avoid resolving stores and reading their passwords unless a rule needs
        // it.
        if !config.names_a_store_for(typed) {
            return self;
        }
        self.refused = match (config.store(None), config.store(Some(typed))) {
            (Ok(usual), Ok(wanted)) if usual.url != wanted.url => {
                let message = format!("{} assigns {typed} to the store {}", wanted.origin, wanted.url);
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
        self.ttl = ttl;
        self.changed()
    }

    /// Sets how long before expiry the lease becomes endangered if renewals are failing. Defaults to a sixth
    /// of the TTL, and is capped at half of it.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = Some(grace);
        self.changed()
    }

    /// Limits how long the lease can be held. After that it is lost even if renewals succeed, so a hung
    /// holder cannot keep the lock forever. Defaults to no limit.
    pub fn max_hold(mut self, most: Duration) -> Self {
        self.max_hold = Some(most);
        self.changed()
    }

    /// Attaches a note that other clients can read: at most 1,000 bytes, with no control characters.
    pub fn note(mut self, note: impl AsRef<str>) -> Self {
        self.note = options::parse_note(note.as_ref());
        self.changed()
    }

    /// Waits in strict FIFO order. By default a new caller may take a free lock ahead of the queue, unless a
    /// waiter has already waited for a long time.
    pub fn fair(mut self) -> Self {
        self.fair = true;
        self.changed()
    }

    /// Keeps the lock held past its TTL while any process has a copy of the
    /// [`Leasehold::life`](crate::Leasehold::life) descriptor open, on stores that support this.
    ///
    /// Use it when child processes run under the lock and must exit before the next holder starts. The
    /// holder's own lease still expires as usual.
    pub fn anchored(mut self) -> Self {
        self.anchored = true;
        self.changed()
    }

    /// Sets the lock mode.
    pub(crate) fn sharing(mut self, share: Result<LockMode, ConfigError>) -> Self {
        self.share = share;
        self.changed()
    }

    /// Returns the lock mode, or the error that makes it invalid.
    pub(crate) fn share(&self) -> &Result<LockMode, ConfigError> {
        &self.share
    }

    /// Sets a cooldown that applies if the lease ends without a release, because it expired or the holder
    /// died. Defaults to zero.
    ///
    /// Use it for resources that cannot check [`Lease::token`]: the delay gives the previous holder's
    /// in-flight writes time to arrive before the next holder starts. Chubby and Consul call this lock-delay.
    pub fn lock_delay(mut self, delay: Duration) -> Self {
        self.aftermath.delay = delay;
        self.changed()
    }

    /// Keeps the lock in cooldown until `least` after the grant, even if it is released earlier or the holder
    /// dies. Defaults to zero.
    ///
    /// For example, with 10 s, a one-second task runs only once when five hosts try to start it within ten
    /// seconds.
    pub fn at_least(mut self, least: Duration) -> Self {
        self.aftermath.at_least = least;
        self.changed()
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the name including its namespace.
    pub(crate) fn full_name(&self) -> Result<&LockName> {
        self.name.as_ref().map_err(|error| error.clone().into())
    }

    pub(crate) fn terms(&self, now: bool) -> Result<Terms> {
        if let Some(refused) = &self.refused {
            return Err(refused.clone().into());
        }
        let ttl = self.ttl;
        Ok(Terms {
            name: self.name.clone()?,
            share: self.share.clone()?,
            turn: match (now, self.fair) {
                (true, _) => QueuePolicy::Now,
                (false, true) => QueuePolicy::Fifo,
                (false, false) => QueuePolicy::Any,
            },
            ttl,
            grace: self.grace.unwrap_or_else(|| options::default_grace(ttl)),
            max_hold: self.max_hold,
            anchored: self.anchored,
            aftermath: self.aftermath,
            note: self.note.clone()?,
            succeeds: None,
        })
    }

    /// Returns the resolved options, cached.
    fn shared_terms(&self, now: bool) -> Result<Arc<Terms>> {
        let kept = &self.terms[usize::from(now)];
        if let Some(terms) = kept.get() {
            debug_assert_eq!(
                **terms,
                self.terms(now)?,
                "every setter must call `changed` to clear the cached options"
            );
            return Ok(terms.clone());
        }
        let terms = Arc::new(self.terms(now)?);
        Ok(kept.get_or_init(|| terms).clone())
    }

    fn changed(self) -> Self {
        Self { terms: Default::default(), ..self }
    }

    async fn ask(&self, wait: Option<Duration>, now: bool, wants_busy: bool) -> Result<Lease> {
        let terms = self.shared_terms(now)?;
        match &self.scope {
            // Boxed to keep the future small for callers that use no scope.
            Some(scope) => Box::pin(scope.acquire(&self.client, terms, wait, wants_busy)).await,
            None => Acquire::new(self.client.clone(), terms, wait, wants_busy).await,
        }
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
    /// future that is not polled loses its queue position after 2 s.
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
        self.ask(None, false, false).await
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
    ///     Ok(_) => unreachable!("the first has it"),
    ///     Err(Error::TimedOut { busy, .. }) => println!("held by {}", busy.holder.expect("the first")),
    ///     Err(error) => return Err(error),
    /// }
    /// # first.release().await });
    /// ```
    pub async fn acquire_within(&self, wait: Duration) -> Result<Lease> {
        self.ask(Some(wait), false, true).await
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
        match self.ask(None, true, false).await {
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
        self.ask(None, true, true).await
    }

    /// Acquires the lock, runs `work`, and releases the lock. If the lease is lost, `work` is cancelled by
    /// dropping its future.
    ///
    /// The lock is not reentrant. Acquiring the same name inside `work` would deadlock, so every acquire
    /// method fails there immediately with an [`Error::Busy`] that identifies the caller as the holder. Pass
    /// the lease to the inner code instead, or use a [scope](crate::Scope).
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
        run_under(self.acquire().await?, work).await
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
        run_under(self.acquire_within(wait).await?, work).await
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
        match self.attempt().await {
            Ok(lease) => run_under(lease, work).await.map(Outcome::Ran),
            Err(Error::Busy(busy)) => Ok(Outcome::Skipped(busy)),
            Err(error) => Err(error),
        }
    }
}
