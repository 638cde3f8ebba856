//! A simulated store, hosts and clock, for testing in milliseconds how a program handles a lost lease.
//!
//! ```
//! # leasehold::doc_test(async {
//! use std::time::Duration;
//! use leasehold::sim::Sim;
//! use leasehold::{Error, Lease, Leasehold};
//!
//! /// The code under test. It runs under a lock and stops if the lease is lost.
//! async fn worker(client: Leasehold) -> Result<(), Error> {
//!     client.lock("reindex").run(async |_| std::future::pending::<()>().await).await
//! }
//!
//! let sim = Sim::new();
//! sim.cut_off(&sim.client()); // its requests no longer reach the store
//! let stopped = sim.until(worker(sim.client())).await;
//! assert!(matches!(stopped, Err(Error::Store(_))), "it never got the lock");
//!
//! sim.heal(&sim.client()).await;
//! let worker = tokio::spawn(worker(sim.client()));
//! sim.advance(Duration::from_secs(3600)).await; // the lease is renewed throughout the hour
//! assert!(!worker.is_finished());
//! sim.cut_off(&sim.client());
//! sim.advance(Duration::from_secs(31)).await; // longer than the TTL
//! assert!(matches!(worker.await, Ok(Err(Error::Lost(_)))));
//! assert!(sim.host("b").lock("reindex").try_acquire().await?.is_some(), "another host acquires it");
//! # Ok(()) });
//! ```
//!
//! # Time
//!
//! The clock moves only when the test advances it. [`Sim::advance`] steps from one timer to the next and
//! waits after each step until all clients are idle. When it returns, everything that was due has happened,
//! in order. [`Sim::until`] advances time until a future completes.
//!
//! The test's own tasks run only when their executor polls them, so await them to see their results. Other
//! clocks, such as that of `tokio::time::sleep`, do not advance; use [`Sim::sleep`] to wait in simulated
//! time.
//!
//! # Limits
//!
//! A host is a client with its own clock and connection, not a process: memory is shared and nothing is
//! killed. To inject faults in front of a real store, wrap it in a [`FaultStore`].
//!
//! This module needs no Cargo feature and adds no dependencies.

mod activity;
mod fault_store;
mod time;

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex as StdMutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Clock, MemoryStore, Owner, Store};
use tokio::sync::Mutex;

use crate::client::Leasehold;
use crate::client::builder::Builder;
use crate::engine::shared::idle::IdleCounter;
use crate::lease::Lease;
pub use fault_store::{FaultStore, InjectedFault};

/// The name of the host behind [`Sim::client`].
const DEFAULT_HOST: &str = "a";
/// Duration of a failover. It moves the store's clock past every token issued before.
const FAIL_OVER: Duration = Duration::from_millis(1);

/// A simulation with an in-memory store, any number of hosts, and a clock that moves only when
/// [advanced](Self::advance). Clones share the same simulation.
///
/// See the [module](self) for an example.
#[derive(Clone)]
pub struct Sim(Arc<World>);

struct World {
    store: MemoryStore,
    /// The store's clock, which the hosts' clocks follow unless they are frozen.
    clock: Clock,
    hosts: StdMutex<Vec<Host>>,
    delay: StdMutex<Duration>,
    /// Counts requests, responses and events, to detect when the simulation is idle.
    activity: Arc<AtomicU64>,
    /// Serializes clock advances.
    advancing: Mutex<()>,
}

#[derive(Clone)]
struct Host {
    name: String,
    client: Leasehold,
    clock: Clock,
    wire: Arc<FaultStore>,
    idle: IdleCounter,
    frozen: bool,
}

/// Identifies a simulated host. Implemented by its client and its leases.
pub trait OnHost {
    /// Returns the client's public ID: `host/pid/tag`.
    fn owner_id(&self) -> String;
}

impl OnHost for Leasehold {
    fn owner_id(&self) -> String {
        self.owner().id()
    }
}

impl OnHost for Lease {
    fn owner_id(&self) -> String {
        self.owner_id().to_owned()
    }
}

impl Default for Sim {
    fn default() -> Self {
        Self::new()
    }
}

impl Sim {
    /// Creates a simulation with an empty store, no hosts and a stopped clock.
    #[must_use]
    pub fn new() -> Self {
        let clock = Clock::frozen();
        Self(Arc::new(World {
            store: MemoryStore::with_clock(clock.clone()),
            clock,
            hosts: StdMutex::default(),
            delay: StdMutex::default(),
            activity: Arc::default(),
            advancing: Mutex::default(),
        }))
    }

    /// Returns the client of the default host, named `a`.
    #[must_use]
    pub fn client(&self) -> Leasehold {
        self.host(DEFAULT_HOST)
    }

    /// Returns the client of the host `name`, creating the host on first use. Hosts behave like processes on
    /// different machines.
    #[must_use]
    pub fn host(&self, name: &str) -> Leasehold {
        let known = self.hosts().iter().find(|host| host.name == name).map(|host| host.client.clone());
        known.unwrap_or_else(|| self.host_with(name, |builder| builder))
    }

    /// Creates a host with custom client settings, such as observers, a namespace or a timeout. The
    /// simulation sets its store, clock and owner.
    ///
    /// # Panics
    ///
    /// Panics if a host with this name already exists.
    pub fn host_with(&self, name: &str, options: impl FnOnce(Builder) -> Builder) -> Leasehold {
        let mut hosts = self.hosts();
        assert!(
            hosts.iter().all(|host| host.name != name),
            "the host {name} already exists: call host_with before its first use"
        );
        let clock = Clock::frozen();
        clock.advance(Duration::from_nanos(u64::try_from(self.0.clock.ahead_nanos()).unwrap_or(0)));
        // The wire uses the host's clock, which advances after the store's, so a delayed response cannot
        // arrive before the delay has passed on the host.
        let wire = FaultStore::new(Arc::new(self.0.store.clone()), clock.clone(), self.0.activity.clone());
        wire.delay(*self.0.delay.lock().ignore_poison());
        let wire = Arc::new(wire);
        let idle = IdleCounter::default();
        let number = u32::try_from(hosts.len()).unwrap_or(0);
        let owner = Owner {
            host: name.to_owned(),
            user: "sim".to_owned(),
            pid: 1000 + number,
            program: "sim".to_owned(),
            tag: format!("{number:04}"),
        };
        let builder =
            options(Leasehold::builder()).owner(owner).clock(clock.clone()).idle_counter(idle.clone());
        let builder = builder.observer(Arc::new(activity::EventCounter(self.0.activity.clone())));
        let client = builder.with_totals().store(wire.clone());
        hosts.push(Host { name: name.to_owned(), client: client.clone(), clock, wire, idle, frozen: false });
        client
    }

    /// Returns the store's clock. Only the simulation should advance it.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Partitions this host from the store. Requests and responses are held until the host is
    /// [healed](Self::heal).
    ///
    /// # Panics
    ///
    /// Panics if the host is not part of this simulation, as do the other methods that take a host.
    pub fn cut_off(&self, host: &impl OnHost) {
        self.find(host).wire.cut();
    }

    /// Blocks this host's renewals while other requests still succeed, as in a program whose renewals are
    /// starved.
    pub fn pause_renewals(&self, host: &impl OnHost) {
        self.find(host).wire.pause_renewals();
    }

    /// Freezes this host: its clock stops and its requests are held. Like a suspended process, it considers
    /// its leases valid until it is [healed](Self::heal) and sees the elapsed time.
    pub fn freeze(&self, host: &impl OnHost) {
        self.find(host).wire.freeze();
        let id = host.owner_id();
        for host in self.hosts().iter_mut().filter(|host| host.client.owner().id() == id) {
            host.frozen = true;
        }
    }

    /// Executes this host's next `times` requests but drops their responses.
    pub fn lose_replies(&self, host: &impl OnHost, times: u32) {
        self.find(host).wire.lose_replies(times);
    }

    /// Returns the connection between this host and the store, for injecting other faults.
    #[must_use]
    pub fn faults(&self, host: &impl OnHost) -> Arc<FaultStore> {
        self.find(host).wire
    }

    /// Delays every response to every host by `each`.
    pub fn delay(&self, each: Duration) {
        *self.0.delay.lock().ignore_poison() = each;
        for host in self.hosts().iter() {
            host.wire.delay(each);
        }
    }

    /// Heals this host by clearing its faults. Held requests proceed, and a frozen host's clock jumps to the
    /// current time.
    ///
    /// # Cancel safety
    ///
    /// The host is healed even if the future is dropped after its first poll.
    pub async fn heal(&self, host: &impl OnHost) {
        let Host { wire, clock, .. } = self.find(host);
        let id = host.owner_id();
        for host in self.hosts().iter_mut().filter(|host| host.client.owner().id() == id) {
            host.frozen = false;
        }
        clock.advance(self.0.clock.now().since(clock.now()));
        wire.heal();
        wire.delay(*self.0.delay.lock().ignore_poison());
        self.settle().await;
    }

    /// Expires this lease, for its holder and in the store, by advancing time while its renewals fail.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, time may have partly advanced, and the lease's renewals may keep failing.
    pub async fn expire(&self, lease: &Lease) {
        let wire = self.find(lease).wire;
        wire.unrenewed(lease.name(), true);
        while let Ok(snapshot) = self.0.store.inspect(lease.name()).await
            && let Some(holder) = snapshot.holders.iter().find(|held| held.token == Some(lease.token()))
        {
            self.advance(holder.left).await;
        }
        wire.unrenewed(lease.name(), false);
    }

    /// Ends this lease in the store. Its holder finds out at the next renewal.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may have been ended.
    pub async fn break_lease(&self, lease: &Lease) {
        let wire = self.find(lease).wire;
        // The in-memory store cannot fail.
        drop(wire.end(lease.name(), lease.token(), lease.client().clock()).await);
        self.settle().await;
    }

    /// Simulates a failover that loses all data: the store comes back empty after 1 ms.
    ///
    /// Holders find out at their next renewal, and other clients can acquire their locks before that. Tokens
    /// still increase, because they are derived from the clock.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the failover may have happened.
    pub async fn fail_over(&self) {
        self.fail_over_losing(Duration::MAX).await;
    }

    /// Like [`fail_over`](Self::fail_over), but to a replica that lacks only the grants, queue entries and
    /// markers of the last `lost`. Releases are not undone.
    ///
    /// # Cancel safety
    ///
    /// Same as [`fail_over`](Self::fail_over).
    pub async fn fail_over_losing(&self, lost: Duration) {
        self.advance(FAIL_OVER).await;
        self.0.store.forget(lost.saturating_add(FAIL_OVER));
        self.settle().await;
    }

    fn hosts(&self) -> MutexGuard<'_, Vec<Host>> {
        self.0.hosts.lock().ignore_poison()
    }

    fn find(&self, host: &impl OnHost) -> Host {
        let id = host.owner_id();
        let found = self.hosts().iter().find(|host| host.client.owner().id() == id).cloned();
        found.unwrap_or_else(|| panic!("{id} is not a host of this simulation: create it with Sim::host"))
    }
}

impl fmt::Debug for Sim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts: Vec<String> = self.hosts().iter().map(|host| host.name.clone()).collect();
        f.debug_struct("Sim").field("hosts", &hosts).finish_non_exhaustive()
    }
}
