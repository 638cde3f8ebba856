//! The client builder.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::{fetched_secret, load_secret};
use leasehold_core::{Clock, ConfigError, Owner, Result, Scheme, Store, StoreUrl, UrlError};

use crate::client::identity;
use crate::client::login::Login;
use crate::client::{Client, Leasehold};
use crate::config::{Config, DEFAULT_TIMEOUT, Enclosing, MIN_PASSWORD_TIMEOUT, Variables};
use crate::engine::errors;
use crate::engine::shared::Shared;
use crate::engine::shared::breaker::Breaker;
use crate::engine::shared::claims::ClaimFactory;
use crate::engine::shared::dispatch::Dispatcher;
use crate::engine::shared::idle::IdleCounter;
use crate::engine::shared::sweeps::Sweeps;
use crate::engine::thread;
use crate::retention::Retention;
use crate::store::open::{self, Opened};
use crate::telemetry::event::Observer;
use crate::telemetry::totals::Totals;

/// Configures and opens a client.
#[derive(Debug, Default)]
#[must_use = "a builder does nothing until it connects"]
pub struct Builder {
    namespace: Option<String>,
    timeout: Option<Duration>,
    owner: Option<Owner>,
    program: Option<String>,
    observers: Vec<Arc<dyn Observer>>,
    totals: Option<Totals>,
    clock: Option<Clock>,
    detached: bool,
    few_connections: bool,
    on_local_set: bool,
    idle: Option<IdleCounter>,
    password: Option<PasswordCallback>,
    circuit_breaker: Option<Duration>,
    login: Login,
    history_keep: Option<Duration>,
    history_rules: Option<Config>,
    strict: Option<bool>,
    pub(crate) variables: Variables,
}

struct PasswordCallback(Box<dyn Fn() -> Result<String, Box<dyn StdError + Send + Sync>> + Send + Sync>);

impl PasswordCallback {
    /// Makes this the password of `url`.
    fn attach(self, url: &mut StoreUrl, timeout: Duration) -> Result<(), ConfigError> {
        if url.password.is_some() || url.options.contains_key("password_file") {
            let message = "the password is given twice: in the URL and by a callback";
            return Err(ConfigError::new(message).help("give it once"));
        }
        if matches!(url.scheme, Scheme::Sqlite | Scheme::Memory) {
            let message = format!("{}: takes no password", url.scheme.as_str());
            return Err(ConfigError::new(message).help("remove the password callback"));
        }
        let failed =
            |error| UrlError::new(format!("the password callback failed: {error}"), "check its source");
        let fetch = move || self.0().map(String::into_bytes).map_err(failed);
        url.password =
            Some(fetched_secret("the password callback", timeout.max(MIN_PASSWORD_TIMEOUT), fetch));
        Ok(())
    }
}

impl fmt::Debug for PasswordCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordCallback")
    }
}

impl Builder {
    /// Prefixes every lock name with `namespace` and `:`. Defaults to no namespace.
    ///
    /// If `LEASEHOLD_NAMESPACE` is set, opening a store other than `memory:` fails unless this is called. The empty text
    /// means no namespace.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// Sets how long to wait for the store to respond. Defaults to 5 s.
    ///
    /// By default, a timed wait that has reached the store outlasts an outage. Once this is set, to any value, an
    /// outage that lasts this long ends the wait.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Makes [fail-open](crate::Lock::fail_open) and [fallback](crate::Lock::or_else) locks skip the store once one of
    /// them has found it unreachable, so that they do not each wait for the [timeout](Self::timeout).
    ///
    /// They skip only the name that has failed, unless reads of other names go unanswered too. So while one shard of
    /// a cluster is down, the locks of the others still exclude.
    ///
    /// One of them tries the store again `interval` after the last failure. Any claim, renewal or release that the
    /// store answers ends the skipping. So work may run without its lock for up to `interval` after the store is
    /// back. Other locks are not affected.
    pub fn circuit_breaker(mut self, interval: Duration) -> Self {
        self.circuit_breaker = Some(interval);
        self
    }

    /// Turns each warning of a mistake in the program into an error, wherever an error cannot make work repeat. Turn
    /// it on in tests. Defaults to the variable `LEASEHOLD_STRICT`, and without that to `false`.
    ///
    /// The error is an [`Error::Config`](crate::Error::Config) with the warning's code, from `LH0501` to `LH0599`. Work
    /// with [`db`](crate::db) is rolled back, also if its result cannot be stored. Work without `db` is refused only before
    /// it has begun, and nothing fails after a commit.
    ///
    /// Opening a store fails if the variable is invalid. [`store`](Self::store) and [`memory`](Self::memory) cannot fail,
    /// so they log that error, and are strict.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// let client = leasehold::Leasehold::builder().strict(true).memory();
    /// let lock = client.scope("me").lock("report");
    /// let _first = lock.acquire().await?;
    /// let refused = lock.ttl(std::time::Duration::from_secs(600)).acquire().await.unwrap_err();
    /// assert_eq!(refused.code().to_string(), "LH0536");
    /// # Ok(()) });
    /// ```
    pub fn strict(mut self, strict: bool) -> Self {
        self.strict = Some(strict);
        self
    }

    pub(crate) fn is_strict(&self) -> Result<bool, ConfigError> {
        self.strict.map_or_else(|| self.variables.is_strict(), Ok)
    }

    /// Sets the identity that other clients see. Defaults to this process.
    pub fn owner(mut self, owner: Owner) -> Self {
        self.owner = Some(owner);
        self
    }

    /// Sets the program name that other clients see. Defaults to the name of this program.
    pub fn program(mut self, program: impl Into<String>) -> Self {
        self.program = Some(program.into());
        self
    }

    /// Adds an observer of events. Events are always logged to `tracing` as well.
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.observers.push(observer);
        self
    }

    /// Makes the client add up its metrics.
    pub(crate) fn with_totals(mut self) -> Self {
        self.totals = Some(Totals::new());
        self
    }

    /// Sets the clock used for lease expiry. Defaults to the machine's boot clock.
    pub fn clock(mut self, clock: Clock) -> Self {
        self.clock = Some(clock);
        self
    }

    /// Gets the password from `callback`, for passwords that expire, such as a cloud provider's tokens. The URL
    /// must have none.
    ///
    /// The callback runs when the client opens, and again for a new connection unless its last result is under
    /// 5 s old. It has its own thread, so it may block, for example in Tokio's `Handle::block_on`. It is abandoned
    /// after 10 s, or after the [timeout](Self::timeout) if that is longer. If its first call fails, opening
    /// fails. After a later failure, the previous password is tried. Its error is printed, so it must not
    /// contain a secret.
    ///
    /// ```no_run
    /// # async fn example() -> leasehold::Result<()> {
    /// # fn new_token() -> std::io::Result<String> { Ok(String::new()) }
    /// let builder = leasehold::Leasehold::builder().password_callback(|| Ok(new_token()?));
    /// let client = builder.connect("postgres://locks@db-1/app?tls_verify=full").await?;
    /// # Ok(()) }
    /// ```
    pub fn password_callback(
        mut self,
        callback: impl Fn() -> Result<String, Box<dyn StdError + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.password = Some(PasswordCallback(Box::new(callback)));
        self
    }

    /// Removes the history records of this client's namespace once they have this age, in the background. By default,
    /// none are removed because of their age.
    ///
    /// The last day is always kept, and so are a job's last success and all that follows it.
    pub fn history_keep(mut self, keep: Duration) -> Self {
        self.history_keep = Some(keep);
        self
    }

    /// Applies the `history_keep` keys of a configuration.
    #[doc(hidden)]
    pub fn history_rules(mut self, config: &Config) -> Self {
        self.history_rules = Some(config.clone());
        self
    }

    /// Lets leases outlive this process. Otherwise its exit ends them.
    ///
    /// Use this in a program that acquires a lease for another process and then exits. The lease expires
    /// after its TTL unless another process resumes it.
    pub fn detached(mut self) -> Self {
        self.detached = true;
        self
    }

    /// Keeps one connection to a SQL server instead of a pool and a listener, and gives it up while waiting if the
    /// server has none to spare. Other stores ignore this.
    ///
    /// Use this in a process that waits for one lock, if many such processes may run at once. Requests then run one at
    /// a time, except renewals and releases, and a waiter on MySQL polls.
    pub fn few_connections(mut self) -> Self {
        self.few_connections = true;
        self
    }

    /// Runs the client on the caller's [`LocalSet`](tokio::task::LocalSet) instead of a background thread.
    ///
    /// This is for deterministic simulations, in which everything follows from one seed and one
    /// [clock](Clock::kept). Elsewhere, prefer the background thread: it renews leases even while the program
    /// blocks.
    ///
    /// Outside a `LocalSet`, [`connect`](Self::connect) or the first acquire panics.
    ///
    /// ```
    /// use std::time::Duration;
    /// use leasehold::{Clock, Leasehold};
    ///
    /// let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build()?;
    /// tokio::task::LocalSet::new().block_on(&runtime, async {
    ///     let start = tokio::time::Instant::now();
    ///     let client = Leasehold::builder().on_local_set().clock(Clock::kept(move || start.elapsed())).memory();
    ///     let lease = client.lock("report").acquire().await?;
    ///     tokio::time::sleep(Duration::from_secs(3600)).await; // returns immediately in paused time
    ///     assert!(lease.check().is_ok(), "the lease was renewed");
    ///     lease.release().await
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn on_local_set(mut self) -> Self {
        self.on_local_set = true;
        self
    }

    pub(crate) fn login(mut self, login: Login) -> Self {
        self.login = login;
        self
    }

    /// Sets the handle through which the engine thread reports that it is idle.
    pub(crate) fn idle_counter(mut self, idle: IdleCounter) -> Self {
        self.idle = Some(idle);
        self
    }

    /// Opens the store at `url`.
    ///
    /// # Errors
    ///
    /// Same as [`Leasehold::connect`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the store.
    pub async fn connect(self, url: &str) -> Result<Leasehold> {
        self.open(url.parse().map_err(leasehold_core::Error::from)?).await
    }

    /// Opens the store at an already parsed URL.
    ///
    /// # Errors
    ///
    /// Same as [`Leasehold::connect`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the store.
    pub async fn open(mut self, mut url: StoreUrl) -> Result<Leasehold> {
        self.strict = Some(self.is_strict()?);
        if self.namespace.is_none() {
            self.variables.refuse_namespace(&url)?;
        }
        self.variables.prepare_default_file(&mut url)?;
        let ca_file = std::mem::take(&mut self.login).attach(&mut url)?;
        let ca_path = ca_file.as_ref().map(|file| file.path().to_owned());
        if let Some(callback) = self.password.take() {
            callback.attach(&mut url, self.timeout.unwrap_or(DEFAULT_TIMEOUT))?;
        }
        if let Some(password) = &url.password {
            // Wait here, where the store's much shorter request timeout does not apply.
            let loaded = load_secret(password).await;
            loaded.map_err(|error| ConfigError::new(error.to_string()).help(error.help()))?;
        }
        let detached = self.detached;
        let few_connections = self.few_connections;
        let shares_shedlock = url.options.get("layout").is_some_and(|layout| layout == "shedlock");
        let url_prefix = url.options.get("prefix").map(|prefix| prefix.as_str().into());
        let key_prefix = open::implied_key_prefix(&url);
        let variables = self.variables.clone();
        let for_store = variables.clone();
        let (namespace, shared) = self.into_shared();
        let (details_sender, details_receiver) = std::sync::mpsc::channel();
        let clock = shared.clock.clone();
        let opener = move || {
            let variables = |name: &str| for_store.get(name);
            let Opened { store, created, memory } =
                open::open(&url, clock, detached, few_connections, &variables)?;
            drop(ca_file);
            // Received below, after the store has opened.
            drop(details_sender.send((created, memory)));
            Ok(store)
        };
        let (handle, opening) = thread::start(shared.clone(), Box::new(opener))?;
        let store = opening.await.map_err(|_| errors::client_closed())??;
        let (created, memory) = details_receiver.try_recv().unwrap_or_default();
        let opened = Opened { store, created, memory };
        let client = Client::new(opened, shared, Some(handle), key_prefix);
        let client = Leasehold {
            client,
            namespace,
            config: None,
            shares_shedlock,
            url_prefix,
            variables,
            urgency: Default::default(),
            resets_before_run: None,
        };
        for warning in client.store_warning_lines() {
            // That path no longer exists.
            let warning = ca_path.iter().fold(warning, |text, path| text.replace(path, "TRUST_STORE.pem"));
            tracing::warn!(target: "leasehold::store", "{warning}");
        }
        Ok(client)
    }

    /// Creates a client for an existing store, such as a wrapper or a custom implementation.
    pub fn store(self, store: Arc<dyn Store>) -> Leasehold {
        self.with_opened(Opened::new(store))
    }

    fn with_opened(self, opened: Opened) -> Leasehold {
        let variables = self.variables.clone();
        let (namespace, shared) = self.into_shared();
        let client = Client::new(opened, shared, None, None);
        Leasehold {
            client,
            namespace,
            config: None,
            shares_shedlock: false,
            url_prefix: None,
            variables,
            urgency: Default::default(),
            resets_before_run: None,
        }
    }

    /// Creates a client with a new in-memory store.
    pub fn memory(self) -> Leasehold {
        let clock = self.clock.clone().unwrap_or_default();
        self.with_opened(Opened::in_memory(clock))
    }

    fn into_shared(self) -> (Arc<str>, Arc<Shared>) {
        let is_strict = self.is_strict().unwrap_or_else(|error| {
            tracing::error!("{error}");
            true
        });
        let Self {
            namespace,
            timeout,
            owner,
            program,
            observers,
            totals,
            clock,
            detached,
            few_connections: _,
            on_local_set,
            idle,
            password: _,
            circuit_breaker,
            login: _,
            history_keep,
            history_rules,
            strict: _,
            variables,
        } = self;
        let mut owner = owner.unwrap_or_else(identity::this_process);
        if let Some(program) = program {
            owner.program = program;
        }
        let clock = clock.unwrap_or_default();
        let owner = Arc::new(owner);
        let namespace: Arc<str> = namespace.unwrap_or_default().into();
        let is_timeout_explicit = timeout.is_some();
        let timeout = timeout.unwrap_or(DEFAULT_TIMEOUT);
        let shared = Shared {
            claims: ClaimFactory::new(owner.clone(), clock.clone()),
            clock,
            owner,
            namespace: namespace.clone(),
            timeout,
            is_timeout_explicit,
            is_strict,
            is_detached: detached,
            enclosing: Enclosing::read(&variables),
            events: Dispatcher::new(observers, totals, on_local_set || idle.is_some()),
            inbox: Default::default(),
            queues: Arc::default(),
            expiry: Arc::default(),
            paths: Default::default(),
            sweeps: Sweeps::new(Retention::new(&namespace, history_keep, history_rules)),
            backlog_moved_at: Default::default(),
            keeps_markers_until: Default::default(),
            breaker: circuit_breaker.map(|interval| Breaker::new(interval, timeout)),
            on_local_set,
            idle,
        };
        (namespace, Arc::new(shared))
    }
}
