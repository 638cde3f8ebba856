//! The environment of a run: its hosts, their shared clock and their faults.

use std::any::Any;
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use leasehold::{Clock, Leasehold, Ledger, Store};
use leasehold_conformance::{Chaos, Check, Failure, FaultRates};
use tokio::sync::watch;

use super::history::ExpiryBounds;

/// The number of contending hosts. One more runs the final check.
pub(super) const HOSTS: usize = 3;
/// The client timeout.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The ttl of leases in real time.
const REAL_TTL: Duration = Duration::from_millis(400);
/// The time limit of a run in TTLs, enough for all other tasks to hold a lock in turn.
pub(super) const TIME_LIMIT_TTLS: u32 = 200;
/// The maximum step of the simulated clock.
const TICK: Duration = Duration::from_millis(60);

/// A store under test, which creates a fresh environment for each run.
pub trait Backend: Sync {
    /// Returns the display name.
    fn name(&self) -> &str;
    /// Creates a fresh environment.
    fn open(&self, seed: u64) -> impl Future<Output = Check<Environment>>;
    /// How many runs go on at once.
    fn at_once(&self) -> usize;
}

/// A host, with its own client and connection to the store.
pub struct Host {
    pub(super) number: usize,
    pub(super) client: Leasehold,
    /// The fault injector for its requests, if any.
    pub(super) chaos: Option<Arc<Chaos>>,
    pub(super) dead: watch::Sender<bool>,
}

/// All that a run needs.
pub struct Environment {
    pub(super) hosts: Vec<Host>,
    pub(super) clock: Clock,
    pub(super) ttl: Duration,
    pub(super) expiry_bounds: Option<ExpiryBounds>,
    /// The simulated time that has passed.
    pub(super) moved: Cell<Duration>,
    /// Dropped last.
    _guard: Box<dyn Any>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("number", &self.number).finish_non_exhaustive()
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scene").field("hosts", &self.hosts).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

/// An in-process store with simulated time and injected message faults.
pub struct WithFaults<F> {
    name: &'static str,
    fresh: F,
}

impl<F: Fn(Clock) -> Arc<dyn Store> + Sync> WithFaults<F> {
    /// `fresh` creates an empty store on the given clock.
    pub const fn new(name: &'static str, fresh: F) -> Self {
        Self { name, fresh }
    }
}

impl<F> fmt::Debug for WithFaults<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WithFaults").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<F: Fn(Clock) -> Arc<dyn Store> + Sync> Backend for WithFaults<F> {
    fn name(&self) -> &str {
        self.name
    }

    fn at_once(&self) -> usize {
        4
    }

    async fn open(&self, seed: u64) -> Check<Environment> {
        let clock = Clock::frozen();
        let store = (self.fresh)(clock.clone());
        let ttl = Duration::from_secs(1);
        let late = ttl.mul_f64(1.2);
        let hosts = (0..=HOSTS).map(|number| faulty_host(number, Arc::clone(&store), &clock, late, seed));
        // Each engine drains its commands before the clock advances, so it lags by a tick or two. The last
        // renewal may also be delayed.
        let lease = ttl + late + TICK * 4;
        let expiry_bounds =
            Some(ExpiryBounds { lease, claim: lease.max(leasehold_core::WAITER_TTL + TICK * 4) });
        let hosts = hosts.collect();
        Ok(Environment { hosts, clock, ttl, expiry_bounds, moved: Cell::default(), _guard: Box::new(()) })
    }
}

fn fault_rates(late: Duration) -> FaultRates {
    FaultRates { loses_reply: 8, loses_request: 4, refused: 2, late: (6, late) }
}

/// A store that is opened by its URL, in real time.
pub struct ByUrl<F> {
    name: &'static str,
    url: F,
    at_once: usize,
    ttl: Duration,
}

impl<F, G> ByUrl<F>
where
    F: Fn(u64) -> Check<(String, G)> + Sync,
    G: 'static,
{
    /// `url` returns the URL of an empty store and a guard that keeps it alive.
    pub const fn new(name: &'static str, url: F, at_once: usize) -> Self {
        Self { name, url, at_once, ttl: REAL_TTL }
    }

    /// Sets the lease TTL.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }
}

impl<F> fmt::Debug for ByUrl<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByUrl").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<F, G> Backend for ByUrl<F>
where
    F: Fn(u64) -> Check<(String, G)> + Sync,
    G: 'static,
{
    fn name(&self) -> &str {
        self.name
    }

    fn at_once(&self) -> usize {
        self.at_once
    }

    async fn open(&self, seed: u64) -> Check<Environment> {
        let (url, guard) = (self.url)(seed)?;
        let mut hosts = Vec::new();
        for number in 0..=HOSTS {
            let client = Leasehold::builder().connect(&url).await?;
            hosts.push(Host { number, client, chaos: None, dead: watch::Sender::new(false) });
        }
        let clock = hosts[0].client.clock().clone();
        let ttl = self.ttl.max(*hosts[0].client.capabilities().ttl.start());
        Ok(Environment {
            hosts,
            clock,
            ttl,
            expiry_bounds: None,
            moved: Cell::default(),
            _guard: Box::new(guard),
        })
    }
}

/// An external store in real time, with injected message faults.
pub struct RemoteWithFaults<F> {
    name: &'static str,
    open: F,
    at_once: usize,
    ttl: Duration,
}

impl<F> RemoteWithFaults<F>
where
    F: Fn(u64, Clock) -> Check<Arc<dyn Store>> + Sync,
{
    /// `open` opens a run's store, once per host.
    pub const fn new(name: &'static str, open: F, at_once: usize) -> Self {
        Self { name, open, at_once, ttl: REAL_TTL }
    }

    /// Sets the lease TTL.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }
}

impl<F> fmt::Debug for RemoteWithFaults<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FarWithFaults").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<F> Backend for RemoteWithFaults<F>
where
    F: Fn(u64, Clock) -> Check<Arc<dyn Store>> + Sync,
{
    fn name(&self) -> &str {
        self.name
    }

    fn at_once(&self) -> usize {
        self.at_once
    }

    async fn open(&self, seed: u64) -> Check<Environment> {
        let clock = Clock::system();
        let ttl = self.ttl;
        let mut hosts = Vec::new();
        for number in 0..=HOSTS {
            let store = (self.open)(seed, clock.clone())?;
            hosts.push(faulty_host(number, store, &clock, ttl.mul_f64(1.2), seed));
        }
        Ok(Environment {
            hosts,
            clock,
            ttl,
            expiry_bounds: None,
            moved: Cell::default(),
            _guard: Box::new(()),
        })
    }
}

/// Creates a host with message faults. The last host runs the final check and gets none.
fn faulty_host(number: usize, store: Arc<dyn Store>, clock: &Clock, late: Duration, seed: u64) -> Host {
    let host_seed = seed.wrapping_mul(31).wrapping_add(number as u64);
    let rates = if number < HOSTS { fault_rates(late) } else { FaultRates::default() };
    let chaos = Arc::new(Chaos::new(store, clock.clone(), rates, host_seed));
    let builder = Leasehold::builder().clock(clock.clone()).timeout(TIMEOUT);
    let client = builder.store(Arc::clone(&chaos) as Arc<dyn Store>);
    Host { number, client, chaos: Some(chaos), dead: watch::Sender::new(false) }
}

fn nothing(_: &dyn Ledger) -> BoxFuture<'_, leasehold::Result<()>> {
    async { Ok(()) }.boxed()
}

impl Environment {
    /// Advances a simulated clock forever, each time after all engines have drained their commands.
    pub(super) async fn advance_clock(&self, rng: &mut fastrand::Rng) {
        if self.clock.runs() {
            return std::future::pending().await;
        }
        loop {
            self.settle().await;
            // Yield explicitly, since closed clients respond at once.
            tokio::task::yield_now().await;
            let tick = TICK.mul_f64(rng.f64());
            self.moved.set(self.moved.get() + tick);
            self.clock.advance(tick);
        }
    }

    async fn settle(&self) {
        // The engine handles commands in order, so a response means that all earlier ones are done.
        let query = |host: &Host| {
            let client = host.client.clone();
            async move {
                // A store without a ledger, or a client that is closed, answers too.
                drop(client.with_ledger(nothing).await);
            }
        };
        join_all(self.hosts.iter().map(query)).await;
    }

    /// Ends all faults and closes all clients.
    pub(super) async fn close(&self) -> Check {
        for host in &self.hosts {
            if let Some(chaos) = &host.chaos {
                chaos.cut_off(false);
                chaos.with_odds(FaultRates::default());
            }
        }
        let mut rng = fastrand::Rng::with_seed(1);
        let close = join_all(self.hosts.iter().map(|host| host.client.clone().close()));
        tokio::select! {
            closed = close => Ok(closed.into_iter().collect::<leasehold::Result<()>>()?),
            () = self.advance_clock(&mut rng) => Ok(()),
            () = self.clock.sleep_until(self.clock.now().after(self.ttl * TIME_LIMIT_TTLS)) => {
                Err(Failure::new("an idle client did not close"))
            }
        }
    }

    /// Returns the number of injected message faults.
    pub(super) fn message_faults(&self) -> u64 {
        self.hosts.iter().filter_map(|host| host.chaos.as_ref()).map(|chaos| chaos.injected()).sum()
    }
}
