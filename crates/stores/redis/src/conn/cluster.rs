//! Redis Cluster support: tracks the nodes and the slot map.
//!
//! Each node has its own `Link`, with the same timeouts, role check and data-loss detection as a single
//! server. The client library's cluster connection is not used, because it resends requests implicitly and
//! offers no way to discard a silent connection.

pub(crate) mod route;
pub(crate) mod slots;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::Patience;
use leasehold_core::{Clock, StoreErrorKind, SuspectedLoss, fault};

use crate::config::{ServerAddr, Settings, Tls, Topology};
use crate::conn::dial::Dialer;
use crate::conn::link::{Link, LossSignals};
use crate::conn::router::Node;
use crate::error::{Failure, Result};

use self::slots::{Address, Change, Slots};

/// How long to wait for a slot map before also asking the next node.
const HEDGE_DELAY: Duration = Duration::from_millis(100);
/// The minimum interval between background refreshes of the slot map.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Receives changes of a cluster's masters.
pub(crate) trait NodeObserver: std::fmt::Debug + Send + Sync {
    /// Called when the node with this id no longer owns any slot.
    fn node_removed(&self, node: u64);
}

/// The client's view of one cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    settings: Settings,
    seeds: Vec<Address>,
    tls: Tls,
    clock: Clock,
    pub(crate) loss_signals: Arc<LossSignals>,
    pub(crate) has_connected: Arc<AtomicBool>,
    dialer: Dialer,
    observer: Arc<dyn NodeObserver>,
    view: Mutex<View>,
    /// It outlives the links, because the slot map is fetched over temporary ones.
    patience: Mutex<HashMap<Address, Arc<Patience>>>,
    refresh_lock: tokio::sync::Mutex<()>,
    attempts: AtomicU64,
    refreshing: AtomicBool,
}

#[derive(Debug)]
struct View {
    slots: Slots,
    nodes: HashMap<Address, Arc<Node>>,
    /// The error from the last slot map refresh, if it failed.
    failed: Option<Failure>,
}

impl Cluster {
    pub(crate) fn new(
        settings: &Settings,
        seeds: &[ServerAddr],
        dialer: &Dialer,
        clock: &Clock,
        observer: Arc<dyn NodeObserver>,
    ) -> Arc<Self> {
        let tls = match seeds.first() {
            Some(ServerAddr::Tcp { tls, .. }) => tls.clone(),
            _ => None,
        };
        Arc::new(Self {
            settings: settings.clone(),
            tls,
            seeds: seeds.iter().filter_map(Address::from_addr).collect(),
            clock: clock.clone(),
            loss_signals: Arc::default(),
            has_connected: Arc::default(),
            dialer: dialer.clone(),
            observer,
            view: Mutex::new(View { slots: Slots::empty(), nodes: HashMap::new(), failed: None }),
            patience: Mutex::default(),
            refresh_lock: tokio::sync::Mutex::default(),
            attempts: AtomicU64::new(0),
            refreshing: AtomicBool::new(false),
        })
    }

    fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock().ignore_poison()
    }

    fn patience(&self) -> MutexGuard<'_, HashMap<Address, Arc<Patience>>> {
        self.patience.lock().ignore_poison()
    }

    /// Returns how much longer a call may take because a node is slow.
    pub(crate) fn extra_time(&self) -> Duration {
        self.patience().values().map(|patience| patience.extra_time()).max().unwrap_or_default()
    }

    /// Returns the timeout for one request on a fast link.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Returns the node at `address`, creating it if necessary.
    fn node(&self, address: &Address) -> Result<Arc<Node>> {
        if let Some(node) = self.view().nodes.get(address) {
            return Ok(node.clone());
        }
        let node = Node::new(self.link(address)?, Some(address.clone()));
        Ok(self.view().nodes.entry(address.clone()).or_insert(node).clone())
    }

    fn link(&self, address: &Address) -> Result<Link> {
        let Address { host, port } = address.clone();
        let topology = Topology::Fixed(ServerAddr::Tcp { host, port, tls: self.tls.clone() });
        let unknown = || Arc::new(self.settings.patience.for_another_server());
        let patience = self.patience().entry(address.clone()).or_insert_with(unknown).clone();
        let settings = Settings { label: address.to_string(), topology, patience, ..self.settings.clone() };
        Ok(Link::new(&settings, &self.dialer, None, self.clock.clone())?
            .in_cluster(&self.loss_signals, &self.has_connected))
    }

    /// Returns the owner of a slot, according to the cached slot map.
    fn owner(&self, slot: u16) -> Option<Address> {
        self.view().slots.owner(slot).cloned()
    }

    /// Groups items by the owner of their slot, or by the slot itself if the cached slot map has no owner.
    pub(crate) fn split_by_owner<T>(&self, items: Vec<T>, slot: impl Fn(&T) -> u16) -> Vec<Vec<T>> {
        let view = self.view();
        let mut groups: Vec<(std::result::Result<&Address, u16>, Vec<T>)> = Vec::new();
        for item in items {
            let slot = slot(&item);
            let owner = view.slots.owner(slot).ok_or(slot);
            match groups.iter_mut().find(|(other, _)| *other == owner) {
                Some((_, group)) => group.push(item),
                None => groups.push((owner, vec![item])),
            }
        }
        groups.into_iter().map(|(_, group)| group).collect()
    }

    /// Returns the slot ranges that have no master in the cached slot map.
    pub(crate) fn uncovered_slots(&self) -> Vec<String> {
        let slots = self.view().slots.clone();
        if slots.is_empty() { Vec::new() } else { slots.uncovered_slots() }
    }

    /// Refreshes the slot map and returns all masters that own slots.
    pub(crate) async fn masters(self: &Arc<Self>) -> Result<Vec<Arc<Node>>> {
        self.refresh(None).await?;
        let masters = self.view().slots.masters();
        masters.iter().map(|address| self.node(address)).collect()
    }

    /// Applies a `MOVED` redirect and refreshes the slot map, because other slots may have moved too.
    fn moved(self: &Arc<Self>, slot: u16, to: Address) {
        let change = self.view().slots.moved(slot, to);
        if change == Change::Promoted && !fault!("cluster_ignores_failover") {
            self.loss_signals.raise(SuspectedLoss::Replaced);
        }
        if change != Change::None {
            self.refresh_in_background(None);
        }
    }

    /// Refreshes the slot map in the background, unless a refresh is running or has just finished.
    fn refresh_in_background(self: &Arc<Self>, avoid: Option<Address>) {
        if self.refreshing.swap(true, Ordering::SeqCst) {
            return;
        }
        let cluster = Arc::downgrade(self);
        tokio::spawn(async move {
            if let Some(cluster) = cluster.upgrade() {
                drop(cluster.refresh(avoid.as_ref()).await);
            }
            tokio::time::sleep(MIN_REFRESH_INTERVAL).await;
            if let Some(cluster) = cluster.upgrade() {
                cluster.refreshing.store(false, Ordering::SeqCst);
            }
        });
    }

    /// Refreshes the slot map, asking `avoid` last. Callers that waited during another refresh share its
    /// result.
    async fn refresh(&self, avoid: Option<&Address>) -> Result<()> {
        let before = self.attempts.load(Ordering::SeqCst);
        let _guard = self.refresh_lock.lock().await;
        if self.attempts.load(Ordering::SeqCst) != before {
            return self.view().failed.clone().map_or(Ok(()), Err);
        }
        let result = self.fetch_slots(avoid).await;
        self.attempts.fetch_add(1, Ordering::SeqCst);
        match result {
            Ok(slots) => {
                self.apply(slots);
                Ok(())
            }
            Err(failure) => {
                self.view().failed = Some(failure.clone());
                Err(failure)
            }
        }
    }

    fn apply(&self, slots: Slots) {
        let mut view = self.view();
        let change = slots.since(&view.slots);
        let masters = slots.masters();
        let removed: Vec<u64> = view
            .nodes
            .iter()
            .filter(|(address, _)| !masters.contains(address))
            .map(|(_, node)| node.id)
            .collect();
        view.nodes.retain(|address, _| masters.contains(address));
        view.slots = slots;
        view.failed = None;
        drop(view);
        self.patience().retain(|address, _| masters.contains(address) || self.seeds.contains(address));
        for node in removed {
            self.observer.node_removed(node);
        }
        match change {
            _ if fault!("cluster_ignores_failover") => {}
            Change::None => {}
            // A migration keeps the slot's keys, but holders verify their leases anyway.
            Change::Moved => self.loss_signals.raise(SuspectedLoss::Cut),
            Change::Promoted => self.loss_signals.raise(SuspectedLoss::Replaced),
        }
    }

    /// Fetches the slot map. Tries nodes in random order to spread the load, and asks another one whenever a
    /// node is slow to respond.
    async fn fetch_slots(&self, avoid: Option<&Address>) -> Result<Slots> {
        // Try known masters before seeds, because they may already be connected.
        let mut order = self.view().slots.masters();
        fastrand::shuffle(&mut order);
        let mut seeds = self.seeds.clone();
        fastrand::shuffle(&mut seeds);
        seeds.retain(|seed| !order.contains(seed));
        order.extend(seeds);
        order.sort_by_key(|address| Some(address) == avoid);
        let mut order = order.into_iter();
        let mut pending = FuturesUnordered::new();
        let mut failed: Option<Failure> = None;
        loop {
            if let Some(address) = order.next() {
                pending.push(self.fetch_slots_from(address));
            } else if pending.is_empty() {
                return Err(failed.unwrap_or_else(|| Failure::malformed("the cluster has no nodes")));
            }
            let more = order.len() > 0;
            tokio::select! {
                Some(result) = pending.next() => match result {
                    Ok(slots) => return Ok(slots),
                    // A permanent error is more informative than an unavailable node.
                    Err(failure) => failed = Some(match failed {
                        Some(worse) if !worse.is_unavailable() => worse,
                        _ => failure,
                    }),
                },
                () = tokio::time::sleep(HEDGE_DELAY), if more => {}
            }
        }
    }

    async fn fetch_slots_from(&self, address: Address) -> Result<Slots> {
        let node = self.view().nodes.get(&address).cloned();
        let mut slots = redis::cmd("CLUSTER");
        slots.arg("SLOTS");
        let result = match node {
            Some(node) => node.link.call_unchecked(&slots).await,
            None => self.link(&address)?.call_unchecked(&slots).await,
        };
        let slots =
            result.map_err(Failure::explain_not_cluster).and_then(|result| Slots::parse(result, &address));
        let slots = slots.map_err(|failure| failure.not_executed().at(&address))?;
        if slots.is_empty() {
            let message = "this node is not part of a cluster with assigned slots";
            return Err(Failure::new(StoreErrorKind::Unavailable, message)
                .help("create a cluster: `redis-cli --cluster create`")
                .at(&address));
        }
        Ok(slots)
    }

    /// Closes all connections.
    pub(crate) async fn close(&self) {
        let nodes = std::mem::take(&mut self.view().nodes);
        for node in nodes.into_values() {
            node.link.close().await;
        }
    }
}
