//! Checks the nodes of a Redlock quorum when they connect: each is a distinct server, and all clients use the
//! same node list. Each node stores the lists that clients connect with. Also measures the time that connecting takes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Check, Code, Endpoint, StoreErrorKind, fault};
use redis::Value;

use crate::config::DEFAULT_PORT;
use crate::error::{Failure, Result};
use crate::schema::reply::Reply;

const NAME: &str = "members";
/// The round trips of TCP, TLS and the login. `node_timeout` limits one round trip, so connecting gets a multiple of it.
pub(crate) const OPEN_ROUND_TRIPS: u32 = 4;
/// The round trips of a whole connection attempt, including the handshake.
pub(crate) const CONNECT_ROUND_TRIPS: u32 = 2 * OPEN_ROUND_TRIPS;

/// One client's node list, and the conflicting lists that its nodes report.
#[derive(Debug, Clone)]
pub(crate) struct Membership(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    key: String,
    list: String,
    epoch: u32,
    peers: Peers,
    /// The lists of other clients, by the node that reported them.
    others: Mutex<BTreeMap<String, BTreeSet<String>>>,
}

impl Membership {
    /// Creates the list of `hosts` for `epoch`. Clients with the same key prefix belong to the same quorum.
    pub(crate) fn new(hosts: &[Endpoint], prefix: &str, epoch: u32) -> Self {
        let host = |host: &Endpoint| {
            format!("{}:{}", host.host.to_ascii_lowercase(), host.port.unwrap_or(DEFAULT_PORT))
        };
        let hosts: BTreeSet<String> = hosts.iter().map(host).collect();
        let list = hosts.into_iter().collect::<Vec<_>>().join(",");
        Self(Arc::new(Inner {
            key: format!("leasehold:quorum:{prefix}"),
            list,
            epoch,
            peers: Peers::default(),
            others: Mutex::default(),
        }))
    }

    /// Records a node's `run_id`. Fails if another node is the same server.
    pub(crate) fn register_node(&self, label: &str, run_id: &str) -> Result<()> {
        self.0.peers.register_node(label, run_id)
    }

    /// Returns the keys and arguments for the `QUORUM_MEMBERS` script.
    pub(crate) fn script_input(&self) -> ([String; 1], [Vec<u8>; 2]) {
        ([self.0.key.clone()], [self.0.list.clone().into(), self.0.epoch.to_string().into()])
    }

    /// Processes a node's response. Fails if the node knows a newer epoch, so that it does not vote for an
    /// outdated client.
    pub(crate) fn record_reply(&self, node: &str, reply: Value) -> Result<()> {
        let Inner { list, epoch, others, .. } = &*self.0;
        let mut fields = Reply::new(reply)?.strings()?.into_iter();
        let newest_epoch: u32 =
            fields.next().and_then(|newest_epoch| newest_epoch.parse().ok()).unwrap_or_default();
        let newest = fields.next().unwrap_or_default();
        if newest_epoch > *epoch && !fault!("quorum_accepts_stale_node_list") {
            let message = format!(
                "the node list has changed: epoch {newest_epoch} has {newest}; this client has epoch {epoch} with {list}"
            );
            let help = format!("give this client the new node list and epoch={newest_epoch}");
            return Err(Failure::new(StoreErrorKind::Denied, message).help(help));
        }
        let mut others = others.lock().ignore_poison();
        others.insert(node.to_owned(), fields.collect());
        Ok(())
    }

    /// Checks whether all recent clients use the same list.
    pub(crate) fn check(&self) -> Check {
        let Inner { list, epoch, others, .. } = &*self.0;
        let others = others.lock().ignore_poison();
        let lists: BTreeSet<&String> = others.values().flatten().collect();
        if lists.is_empty() {
            return Check::ok(
                NAME,
                format!("all clients seen in the last day use the same nodes (epoch {epoch})"),
            );
        }
        let lists: Vec<_> = lists.into_iter().map(String::as_str).collect();
        let says = format!(
            "in the last day a client used a different node list: {}; this client has {list}. Two lists may have \
             majorities that do not overlap",
            lists.join(" and ")
        );
        let fix = "give all clients an identical node list, and raise epoch= whenever it changes \
                   (`leasehold explain LH0110` has the steps)";
        Check::warning(NAME, Code::QUORUM, says, fix)
    }
}

/// The time that a call to a node gets in addition to `node_timeout`.
#[derive(Debug, Default)]
pub(crate) struct ExtraTime(Mutex<Duration>);

impl ExtraTime {
    pub(crate) fn get(&self) -> Duration {
        *self.lock()
    }

    /// Allows for a connection attempt of up to `limit`, and for the call that waits for it.
    pub(crate) fn connecting(&self, limit: Duration) {
        *self.lock() = 2 * limit;
    }

    /// Allows for calls of several round trips, such as one that must load its script. Connecting took several too, so
    /// this is negligible on a fast link.
    pub(crate) fn connected(&self, took: Duration) {
        *self.lock() = 2 * took;
    }

    fn lock(&self) -> MutexGuard<'_, Duration> {
        self.0.lock().ignore_poison()
    }
}

/// The `run_id` of each node in a quorum, used to detect one server under two names.
#[derive(Debug, Clone, Default)]
struct Peers(Arc<Mutex<Vec<(String, String)>>>);

impl Peers {
    /// Records a node's `run_id`. Fails if another node has the same one.
    fn register_node(&self, label: &str, run_id: &str) -> Result<()> {
        let mut nodes = self.0.lock().ignore_poison();
        let duplicate =
            nodes.iter().find(|(other, id)| other != label && id == run_id).map(|(other, _)| other.clone());
        if let Some(other) = duplicate {
            let message = format!("this is the same server as {other}: it has only one vote");
            return Err(Failure::new(StoreErrorKind::Unavailable, message)
                .help("list servers that are independent of each other"));
        }
        nodes.retain(|(other, _)| other != label);
        nodes.push((label.to_owned(), run_id.to_owned()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_one_server_under_two_names() {
        let peers = Peers::default();
        peers.register_node("one", "x").unwrap();
        peers.register_node("one", "x").unwrap();
        peers.register_node("two", "x").unwrap_err();
        peers.register_node("one", "y").unwrap();
        peers.register_node("two", "x").unwrap();
    }
}
