//! Redis Cluster support: tracks the nodes and the slot map.
//!
//! Each node has its own `Link`, with the same timeouts, role check and data-loss detection as a single
//! server. The client library's cluster connection is not used, because it resends requests implicitly and
//! offers no way to discard a silent connection.

pub(crate) mod route;
pub(crate) mod slots;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leasehold_core::{Clock, StoreErrorKind, SuspectedLoss, fault};

use crate::config::{Place, Settings, Site, Tls};
use crate::conn::dial::Dialer;
use crate::conn::link::{Doubts, Link};
use crate::conn::router::Node;
use crate::error::{Fail, Result};

use self::slots::{Address, Change, Slots};

/// How long to wait for a slot map before also asking the next node.
const NEXT_ONE: Duration = Duration::from_millis(100);
/// The minimum interval between background refreshes of the slot map.
const RELEARN: Duration = Duration::from_secs(1);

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
    pub(crate) doubts: Arc<Doubts>,
    dialer: Dialer,
    observer: Arc<dyn NodeObserver>,
    known: Mutex<Known>,
    learning: tokio::sync::Mutex<()>,
    attempts: AtomicU64,
    relearning: AtomicBool,
}

#[derive(Debug)]
struct Known {
    slots: Slots,
    nodes: HashMap<Address, Arc<Node>>,
    /// The error from the last slot map refresh, if it failed.
    failed: Option<Fail>,
}

impl Cluster {
    pub(crate) fn new(
        settings: &Settings,
        seeds: &[Place],
        dialer: &Dialer,
        clock: &Clock,
        observer: Arc<dyn NodeObserver>,
    ) -> Arc<Self> {
        let tls = match seeds.first() {
            Some(Place::Tcp { tls, .. }) => tls.clone(),
            _ => None,
        };
        Arc::new(Self {
            settings: settings.clone(),
            tls,
            seeds: seeds.iter().filter_map(Address::of).collect(),
            clock: clock.clone(),
            doubts: Arc::default(),
            dialer: dialer.clone(),
            observer,
            known: Mutex::new(Known { slots: Slots::nobodys(), nodes: HashMap::new(), failed: None }),
            learning: tokio::sync::Mutex::default(),
            attempts: AtomicU64::new(0),
            relearning: AtomicBool::new(false),
        })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the timeout for one request.
    pub(crate) fn limit(&self) -> Duration {
        self.settings.timeout
    }

    /// Returns the node at `address`, creating it if necessary.
    fn node(&self, address: &Address) -> Result<Arc<Node>> {
        if let Some(node) = self.known().nodes.get(address) {
            return Ok(node.clone());
        }
        let node = Node::new(self.link(address)?, Some(address.clone()));
        Ok(self.known().nodes.entry(address.clone()).or_insert(node).clone())
    }

    fn link(&self, address: &Address) -> Result<Link> {
        let Address { host, port } = address.clone();
        let site = Site::Fixed(Place::Tcp { host, port, tls: self.tls.clone() });
        let settings = Settings { label: address.to_string(), site, ..self.settings.clone() };
        Ok(Link::new(&settings, &self.dialer, None, self.clock.clone())?.doubting(&self.doubts))
    }

    /// Returns the owner of a slot, according to the cached slot map.
    fn owner(&self, slot: u16) -> Option<Address> {
        self.known().slots.owner(slot).cloned()
    }

    /// Returns the slot ranges that have no master in the cached slot map.
    pub(crate) fn uncovered(&self) -> Vec<String> {
        let slots = self.known().slots.clone();
        if slots.is_empty() { Vec::new() } else { slots.uncovered() }
    }

    /// Refreshes the slot map and returns all masters that own slots.
    pub(crate) async fn masters(self: &Arc<Self>) -> Result<Vec<Arc<Node>>> {
        self.learn(None).await?;
        let masters = self.known().slots.masters();
        masters.iter().map(|address| self.node(address)).collect()
    }

    /// Applies a `MOVED` redirect and refreshes the slot map, because other slots may have moved too.
    fn moved(self: &Arc<Self>, slot: u16, to: Address) {
        let change = self.known().slots.moved(slot, to);
        if change == Change::Promoted && !fault!("cluster_doubts_nothing") {
            self.doubts.raise(SuspectedLoss::Replaced);
        }
        if change != Change::None {
            self.relearn(None);
        }
    }

    /// Refreshes the slot map in the background, unless a refresh is running or has just finished.
    fn relearn(self: &Arc<Self>, avoid: Option<Address>) {
        if self.relearning.swap(true, Ordering::SeqCst) {
            return;
        }
        let cluster = Arc::downgrade(self);
        tokio::spawn(async move {
            if let Some(cluster) = cluster.upgrade() {
                drop(cluster.learn(avoid.as_ref()).await);
            }
            tokio::time::sleep(RELEARN).await;
            if let Some(cluster) = cluster.upgrade() {
                cluster.relearning.store(false, Ordering::SeqCst);
            }
        });
    }

    /// Refreshes the slot map, asking `avoid` last. Callers that waited during another refresh share its
    /// result.
    async fn learn(&self, avoid: Option<&Address>) -> Result<()> {
        let before = self.attempts.load(Ordering::SeqCst);
        let _alone = self.learning.lock().await;
        if self.attempts.load(Ordering::SeqCst) != before {
            return self.known().failed.clone().map_or(Ok(()), Err);
        }
        let told = self.ask(avoid).await;
        self.attempts.fetch_add(1, Ordering::SeqCst);
        match told {
            Ok(slots) => {
                self.adopt(slots);
                Ok(())
            }
            Err(fail) => {
                self.known().failed = Some(fail.clone());
                Err(fail)
            }
        }
    }

    fn adopt(&self, slots: Slots) {
        let mut known = self.known();
        let change = slots.since(&known.slots);
        let masters = slots.masters();
        let gone: Vec<u64> = known
            .nodes
            .iter()
            .filter(|(address, _)| !masters.contains(address))
            .map(|(_, node)| node.number)
            .collect();
        known.nodes.retain(|address, _| masters.contains(address));
        (known.slots, known.failed) = (slots, None);
        drop(known);
        for node in gone {
            self.observer.node_removed(node);
        }
        match change {
            _ if fault!("cluster_doubts_nothing") => {}
            Change::None => {}
            // A migration keeps the slot's keys, but holders verify their leases anyway.
            Change::Moved => self.doubts.raise(SuspectedLoss::Cut),
            Change::Promoted => self.doubts.raise(SuspectedLoss::Replaced),
        }
    }

    /// Fetches the slot map. Tries nodes in random order to spread the load, and asks another one whenever a
    /// node is slow to respond.
    async fn ask(&self, avoid: Option<&Address>) -> Result<Slots> {
        // Try known masters before seeds, because they may already be connected.
        let mut order = self.known().slots.masters();
        fastrand::shuffle(&mut order);
        let mut seeds = self.seeds.clone();
        fastrand::shuffle(&mut seeds);
        seeds.retain(|seed| !order.contains(seed));
        order.extend(seeds);
        order.sort_by_key(|address| Some(address) == avoid);
        let mut order = order.into_iter();
        let mut asking = FuturesUnordered::new();
        let mut failed: Option<Fail> = None;
        loop {
            if let Some(address) = order.next() {
                asking.push(self.ask_one(address));
            } else if asking.is_empty() {
                return Err(failed.unwrap_or_else(|| Fail::garbled("the cluster has no nodes")));
            }
            let more = order.len() > 0;
            tokio::select! {
                Some(told) = asking.next() => match told {
                    Ok(slots) => return Ok(slots),
                    // A permanent error is more informative than an unavailable node.
                    Err(fail) => failed = Some(match failed {
                        Some(worse) if !worse.is_away() => worse,
                        _ => fail,
                    }),
                },
                () = tokio::time::sleep(NEXT_ONE), if more => {}
            }
        }
    }

    async fn ask_one(&self, address: Address) -> Result<Slots> {
        let known = self.known().nodes.get(&address).cloned();
        let mut slots = redis::cmd("CLUSTER");
        slots.arg("SLOTS");
        let told = match known {
            Some(node) => node.link.ask_aside(&slots).await,
            None => self.link(&address)?.ask_aside(&slots).await,
        };
        let slots = told.map_err(Fail::no_cluster).and_then(|told| Slots::parse(told, &address));
        let slots = slots.map_err(|fail| fail.not_sent().at(&address))?;
        if slots.is_empty() {
            let message = "this node is not part of a cluster with assigned slots";
            return Err(Fail::new(StoreErrorKind::Unavailable, message)
                .help("create a cluster: `redis-cli --cluster create`")
                .at(&address));
        }
        Ok(slots)
    }

    /// Closes all connections.
    pub(crate) async fn close(&self) {
        let nodes = std::mem::take(&mut self.known().nodes);
        for node in nodes.into_values() {
            node.link.close().await;
        }
    }
}
