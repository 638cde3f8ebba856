//! A ZooKeeper server.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_testbed::encoding;
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::zookeeper::{ZooKeeper, nodes, remove, url_at};

use super::reuse::Borrowed;
use super::{Capabilities, Driver};

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    name: "zookeeper",
    start: |_| Ok(Box::new(Store(Borrowed::reused_on_request("zookeeper", || config().start())?))),
    display_prefix: "zookeeper://127.0.0.1:",
    is_server: true,
    has_queue: true,
    resolution: Duration::ZERO,
    reports_remaining: false,
    shows_expired: false,
    pushes_loss: true,
    tells_time: false,
    thread: None,
    release_calls: ["sendto(", "recvfrom("],
};

fn config() -> ZooKeeper {
    // The default limit is shorter than the TTLs in these tests.
    let config = ZooKeeper::default().line("maxSessionTimeout=600000");
    match env!("CARGO_CRATE_NAME") {
        // The dumps are loaded without a login. Many cases share a server.
        "compat" | "extended" => config.without_login().for_many_hosts(),
        "single_faults" => config.for_many_hosts(),
        _ => config,
    }
}

pub(crate) struct Store(Borrowed<Server>);

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.0)
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        let url = url_at(&self.0, addresses[0]);
        if self.0.is_new() { url } else { url + &self.root() }
    }

    fn other_url(&self) -> String {
        format!("{}{}", url_at(&self.0, self.0.address()), self.0.unused_name("/other"))
    }

    fn same_url(&self) -> String {
        format!("{}{}?timeout=2s", url_at(&self.0, self.0.address()), self.root())
    }

    fn delete_leases(&self) {
        let entries = self.entries();
        assert!(!entries.is_empty(), "no lease is held");
        for (path, _) in entries {
            remove(&self.0, &path).unwrap();
        }
    }

    fn claim_id(&self) -> String {
        let entries = self.entries();
        let claims = format!("{}/demo/_c_", self.root());
        let (path, _) = entries.iter().find(|(path, _)| path.starts_with(&claims)).unwrap();
        // Works for any lock mode, and after another process has taken over the lease.
        let guid = &path.split("_c_").nth(1).unwrap()[..36];
        let id = guid.replace('-', "");
        assert_eq!(id.len(), 32, "{path:?}");
        id
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        let all = nodes(&self.0, &format!("{}/%lh/record/{name}", self.root())).unwrap();
        // Fields: kind, name, author, text.
        let fields = all.iter().map(|(_, value)| encoding::read(value.as_bytes()).unwrap());
        fields.map(|fields| (fields[0].clone(), fields[3].clone())).collect()
    }

    fn is_held_by(&self, pid: u32) -> bool {
        let entries = self.entries();
        let lock = format!("{}/demo/", self.root());
        let mut demo: Vec<_> = entries.iter().filter(|(path, _)| path.starts_with(&lock)).collect();
        demo.sort_by_key(|(path, _)| path.rsplit('-').next().map(str::to_owned));
        // Fields: tenure, token, TTL, pid.
        let fields = demo.first().and_then(|(_, value)| encoding::read(value.as_bytes()));
        fields.is_some_and(|fields| fields.get(3) == Some(&pid.to_string()))
    }
}

impl Store {
    pub(crate) fn on(server: Server) -> Self {
        Self(Borrowed::private(server))
    }

    fn root(&self) -> String {
        self.0.unused_name("/leasehold")
    }

    fn entries(&self) -> Vec<(String, String)> {
        let all = nodes(&self.0, &self.root()).unwrap().into_iter();
        all.filter(|(path, _)| path.contains("/_c_") && !path.contains("%lh")).collect()
    }
}
