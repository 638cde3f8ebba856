//! The blocking client.

use std::time::Duration;

use leasehold_core::{
    Capabilities, Check, Clock, Holder, LivenessHandle, LockName, Owner, Result, Snapshot, Token,
};

use super::builder::Builder;
use super::election::Election;
use super::idempotent::Idempotent;
use super::job::Job;
use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::multi::LockAll;
use super::mutex::Lock;
use super::reentrant::Scope;
use super::rwlock::RwLock;
use super::wait;
use crate::client::ledger::AsyncLedger;
use crate::client::prune::Pruned;
use crate::doctor::Baseline;
use crate::lease::ticket::LeaseTicket;
use crate::sim::OnHost;

/// A client for one store. Blocking version of [`crate::Leasehold`].
///
/// Cloning is cheap, and clones share one background thread. See the [module](super) for an example.
#[derive(Debug, Clone)]
pub struct Leasehold(crate::Leasehold);

impl Leasehold {
    /// Opens the store at `url` with the default settings.
    ///
    /// # Errors
    ///
    /// Same as the async [`Leasehold::connect`](crate::Leasehold::connect).
    pub fn connect(url: &str) -> Result<Self> {
        wait(crate::Leasehold::connect(url)).map(Self)
    }

    /// Opens the store named by the environment and the configuration files.
    ///
    /// # Errors
    ///
    /// Same as the async [`Leasehold::from_env`](crate::Leasehold::from_env).
    pub fn from_env() -> Result<Self> {
        wait(crate::Leasehold::from_env()).map(Self)
    }

    /// Creates a client with a new in-memory store.
    #[must_use]
    pub fn memory() -> Self {
        Self(crate::Leasehold::memory())
    }

    /// Returns a builder for a client with custom settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    mirror! { "Leasehold"
        wrap lock(name: impl AsRef<str>) -> Lock;
        wrap rwlock(name: impl AsRef<str>) -> RwLock;
        wrap semaphore(name: impl AsRef<str>, permits: u32) -> Lock;
        wrap lock_all(names: impl IntoIterator<Item = impl AsRef<str>>) -> LockAll;
        wrap election(name: impl AsRef<str>) -> Election;
        wrap job(name: impl AsRef<str>) -> Job;
        wrap idempotent(key: impl AsRef<str>) -> Idempotent;
        wrap scope(label: impl AsRef<str>) -> Scope;
        block_wrap resume(ticket: LeaseTicket) -> Lease;
        block_wrap take_over(ticket: LeaseTicket) -> Lease;
        block inspect(name: impl AsRef<str>) -> Result<Snapshot>;
        block inspect_many(names: &[impl AsRef<str>]) -> Result<Vec<Result<Snapshot>>>;
        block list(prefix: &str) -> Result<Vec<LockName>>;
        block prune(dry_run: bool, on_progress: impl FnMut(Pruned) + Send) -> Result<Pruned>;
        block reset() -> Result<()>;
        block checkup(ttl: Duration) -> Result<Vec<Check>>;
        block baseline(prefix: &str, concurrency: usize, duration: Duration) -> Result<Option<Baseline>>;
        block find(name: impl AsRef<str>, token: Token) -> Result<Option<LeaseTicket>>;
        block break_lease(name: impl AsRef<str>, token: Token) -> Result<Option<Holder>>;
        block break_lease_now(name: impl AsRef<str>, token: Token) -> Result<Option<Holder>>;
        block break_lease_with_cooldown(name: impl AsRef<str>, token: Token, cooldown: Duration, note: &str) -> Result<Option<Holder>>;
        block end_cooldown(name: impl AsRef<str>, by: &Owner) -> Result<bool>;
        block_owned close_within(within: Duration) -> Result<()>;
        block liveness_fd() -> Result<Option<LivenessHandle>>;
        getter capabilities() -> &Capabilities;
        getter failover_ttl() -> Option<Duration>;
        getter store() -> &str;
        getter owner() -> &Owner;
        getter namespace() -> &str;
        getter clock() -> &Clock;
        getter created_store() -> Option<&str>;
    }

    /// Runs `work` with the store's ledger. `work` is async and runs on the client's background thread.
    ///
    /// # Errors
    ///
    /// Same as the async [`Leasehold::with_ledger`](crate::Leasehold::with_ledger).
    pub fn with_ledger<T: Send + 'static>(&self, work: impl AsyncLedger<T>) -> Result<T> {
        wait(self.0.with_ledger(work))
    }

    /// Runs read-only `work` with the store's ledger, with retries.
    ///
    /// # Errors
    ///
    /// Same as the async [`Leasehold::read_ledger`](crate::Leasehold::read_ledger).
    pub fn read_ledger<T: Send + 'static>(&self, work: impl AsyncLedger<T> + Clone) -> Result<T> {
        wait(self.0.read_ledger(work))
    }

    /// Waits for pending releases, closes the store and stops the background thread.
    ///
    /// # Errors
    ///
    /// Same as the async [`Leasehold::close`](crate::Leasehold::close).
    pub fn close(self) -> Result<()> {
        wait(self.0.close())
    }
}

conversions!(Leasehold);

impl OnHost for Leasehold {
    fn owner_id(&self) -> String {
        self.0.owner_id()
    }
}
