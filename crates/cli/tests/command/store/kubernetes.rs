//! A namespace on a Kubernetes API server. It has no queue or shared locks.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold_testbed::servers::kubernetes::Kubernetes;
use leasehold_testbed::servers::{Port, Server};
use serde_json::{Value, json};

use super::reuse::Borrowed;
use super::{Capabilities, Driver, Started, adapter};

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    name: "kubernetes",
    start,
    display_prefix: "kubernetes://test-",
    is_server: true,
    has_queue: false,
    resolution: Duration::from_millis(1),
    reports_remaining: true,
    shows_expired: true,
    pushes_loss: false,
    tells_time: true,
    thread: None,
    release_calls: ["writev(", "recvfrom("],
};

/// The label selectors of the Leases that are locks, and of those with history.
const LOCKS: &str = "?labelSelector=!leasehold.io/kind";
const HISTORIES: &str = "?labelSelector=leasehold.io/kind%3Dhistory";

struct Store {
    cluster: Borrowed<Kubernetes>,
    namespace: String,
    /// The credentials of the namespace's service account.
    user: Value,
    /// Made once, because each new URL names a new kubeconfig file.
    url: String,
    closed_port: Port,
}

fn start(_directory: &Path) -> Started {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    // A start takes seconds, and some tests need dozens of stores.
    let cluster = Borrowed::reused(CAPABILITIES.name, Kubernetes::start)?;
    let namespace = format!("test-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let user = json!({"token": cluster.add_namespace(&namespace)?});
    let url = cluster.url_as(&namespace, cluster.api.address(), &user);
    Ok(Box::new(Store { cluster, namespace, user, url, closed_port: Port::reserve()? }))
}

impl Drop for Store {
    fn drop(&mut self) {
        if !self.cluster.get_mut().api.is_running() {
            self.cluster.retire();
        }
    }
}

impl Store {
    /// Sends a request for the Leases that match a selector, and returns them.
    fn leases(&self, method: &str, selector: &str) -> Vec<Value> {
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases{selector}", self.namespace);
        let list = self.cluster.admin(method, &path, "").unwrap();
        list["items"].as_array().cloned().unwrap_or_default()
    }

    /// The text of a document, or an empty one if its Lease does not exist.
    fn text(&self, selector: &str, name: &str) -> String {
        let leases = self.leases("GET", selector);
        let mut all = leases.iter().map(|lease| &lease["metadata"]);
        let found =
            all.find(|lease| lease["name"] == name || lease["annotations"]["leasehold.io/name"] == name);
        let text = found.and_then(|lease| lease["annotations"]["leasehold.io/state"].as_str());
        text.unwrap_or_default().to_owned()
    }
}

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.cluster.api)
    }

    fn url(&self) -> String {
        self.url.clone()
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        self.cluster.url_as(&self.namespace, addresses[0], &self.user)
    }

    fn other_url(&self) -> String {
        let other = format!("{}-other", self.namespace);
        let user = json!({"token": self.cluster.add_namespace(&other).unwrap()});
        self.cluster.url_as(&other, self.cluster.api.address(), &user)
    }

    fn same_url(&self) -> String {
        format!("{}&timeout=2s", self.url).replacen("kubernetes:", "k8s:", 1)
    }

    fn absent_url(&self) -> String {
        self.url_at(&[(Ipv4Addr::LOCALHOST, self.closed_port.number()).into()])
    }

    fn delete_leases(&self) {
        assert!(!self.leases("DELETE", LOCKS).is_empty(), "no lease is held");
    }

    fn claim_id(&self) -> String {
        adapter::claim_id(&self.text(LOCKS, "demo"))
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        adapter::records(&self.text(HISTORIES, name))
    }

    fn is_held_by(&self, pid: u32) -> bool {
        adapter::is_held_by(&self.text(LOCKS, "demo"), pid)
    }

    fn unqueued_waiters(&self) -> Option<usize> {
        // Each waiter has one watch.
        Some(self.cluster.lease_watches().unwrap())
    }
}
