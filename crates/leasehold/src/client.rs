//! The client: a store connection and the background thread that serves its locks.

pub(crate) mod builder;
pub(crate) mod close;
mod direct;
mod identity;
mod inspect;
mod key_prefix;
pub(crate) mod ledger;
pub(crate) mod login;
pub(crate) mod prune;
mod reset;
pub(crate) mod schedulers;
pub(crate) mod shared_read;
mod together;

use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    Capabilities, ClaimId, Clock, Code, ConfigError, LivenessHandle, LockName, MemoryStore, Op, Owner,
    Process, Reach, ReleaseMode, Result, Store,
};
use tokio::sync::oneshot;

use crate::client::builder::Builder;
use crate::client::key_prefix::KeyPrefix;
use crate::client::schedulers::Schedulers;
use crate::config::{Config, Origin, StoreChoice, Variables};
use crate::engine::context::admission::Urgency;
use crate::engine::errors;
use crate::engine::ops::release;
use crate::engine::shared::Shared;
use crate::engine::shared::paths::Paths;
use crate::engine::shared::waiter::Waiter;
use crate::engine::state::LeaseInner;
use crate::engine::{Command, Engine, Handle, thread};
use crate::mistakes::{Mistake, Situation};
use crate::store::open::Opened;
use crate::telemetry::event::Event;

/// A client for one store, and the entry point of the library. Cloning is cheap, and clones share one
/// background thread.
///
/// The thread starts on [`connect`](Self::connect) or on first use. It stops on [`close`](Self::close), or
/// when the last clone and the last lease have been dropped.
///
/// # After a fork
///
/// In the child process, every request on an inherited client returns an error. Connect again in the child.
///
/// ```
/// # leasehold::doc_test(async {
/// use std::time::Duration;
///
/// let client = leasehold::Leasehold::memory();
/// let shipped = client
///     .lock("order:10017")
///     .ttl(Duration::from_secs(30))
///     .run_within(Duration::from_secs(5), async |lease| format!("shipped under {}", lease.token()))
///     .await?;
/// assert!(shipped.starts_with("shipped"));
/// client.close().await
/// # });
/// ```
#[derive(Clone)]
pub struct Leasehold {
    pub(crate) client: Arc<Client>,
    pub(crate) namespace: Arc<str>,
    /// The per-lock rules, if the client was created from configuration files.
    pub(crate) config: Option<Arc<Config>>,
    /// Whether the URL has `layout=shedlock`, which the store's name does not show.
    pub(crate) shares_shedlock: bool,
    /// The URL's option `prefix`.
    pub(crate) url_prefix: Option<Arc<str>>,
    /// What the caller's runtime has instead of the process's environment.
    pub(crate) variables: Variables,
    /// The order in which its requests to the ledger are sent, in a burst.
    pub(crate) urgency: Urgency,
    /// For the client of a run, how often the store had been reset when the run began.
    pub(crate) resets_before_run: Option<u64>,
}

/// State shared by all clones of a client.
pub(crate) struct Client {
    pub(crate) store: Arc<dyn Store>,
    store_name: String,
    capabilities: Capabilities,
    created: Option<String>,
    /// The store, if it can be reset.
    memory: Option<MemoryStore>,
    resets: AtomicU64,
    key_prefix: Option<KeyPrefix>,
    pub(crate) shared: Arc<Shared>,
    handle: OnceLock<Handle>,
    starting: Mutex<()>,
    seq: AtomicU64,
    /// Each run of a job has a clone until it is recorded.
    pub(crate) runs: Arc<()>,
    /// The renewal ids of the leases that cancelled runs keep until their ending is stored.
    pub(crate) ending_runs: Mutex<BTreeSet<u64>>,
    pub(crate) schedulers: Schedulers,
    /// Whether it has left a lease of its own in the store on purpose, without renewing it.
    pub(crate) has_kept_lease: AtomicBool,
    process: Process,
}

impl Client {
    pub(crate) fn new(
        opened: Opened,
        shared: Arc<Shared>,
        handle: Option<Handle>,
        key_prefix: Option<&'static str>,
    ) -> Arc<Self> {
        let Opened { store, created, memory } = opened;
        Arc::new(Self {
            store_name: store.to_string(),
            capabilities: store.capabilities(),
            store,
            created,
            memory,
            resets: AtomicU64::new(0),
            key_prefix: key_prefix.map(KeyPrefix::new),
            shared,
            handle: handle.map_or_else(OnceLock::new, OnceLock::from),
            starting: Mutex::new(()),
            seq: AtomicU64::new(1),
            runs: Arc::default(),
            ending_runs: Mutex::default(),
            schedulers: Schedulers::default(),
            has_kept_lease: AtomicBool::new(false),
            process: Process::this(),
        })
    }

    pub(crate) fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    /// Returns the client's address, which identifies it for as long as it lives.
    pub(crate) fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Fails for a mistake that is noticed before the work, if the client is strict. Otherwise returns its warning.
    pub(crate) fn report_before_work(&self, mistake: Mistake, details: &[(&str, &str)]) -> Result<String> {
        mistake.refuse(Situation::before_work(self.shared.is_strict), details)?;
        Ok(mistake.text(details))
    }

    pub(crate) fn limiting_option(&self) -> Option<&str> {
        self.store.limiting_option()
    }

    /// Returns the store's display name.
    pub(crate) fn store_name(&self) -> &str {
        &self.store_name
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// Returns whether both clients are known to use the same store. Distinct in-process stores can have the
    /// same name, so those are compared by address.
    pub(crate) fn shares_store_with(&self, other: &Self) -> bool {
        // Layouts of one server share its name. They have different keys if their capabilities differ.
        let same_name = (&self.store_name, &self.capabilities) == (&other.store_name, &other.capabilities)
            && self.capabilities.reach != Reach::Process;
        same_name || Arc::ptr_eq(&self.store, &other.store)
    }

    /// Sends an event to the observers and the log.
    pub(crate) fn emit(&self, event: &Event) {
        // A forked child has no thread that delivers events.
        if self.process.is_this() {
            self.shared.events.emit_on_caller(event);
        }
    }

    pub(crate) fn paths(&self) -> Paths {
        self.shared.paths.read(self.store.direct().is_some())
    }

    /// Starts an acquire, or adds it to the local queue for its lock.
    pub(crate) fn join(&self, waiter: &Arc<Waiter>) -> Result<()> {
        // Start the engine first: nothing else would serve the queue.
        self.handle()?;
        if let Some(prefix) = &self.key_prefix {
            let mut names = waiter.request.locks.iter().map(|options| &options.name);
            names.try_for_each(|name| prefix.check(name))?;
        }
        let waiter = self.shared.queues.join(waiter)?.and_then(|waiter| self.acquire_direct(waiter));
        waiter.map_or(Ok(()), |waiter| self.send(Command::Acquire(waiter)))
    }

    /// Releases a lease from any thread, by a local handoff if possible and otherwise through the engine. In the
    /// latter case, returns a receiver for the store's result if `awaited` is set.
    pub(crate) fn release_lease(
        &self,
        shared: &Arc<LeaseInner>,
        mode: ReleaseMode,
        awaited: bool,
    ) -> Result<Option<oneshot::Receiver<Result<()>>>> {
        if let Some(next) = (mode == ReleaseMode::Open).then(|| self.shared.hand_off(shared)).flatten() {
            match next {
                Ok(next) if next.terms.limits.max_hold.is_some() => {
                    self.send(Command::Recheck(vec![next]))?
                }
                Ok(_) => {}
                Err(unwanted) => self.discard(unwanted),
            }
            return Ok(None);
        }
        if !awaited {
            // The caller may ask for the lock again before the engine has seen this.
            self.shared.queues.mark_releasing(shared);
        }
        let (reply, response) = if awaited { Some(oneshot::channel()).unzip() } else { (None, None) };
        self.send(Command::Release { lease: shared.clone(), mode, reply })?;
        Ok(response)
    }

    /// Disposes of a retracted lease.
    pub(crate) fn discard(&self, lease: Arc<LeaseInner>) {
        self.shared.queues.mark_releasing(&lease);
        // A closed client has released what it could.
        drop(self.send(Command::Undelivered(lease)));
    }

    /// Releases any client's claim, even if the future is never polled. The store keeps it for at most `ttl`. The
    /// result is `Error::Lost` if it held nothing.
    pub(crate) fn release_by_id(
        &self,
        name: LockName,
        id: ClaimId,
        ttl: Duration,
        mode: ReleaseMode,
    ) -> impl Future<Output = Result<()>> + use<> {
        let (reply, response) = oneshot::channel();
        let sent = self.call(move |engine| release::by_id(engine, &name, id, ttl, mode, Some(reply)));
        async move {
            sent?;
            response.await.map_err(|_| errors::client_closed())?
        }
    }

    /// Releases a claim after a failed attempt on a direct connection.
    pub(crate) async fn retry_release(&self, name: LockName, id: ClaimId, ttl: Duration) -> Result<()> {
        let (reply, response) = oneshot::channel();
        self.call(move |engine| release::retry_by_id(engine, &name, id, ttl, Some(reply)))?;
        response.await.map_err(|_| errors::client_closed())?
    }

    /// Ensures that this lease's listeners are notified of its expiry even if the engine thread is blocked.
    pub(crate) fn watch_expiry(&self, shared: &Arc<LeaseInner>) {
        self.shared.expiry.watch(shared);
    }

    /// Makes the timers notice a lease's new deadline.
    pub(crate) fn deadline_moved(&self, shared: &Arc<LeaseInner>) -> Result<()> {
        self.shared.expiry.reschedule(shared);
        // The watchdog checks every lease before it expires, and finds a later deadline then.
        let is_before_expiry = shared.deadline().is_some_and(|deadline| deadline < shared.until());
        if is_before_expiry || self.handle()?.is_closed() {
            return self.send(Command::Recheck(vec![shared.clone()]));
        }
        Ok(())
    }

    pub(crate) fn next_seq(&self) -> u64 {
        self.seq.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a command to the engine, starting the engine if necessary.
    pub(crate) fn send(&self, command: Command) -> Result<()> {
        self.handle()?.send(command).map_err(|_| errors::client_closed())
    }

    /// Calls `work` on the engine's thread, in order with the other commands.
    pub(crate) fn call(&self, work: impl FnOnce(&Rc<Engine>) + Send + 'static) -> Result<()> {
        self.send(Command::Call(Box::new(work)))
    }

    /// Runs a task that uses this client, on the engine's thread. Closing and process exit wait for it. A client that is
    /// already closed drops it.
    pub(crate) fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.call(move |engine| engine.spawn_with_commands(task)));
    }

    fn handle(&self) -> Result<&Handle> {
        self.check_fork()?;
        self.handle.get().map_or_else(|| self.start(), Ok)
    }

    pub(crate) fn check_fork(&self) -> Result<()> {
        if self.process.is_this() {
            return Ok(());
        }
        Err(ConfigError::new("this client was created before a fork and cannot be used in the child")
            .code(Code::FORKED)
            .help("connect again in the child")
            .into())
    }

    fn start(&self) -> Result<&Handle> {
        let _guard = self.starting.lock().ignore_poison();
        if self.handle.get().is_none() {
            let store = self.store.clone();
            let (handle, _opened) = thread::start(self.shared.clone(), Box::new(move || Ok(store)))?;
            return Ok(self.handle.get_or_init(|| handle));
        }
        self.handle.get().ok_or_else(errors::client_closed)
    }

    /// Returns the scheme of the store's URL.
    pub(crate) fn scheme(&self) -> &str {
        self.store_name.split(':').next().unwrap_or_default()
    }

    /// Returns whether the engine has started. Before that, no operation can be in flight.
    pub(crate) fn is_running(&self) -> bool {
        self.handle.get().is_some()
    }

    /// Runs `work` on the engine thread and returns its result.
    pub(crate) async fn on_engine<T: Send + 'static>(
        &self,
        work: impl FnOnce(Rc<Engine>) -> LocalBoxFuture<'static, T> + Send + 'static,
    ) -> Result<T> {
        let (reply, response) = oneshot::channel();
        self.start_work(Box::new(move |engine| {
            let work = work(engine);
            // The caller may have been cancelled.
            async move { drop(reply.send(work.await)) }.boxed_local()
        }))?;
        response.await.map_err(|_| errors::client_closed())
    }

    /// Sleeps on the engine thread, so that public futures do not need a timer from the caller's runtime.
    pub(crate) async fn pause(&self, duration: Duration) -> Result<()> {
        let wait = move |engine: Rc<Engine>| {
            async move { engine.clock.sleep_until(engine.clock.now().after(duration)).await }.boxed_local()
        };
        self.on_engine(wait).await
    }

    /// Sleeps for `time` by the client's clock, on any executor. Dropping the future cancels the timer.
    pub(crate) async fn sleep(&self, time: Duration) -> Result<()> {
        self.timer(time, false).await
    }

    /// Like [`sleep`](Self::sleep), but fails as every wait does when the client begins to close.
    pub(crate) async fn sleep_while_open(&self, time: Duration) -> Result<()> {
        self.timer(time, true).await
    }

    async fn timer(&self, time: Duration, fails_on_close: bool) -> Result<()> {
        let (mut reply, elapsed) = oneshot::channel();
        self.send(Command::Run(Box::new(move |engine| {
            async move {
                tokio::select! {
                    () = engine.sleep_until(engine.clock.now().after(time)) => drop(reply.send(())),
                    () = engine.closing.cancelled(), if fails_on_close => {}
                    () = reply.closed() => {}
                }
            }
            .boxed_local()
        })))?;
        elapsed.await.map_err(|_| errors::client_closed())
    }

    /// Runs a store request on the engine thread, bounded by the client's timeout.
    pub(crate) async fn request<T: Send + 'static>(
        &self,
        op: Op,
        name: Option<LockName>,
        work: impl FnOnce(Arc<dyn Store>) -> BoxFuture<'static, Result<T>> + Send + 'static,
    ) -> Result<T> {
        let work = move |engine: Rc<Engine>| {
            async move {
                let work = work(engine.store.clone());
                engine.call(op, name.as_ref(), engine.shared.timeout, work).await
            }
            .boxed_local()
        };
        self.on_engine(work).await?
    }

    /// Like `request`, for read-only requests. Retries until the client's timeout, as claims do, to ride out
    /// a leader election or a restart of the store.
    pub(crate) async fn request_with_retry<T: Send + 'static>(
        &self,
        op: Op,
        name: Option<LockName>,
        work: impl Fn(Arc<dyn Store>) -> BoxFuture<'static, Result<T>> + Send + 'static,
    ) -> Result<T> {
        let work = move |engine: Rc<Engine>| {
            async move { engine.call_with_retries(op, name.as_ref(), || work(engine.store.clone())).await }
                .boxed_local()
        };
        self.on_engine(work).await?
    }
}

impl Leasehold {
    /// Opens the store at `url` with the default [`Builder`] settings.
    ///
    /// It succeeds while a server is down, so that a program can start before its store. The first request then fails.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid, the store's Cargo feature is not enabled, or the store fails
    /// to open. Also fails if `LEASEHOLD_NAMESPACE` is set, because such a client must state its
    /// [namespace](Builder::namespace).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the store.
    pub async fn connect(url: &str) -> Result<Self> {
        Self::builder().connect(url).await
    }

    /// Opens the store named by the environment and the configuration files of the `leasehold` command.
    ///
    /// A lock takes `ttl`, `grace`, `fair` and `note` from their rules. A [job](Self::job) takes the keys of jobs
    /// too. Keys that choose an exit code or supervise a process apply only to the command.
    ///
    /// The order of precedence is: environment variables (`LEASEHOLD_STORE`, `LEASEHOLD_NAMESPACE`,
    /// `LEASEHOLD_CONFIG` and so on), `$XDG_CONFIG_HOME/leasehold/config.toml`, `/etc/leasehold/config.toml`.
    /// If none names a store, the host's default SQLite file is used. An attempt to name one that selects none, such
    /// as an empty `LEASEHOLD_STORE`, is an error.
    ///
    /// # Errors
    ///
    /// Same as [`connect`](Self::connect). Also fails if a setting is invalid, or if the store does not cover
    /// the configured `scope`. A lock that a rule assigns to another store fails when it is acquired.
    ///
    /// # Cancel safety
    ///
    /// Same as [`connect`](Self::connect).
    pub async fn from_env() -> Result<Self> {
        Self::configured(Self::builder(), None, None).await
    }

    pub(crate) async fn configured(
        builder: Builder,
        namespace: Option<String>,
        timeout: Option<Duration>,
    ) -> Result<Self> {
        let config = Config::load_for(&builder.variables)?;
        let store = config.store(None)?;
        Self::with_config(builder, config, store, namespace, timeout).await
    }

    pub(crate) async fn with_config(
        builder: Builder,
        config: Config,
        store: StoreChoice,
        namespace: Option<String>,
        timeout: Option<Duration>,
    ) -> Result<Self> {
        let builder =
            builder.namespace(namespace.unwrap_or_else(|| config.namespace().value)).history_rules(&config);
        let timeout = timeout.or((store.timeout.origin != Origin::Default).then_some(store.timeout.value));
        let mut client = timeout.into_iter().fold(builder, Builder::timeout).open(store.url).await?;
        if let Some(scope) = config.scope() {
            scope.value.check(client.capabilities().reach, client.store())?;
        }
        client.config = Some(Arc::new(config));
        Ok(client)
    }

    /// Creates a client with a new in-memory store, for tests and for locks within one process.
    #[must_use]
    pub fn memory() -> Self {
        Self::builder().memory()
    }

    /// Returns a builder for a client with custom settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the features that the store supports.
    #[must_use]
    pub fn capabilities(&self) -> &Capabilities {
        &self.client.capabilities
    }

    /// Returns the least TTL with which a running command survives a failover of the store's servers, if they have their
    /// default settings. It is `None` for a store that does not fail over by itself, which may show only after a request.
    #[must_use]
    pub fn failover_ttl(&self) -> Option<Duration> {
        self.client.store.failover_ttl()
    }

    /// Returns the store's URL for display, without secrets.
    #[must_use]
    pub fn store(&self) -> &str {
        &self.client.store_name
    }

    /// Returns this client's identity, as other clients see it.
    #[must_use]
    pub fn owner(&self) -> &Owner {
        &self.client.shared.owner
    }

    /// Returns the namespace that is prefixed to every lock name, or an empty string if there is none.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the clock that this client uses for lease expiry.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.client.shared.clock
    }

    /// Returns the path of the store file if connecting created it. Use this to warn a user who expected an
    /// existing, shared store.
    #[must_use]
    pub fn created_store(&self) -> Option<&str> {
        self.client.created.as_deref()
    }

    /// Returns what the store finds unsafe about its settings, without a request.
    pub(crate) fn store_warnings(&self) -> Vec<leasehold_core::Check> {
        self.client.store.doctor().map(leasehold_core::Doctor::warnings).unwrap_or_default()
    }

    /// Returns each of those warnings as one line, with its advice.
    pub(crate) fn store_warning_lines(&self) -> Vec<String> {
        let line =
            |check: leasehold_core::Check| format!("{}; {}", check.says, check.fix.unwrap_or_default());
        self.store_warnings().into_iter().map(line).collect()
    }

    /// Returns a duplicate of this client's liveness file descriptor, or `None` if the store does not use
    /// one.
    ///
    /// The kernel reports the client as alive, and its [`anchored`](crate::Lock::anchored) locks stay held,
    /// while any process has a copy open. The descriptor is close-on-exec by default.
    ///
    /// # Errors
    ///
    /// Returns an error if the descriptor cannot be duplicated.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn liveness_fd(&self) -> Result<Option<LivenessHandle>> {
        self.client
            .request(Op::Open, None, |store| async move { store.liveness_handle().await }.boxed())
            .await
    }
}

impl fmt::Debug for Leasehold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leasehold").field("store", &self.store()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("store", &self.store_name).finish_non_exhaustive()
    }
}
