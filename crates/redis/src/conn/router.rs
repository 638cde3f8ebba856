//! Routes requests to a store's single server, or to the cluster master that owns the key's slot.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use leasehold_core::{Clock, SuspectedLoss};
use redis::{Cmd, Value};

use crate::config::{Settings, Site};
use crate::conn::cluster::route::Hops;
use crate::conn::cluster::slots::Address;
use crate::conn::cluster::{Cluster, NodeObserver};
use crate::conn::dial::Dialer;
use crate::conn::link::{Link, Live};
use crate::conn::quorum::Quorum;
use crate::error::{Fail, Result};
use crate::schema::keys::{Keys, slot};
use crate::schema::script::Script;

/// A server that the client uses.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) link: Link,
    /// An id that is unique within this process. A node that is removed and added again gets a new one.
    pub(crate) number: u64,
    /// The node's address, if it is part of a cluster.
    pub(crate) address: Option<Address>,
    /// Held while a subscription is being set up.
    pub(crate) subscribing: tokio::sync::Mutex<()>,
    /// Whether to use the broadcast channel, because shard channels are unsupported or not permitted.
    pub(crate) tells_all: AtomicBool,
}

impl Node {
    pub(crate) fn new(link: Link, address: Option<Address>) -> Arc<Self> {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        Arc::new(Self {
            link,
            number: NUMBERS.fetch_add(1, Ordering::Relaxed),
            address,
            subscribing: tokio::sync::Mutex::default(),
            tells_all: AtomicBool::new(false),
        })
    }
}

/// The servers of one store.
#[derive(Debug)]
pub(crate) enum Servers {
    One(Arc<Node>),
    Cluster(Arc<Cluster>),
}

/// The node and connection chosen for one attempt at a request.
#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) node: Arc<Node>,
    pub(crate) live: Arc<Live>,
    /// Whether this attempt follows an `ASK` redirect.
    pub(crate) asking: bool,
}

/// Rare paths are boxed, here and elsewhere, because every request's future is as large as its largest
/// branch.
impl Visit {
    /// Runs a script, given its [call](Script::call).
    pub(crate) async fn run(&self, script: &Script, call: &Cmd) -> Result<Value> {
        if self.asking {
            return Box::pin(self.node.link.call_asking(&self.live, &script.with_source(call))).await;
        }
        self.node.link.run_on(&self.live, script, call).await
    }

    /// Sends a command.
    pub(crate) async fn call(&self, command: &Cmd) -> Result<Value> {
        if self.asking {
            return Box::pin(self.node.link.call_asking(&self.live, command)).await;
        }
        self.node.link.call_on(&self.live, command).await
    }
}

/// The routing state of one request. A request that was redirected or temporarily rejected can be retried on
/// the next node.
#[derive(Debug)]
pub(crate) enum Route<'a> {
    One(&'a Arc<Node>),
    Cluster(Hops<'a>),
}

impl Route<'_> {
    /// Returns the node and connection for the next attempt.
    pub(crate) async fn here(&mut self) -> Result<Visit> {
        match self {
            Self::One(node) => {
                let live = node.link.live().await?;
                Ok(Visit { node: Arc::clone(node), live, asking: false })
            }
            Self::Cluster(hops) => Box::pin(hops.here()).await,
        }
    }

    /// Handles a failed attempt. Returns `Ok` if the request should be retried, and otherwise the error to
    /// report.
    pub(crate) async fn turn(&mut self, visit: &Visit, fail: Fail) -> Result<()> {
        match self {
            Self::One(_) => Err(fail),
            Self::Cluster(hops) => Box::pin(hops.turn(visit, fail)).await,
        }
    }
}

impl Servers {
    pub(crate) fn new(
        settings: &Settings,
        dialer: &Dialer,
        quorum: Option<Quorum>,
        clock: &Clock,
        observer: Arc<dyn NodeObserver>,
    ) -> Result<Self> {
        match &settings.site {
            Site::Cluster(seeds) => Ok(Self::Cluster(Cluster::new(settings, seeds, dialer, clock, observer))),
            _ => Ok(Self::One(Node::new(Link::new(settings, dialer, quorum, clock.clone())?, None))),
        }
    }

    /// Starts routing a request for `key`.
    pub(crate) fn route(&self, key: &str) -> Route<'_> {
        match self {
            Self::One(node) => Route::One(node),
            Self::Cluster(cluster) => Route::Cluster(Hops::new(cluster, slot(key))),
        }
    }

    /// Runs a script on the server that stores its first key.
    pub(crate) async fn run(&self, script: &Script, keys: &[String], args: &[Vec<u8>]) -> Result<Value> {
        self.visit(script, keys, args).await.map(|(_, value)| value)
    }

    /// Like [`run`](Self::run), and also returns the connection that the script ran on.
    pub(crate) async fn visit(
        &self,
        script: &Script,
        keys: &[String],
        args: &[Vec<u8>],
    ) -> Result<(Visit, Value)> {
        let mut route = self.route(keys.first().map_or("", String::as_str));
        let call = script.call_with(keys, args);
        loop {
            let visit = route.here().await?;
            match visit.run(script, &call).await {
                Err(fail) => route.turn(&visit, fail).await?,
                Ok(value) => return Ok((visit, value)),
            }
        }
    }

    /// Sends a command to the server that stores `key`.
    pub(crate) async fn call(&self, key: &str, command: &Cmd) -> Result<Value> {
        let mut route = self.route(key);
        loop {
            let visit = route.here().await?;
            match visit.call(command).await {
                Err(fail) => route.turn(&visit, fail).await?,
                done => return done,
            }
        }
    }

    /// Returns the node that stores `key`, according to the cached slot map.
    pub(crate) async fn node_of(&self, key: &str) -> Result<Arc<Node>> {
        Ok(self.route(key).here().await?.node)
    }

    /// Returns the single server, or all masters of the cluster.
    pub(crate) async fn all(&self) -> Result<Vec<Arc<Node>>> {
        match self {
            Self::One(node) => Ok(vec![node.clone()]),
            Self::Cluster(cluster) => cluster.masters().await,
        }
    }

    /// Returns whether the store is a cluster.
    pub(crate) fn is_cluster(&self) -> bool {
        matches!(self, Self::Cluster(_))
    }

    /// Returns the slot ranges without a master in the cached slot map, or `None` outside a cluster.
    pub(crate) fn uncovered(&self) -> Option<Vec<String>> {
        match self {
            Self::One(_) => None,
            Self::Cluster(cluster) => Some(cluster.uncovered()),
        }
    }

    /// Returns the slot of `key`, or `None` outside a cluster.
    pub(crate) fn slot(&self, key: &str) -> Option<u16> {
        self.is_cluster().then(|| slot(key))
    }

    /// Groups keys by slot, so that one script can use each group. Outside a cluster, all keys form one
    /// group.
    pub(crate) fn by_slot(&self, keys: Vec<String>) -> Vec<Vec<String>> {
        let mut groups: BTreeMap<Option<u16>, Vec<String>> = BTreeMap::new();
        for key in keys {
            groups.entry(self.slot(&key)).or_default().push(key);
        }
        groups.into_values().collect()
    }

    /// Returns the key of the token counter for a lock.
    pub(crate) fn tokens(&self, keys: &Keys) -> Cow<'static, str> {
        keys.tokens(self.slot(keys.plain()))
    }

    /// Waits until leases granted by any of the servers may have been lost.
    pub(crate) async fn doubt(&self) -> SuspectedLoss {
        match self {
            Self::One(node) => node.link.doubt().await,
            Self::Cluster(cluster) => cluster.doubts.next().await,
        }
    }

    /// Closes all connections.
    pub(crate) async fn close(&self) {
        match self {
            Self::One(node) => node.link.close().await,
            Self::Cluster(cluster) => cluster.close().await,
        }
    }
}
