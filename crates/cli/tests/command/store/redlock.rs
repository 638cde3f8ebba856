//! A Redlock quorum of three Redis servers. It has no queue or shared locks.

use std::net::SocketAddr;

use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::nodes::{self, Nodes};
use leasehold_testbed::servers::redis::{Redis, query};

use super::{Capabilities, Driver, redis};

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    name: "redlock",
    start: |_| Ok(Box::new(Store(Nodes::start(3, &Redis::default())?))),
    display_prefix: "redlock+redis://127.0.0.1:",
    has_queue: false,
    tells_time: false,
    ..redis::CAPABILITIES
};

/// The nodes have only just started, and the machine may be busy.
const OPTIONS: &str = "?restart_delay=0s&node_timeout=2s";

struct Store(Nodes);

impl Store {
    /// The value of `demo` on each node.
    fn values(&self) -> impl Iterator<Item = String> {
        self.servers().iter().map(|server| query(server, &["GET", "lock:demo"]).unwrap())
    }
}

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        &self.0.servers
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        nodes::url(addresses.iter().map(ToString::to_string), OPTIONS)
    }

    fn other_url(&self) -> String {
        format!("{}&prefix=other:", self.url())
    }

    fn same_url(&self) -> String {
        format!("{}&prefix=lock:", self.url())
    }

    fn delete_leases(&self) {
        // A grant needs only a majority, so a node may have nothing yet.
        let deleted = self.servers().iter().filter(|server| redis::delete_leases(server)).count();
        assert!(deleted > 1, "no lease is held");
    }

    fn claim_id(&self) -> String {
        self.values().find_map(|value| redis::id_in(&value)).unwrap()
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        self.servers().iter().map(|server| redis::records(server, name)).max_by_key(Vec::len).unwrap()
    }

    fn is_held_by(&self, pid: u32) -> bool {
        self.values().filter(|value| value.contains(&format!("/{pid}/"))).count() > 1
    }

    fn unqueued_waiters(&self) -> Option<usize> {
        // The holder and each waiter have one connection that runs scripts.
        let node = &self.servers()[0];
        let clients = query(node, &["CLIENT", "LIST"]).unwrap().matches(" cmd=eval").count();
        Some(clients.saturating_sub(1))
    }
}
