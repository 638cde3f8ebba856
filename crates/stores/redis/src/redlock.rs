//! The quorum store (*Redlock*): a lease is valid when a majority of independent nodes has granted it.
//!
//! `crates/stores/redis/DESIGN.md` describes the algorithm, and `docs/stores/redlock.md` its guarantees and limits.

mod batch;
mod broadcast;
mod claim;
mod doctor;
mod inspect;
mod ledger;
mod node;
mod records;
mod release;
mod renew;
mod scan;
mod servers;
mod spent;
mod split_vote;
mod sweeper;
mod unreleased;

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::quorum::majority;
use leasehold_core::store_support::{Lookup, may_remain};
use leasehold_core::{
    BatchResult, BootTime, Capabilities, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, ConfigError, Cursor,
    Direct, Doctor, Error, Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, OnResult, Op,
    Owner, Queueing, Reach, Release, ReleaseMode, Renew, Renewal, Result, Snapshot, Store, StoreUrl,
    SuspectedLoss, TokenSource, Unsupported, Wake,
};
use tokio::sync::watch;

use broadcast::{Report, node_request};
use node::{LockCache, Node};
pub use servers::RedisNodes;
use spent::Spent;
use unreleased::Unreleased;

/// Default timeout for a request to one node.
const NODE_TIMEOUT: Duration = Duration::from_millis(500);
/// The node timeout is capped at the TTL divided by this, so that most of the lease remains.
const TTL_DIVISOR: u32 = 10;
/// The time allowed for a call that makes several requests to a node, in node timeouts.
const SEVERAL_REQUESTS: u32 = 8;
/// Default maximum TTL. A node whose clock jumped is excluded from votes for this long.
const LONGEST_TTL: Duration = Duration::from_secs(10 * 60);
/// How long `close` waits for releases on slow nodes.
const CLEANUP: Duration = Duration::from_secs(1);
/// Maximum number of lock names in the cache. A cache miss costs one round trip.
const MAX_CACHED: usize = 10_000;

/// A store that combines independent stores and grants a lock when a majority of them does. It tolerates a
/// minority of nodes that crash, restart without their data, or are unreachable.
///
/// Use an odd number of nodes, at least three. They must be *independent*: a replica of another node, or a
/// node behind automatic failover, can lose grants.
///
/// Tokens increase strictly even if clocks jump or responses are late, as long as the nodes keep their
/// counters. Each claim proposes a token, a node accepts it only if it is above all that the node has
/// accepted, and any two majorities share a node.
///
/// ```no_run
/// use leasehold_core::Clock;
/// use leasehold_core::store_support::PROCESS_VARIABLES;
/// use leasehold_redis::Quorum;
///
/// let url = "redlock+redis://redis-1,redis-2,redis-3".parse()?;
/// let quorum = Quorum::open_with(&url, Clock::system(), PROCESS_VARIABLES)?;
/// # Ok::<(), leasehold_core::Error>(())
/// ```
#[derive(Clone)]
pub struct Quorum(Arc<Inner>);

struct Inner {
    nodes: Vec<Arc<Node>>,
    clock: Clock,
    node_timeout: Duration,
    extra_time: Option<ExtraTime>,
    label: String,
    capabilities: Capabilities,
    cache: Mutex<HashMap<LockName, LockCache>>,
    /// The claims granted to this client, and when each entry expires.
    granted: Mutex<HashMap<ClaimId, BootTime>>,
    spent: Spent,
    pending_pages: scan::PendingPages,
    unreleased: Arc<Unreleased>,
    /// Each background task that still withdraws or releases a claim holds a receiver.
    cleanup: watch::Sender<()>,
}

/// Configures and builds a [`Quorum`].
#[derive(Debug, Clone)]
#[must_use = "a builder does nothing until `build` is called"]
pub struct QuorumBuilder {
    nodes: Vec<Arc<dyn Store>>,
    clock: Clock,
    node_timeout: Duration,
    longest_ttl: Duration,
    label: Option<String>,
    nodes_keep_tombstones: bool,
    extra_time: Option<ExtraTime>,
}

/// Says how slow the nodes are. Their own [`extra_time`](Store::extra_time) also covers connecting to a hung one.
#[derive(Clone)]
struct ExtraTime(Arc<dyn Fn() -> Duration + Send + Sync>);

impl fmt::Debug for ExtraTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExtraTime")
    }
}

impl QuorumBuilder {
    /// Sets the client's clock. Defaults to the system clock.
    pub fn clock(self, clock: Clock) -> Self {
        Self { clock, ..self }
    }

    /// Sets the timeout for a request to one node. Defaults to 500 ms, and is capped at a tenth of the
    /// lease's TTL. A node's [`extra_time`](Store::extra_time) is added, so connecting does not count.
    pub fn node_timeout(self, node_timeout: Duration) -> Self {
        Self { node_timeout, ..self }
    }

    /// Sets the maximum TTL of a lease. Defaults to 10 minutes.
    ///
    /// A node whose clock jumped or that lost its grants is excluded from votes for this long, so a lower
    /// value lets it rejoin sooner.
    pub fn longest_ttl(self, longest_ttl: Duration) -> Self {
        Self { longest_ttl, ..self }
    }

    /// Sets the name used in error messages. Defaults to a list of the nodes.
    pub fn label(self, label: impl Into<String>) -> Self {
        Self { label: Some(label.into()), ..self }
    }

    /// Declares that `claim_fresh` and `release_settled` on the nodes have exactly the effects of `claim` and `release`,
    /// which lets the quorum use their batches.
    fn nodes_keep_tombstones(self) -> Self {
        Self { nodes_keep_tombstones: true, ..self }
    }

    /// Sets the source of the quorum's own [`extra_time`](Store::extra_time).
    fn extra_time(self, extra_time: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { extra_time: Some(ExtraTime(Arc::new(extra_time))), ..self }
    }

    /// Builds the quorum.
    ///
    /// # Errors
    ///
    /// Returns an error if the number of nodes is even or less than three, or if a node does not accept
    /// proposed tokens.
    pub fn build(self) -> Result<Quorum> {
        let Self { nodes, clock, node_timeout, longest_ttl, label, nodes_keep_tombstones, extra_time } = self;
        if nodes.len() < 3 || nodes.len().is_multiple_of(2) {
            let message = format!("cannot form a quorum of {} nodes", nodes.len());
            let help =
                "use an odd number of nodes, at least three: four tolerate no more failures than three";
            return Err(ConfigError::new(message).help(help).into());
        }
        let capabilities = common(&nodes, longest_ttl)?;
        let label = label.unwrap_or_else(|| {
            format!("quorum of {}", nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
        });
        let node = |store| Arc::new(Node::new(store, clock.clone(), longest_ttl, nodes_keep_tombstones));
        let nodes = nodes.into_iter().map(node).collect();
        Ok(Quorum(Arc::new(Inner {
            nodes,
            clock,
            node_timeout,
            extra_time,
            label,
            capabilities,
            cache: Mutex::default(),
            granted: Mutex::default(),
            spent: Spent::default(),
            pending_pages: scan::PendingPages::default(),
            unreleased: Arc::default(),
            cleanup: watch::Sender::new(()),
        })))
    }
}

/// Returns the capabilities that the quorum algorithm and all nodes support.
fn common(nodes: &[Arc<dyn Store>], longest_ttl: Duration) -> Result<Capabilities> {
    let mut capabilities = Capabilities {
        fencing: Fencing::Strong,
        // The quorum issues one token per grant and does not itself accept proposed tokens.
        token_source: TokenSource::Revision,
        lock_modes: LockModeSupport::Exclusive,
        queueing: Queueing::Never,
        expiry: Expiry::PerClaim,
        wake: Wake::Poll,
        cooldown: true,
        atomic_batch: false,
        conversion: false,
        transfer: false,
        lock_delay: true,
        reach: Reach::Fleet,
        ttl: Duration::ZERO..=longest_ttl,
    };
    for node in nodes {
        let Capabilities { fencing, token_source, cooldown, lock_delay, reach, ttl, .. } =
            node.capabilities();
        if token_source != TokenSource::Counter {
            let message = format!("{node} does not accept proposed tokens, so it cannot be a quorum node");
            return Err(ConfigError::new(message).into());
        }
        if fencing == Fencing::BestEffort {
            capabilities.fencing = Fencing::BestEffort;
        }
        capabilities.cooldown &= cooldown;
        capabilities.lock_delay &= lock_delay;
        capabilities.reach = capabilities.reach.min(reach);
        capabilities.ttl =
            *capabilities.ttl.start().max(ttl.start())..=*capabilities.ttl.end().min(ttl.end());
    }
    Ok(capabilities)
}

/// Removes outdated entries from a map that is about to grow, in amortized constant time.
fn prune<T>(map: &mut HashMap<ClaimId, T>, is_current: impl Fn(&T) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, entry| is_current(entry));
        map.reserve(map.len());
    }
}

impl Quorum {
    /// Creates the quorum of the servers in a `redlock+redis:` or `redlock+rediss:` URL. It connects at the first request.
    ///
    /// # Errors
    ///
    /// Same as [`RedisNodes::open_with`].
    pub fn open_with(url: &StoreUrl, clock: Clock, variables: Lookup<'_>) -> Result<Self> {
        let nodes = RedisNodes::open_with(url, &clock, variables)?;
        let extra_time = nodes.extra_time();
        let RedisNodes { stores, node_timeout, longest_ttl, label } = nodes;
        Self::builder(stores.into_iter().map(|store| Arc::new(store) as Arc<dyn Store>).collect())
            .clock(clock)
            .label(label)
            .nodes_keep_tombstones()
            .extra_time(extra_time)
            .node_timeout(node_timeout)
            .longest_ttl(longest_ttl)
            .build()
    }

    /// Creates a quorum of `nodes` with the default settings.
    ///
    /// # Errors
    ///
    /// Same as [`QuorumBuilder::build`].
    pub fn new(nodes: Vec<Arc<dyn Store>>) -> Result<Self> {
        Self::builder(nodes).build()
    }

    /// Returns a builder for a quorum of `nodes`.
    pub fn builder(nodes: Vec<Arc<dyn Store>>) -> QuorumBuilder {
        QuorumBuilder {
            nodes,
            clock: Clock::system(),
            node_timeout: NODE_TIMEOUT,
            longest_ttl: LONGEST_TTL,
            label: None,
            nodes_keep_tombstones: false,
            extra_time: None,
        }
    }

    fn majority_size(&self) -> usize {
        majority(self.0.nodes.len())
    }

    /// Returns the node timeout for a lease with this TTL.
    fn timeout_for(&self, ttl: Duration) -> Duration {
        self.0.node_timeout.min(ttl / TTL_DIVISOR).max(Duration::from_millis(5))
    }

    /// Returns the timeout for a call that makes several requests to a node.
    fn long_timeout(&self) -> Duration {
        self.0.node_timeout.saturating_mul(SEVERAL_REQUESTS)
    }

    fn cache(&self) -> MutexGuard<'_, HashMap<LockName, LockCache>> {
        self.0.cache.lock().ignore_poison()
    }

    /// Records a grant, so that a retry of the claim returns the same grant. The entry lasts as long as the
    /// nodes remember the ID.
    fn remember(&self, claim: &Claim) {
        let now = self.0.clock.now();
        let mut granted = self.0.granted.lock().ignore_poison();
        prune(&mut granted, |until| *until > now);
        granted.insert(claim.id, now.after(claim::id_lifetime(claim.ttl)));
    }

    fn was_granted(&self, id: ClaimId) -> bool {
        let granted = self.0.granted.lock().ignore_poison();
        granted.get(&id).is_some_and(|until| *until > self.0.clock.now())
    }

    /// Updates the cached state of a lock.
    fn update_cache(&self, name: &LockName, update: impl FnOnce(&mut LockCache)) {
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED && !cache.contains_key(name) {
            cache.clear();
        }
        update(cache.entry(name.clone()).or_default());
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Store for Quorum {
    fn capabilities(&self) -> Capabilities {
        self.0.capabilities.clone()
    }

    fn limiting_option(&self) -> Option<&str> {
        None
    }

    /// The other nodes go on without a pause.
    fn failover_ttl(&self) -> Option<Duration> {
        None
    }

    /// A quorum keeps no queue, so every grant has the full TTL.
    async fn claim(&self, claim: &Claim, _: ClaimKind) -> Result<ClaimStatus> {
        self.0.capabilities.check(claim)?;
        self.propose(claim).await
    }

    /// Every claim keeps its tombstone, because a slow node may receive it after the quorum has answered.
    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        self.claim_batch(claims, on_result).await;
    }

    async fn persist(&self, _: &Claim) -> Result<()> {
        Ok(())
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        self.release_batch(leases, on_result).await;
    }

    fn direct(&self) -> Option<&dyn Direct> {
        None
    }

    async fn claim_all(&self, _: &[Claim]) -> Result<BatchResult> {
        Err(Unsupported::here("acquiring several locks atomically").into())
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.wait(name, since).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        self.renew_on_nodes(batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        let responses = self.release_everywhere(name, id, &mode, *self.0.capabilities.ttl.end());
        self.count_releases(name, id, responses).await
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let mut responses = self.request(Op::Release, Some(name), self.0.node_timeout, |node| {
            let name = name.clone();
            let by = by.clone();
            node_request(node, async move |store| store.end_cooldown(&name, &by).await)
        });
        let mut answered = 0;
        let mut ended = false;
        let mut report = Report::default();
        while let Some((_, ended_there)) = responses.next_ok(&mut report).await {
            answered += 1;
            ended |= ended_there;
        }
        if answered < self.majority_size() {
            return Err(self.no_majority(Op::Release, Some(name), &report));
        }
        Ok(ended)
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.inspect_majority(name).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.names(prefix, after).await
    }

    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        self.scan_step(prefix, from).await
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.0.extra_time.as_ref().map_or(Duration::ZERO, |ExtraTime(extra_time)| extra_time())
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        self.silent_majority(op, name)
    }

    fn combined(&self) -> Option<&dyn leasehold_core::Combined> {
        None
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.0.nodes.iter().all(|node| node.store.ledger().is_some()).then_some(self as &dyn Ledger)
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        let mut suspicions: FuturesUnordered<_> =
            self.0.nodes.iter().map(|node| node.store.suspected_loss()).collect();
        // One replaced node does not endanger a lease: the next renewal restores the lease on it.
        match suspicions.next().await {
            Some(SuspectedLoss::Cut | SuspectedLoss::Replaced) => SuspectedLoss::Cut,
            None => std::future::pending().await,
        }
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        // A release returns once a majority has responded. A claim left on a slower node would deny other
        // clients its vote.
        self.0.clock.within(CLEANUP, self.0.cleanup.closed()).await;
        let leftovers = self.0.unreleased.on_at_least(self.blocking_minority(), self.0.clock.now());
        let mut first =
            if leftovers.is_empty() { Ok(()) } else { Err(may_remain(&self.0.label, &leftovers)) };
        for node in &self.0.nodes {
            let closed = node.store.close().await;
            first = first.and(closed);
        }
        first
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.label)
    }
}

impl fmt::Debug for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quorum").field("nodes", &self.0.nodes).finish_non_exhaustive()
    }
}
