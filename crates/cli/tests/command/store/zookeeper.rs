//! A ZooKeeper server.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_testbed::encoding;
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::zookeeper::{ZooKeeper, nodes, remove, url_at};

use super::{Capabilities, Driver};

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    name: "zookeeper",
    start: |_| Ok(Box::new(Store(config().start()?))),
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
        // These load the data of version 0.1.0 or run it, and it has no SASL. Many cases share a server.
        "compat" | "extended" => config.without_login().for_many_hosts(),
        _ => config,
    }
}

pub(crate) struct Store(pub(crate) Server);

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.0)
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        url_at(&self.0, addresses[0])
    }

    fn other_url(&self) -> String {
        format!("{}/other", self.url())
    }

    fn same_url(&self) -> String {
        format!("{}/leasehold?timeout=2s", self.url())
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
        let (path, _) = entries.iter().find(|(path, _)| path.starts_with("/leasehold/demo/_c_")).unwrap();
        // Works for any lock mode, and after another process has taken over the lease.
        let guid = &path.split("_c_").nth(1).unwrap()[..36];
        let id = guid.replace('-', "");
        assert_eq!(id.len(), 32, "{path:?}");
        id
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        let all = nodes(&self.0, &format!("/leasehold/%lh/record/{name}")).unwrap();
        // Fields: kind, name, author, text.
        let fields = all.iter().map(|(_, value)| encoding::read(value.as_bytes()).unwrap());
        fields.map(|fields| (fields[0].clone(), fields[3].clone())).collect()
    }

    fn is_held_by(&self, pid: u32) -> bool {
        let entries = self.entries();
        let mut demo: Vec<_> =
            entries.iter().filter(|(path, _)| path.starts_with("/leasehold/demo/")).collect();
        demo.sort_by_key(|(path, _)| path.rsplit('-').next().map(str::to_owned));
        // Fields: tenure, token, TTL, pid.
        let fields = demo.first().and_then(|(_, value)| encoding::read(value.as_bytes()));
        fields.is_some_and(|fields| fields.get(3) == Some(&pid.to_string()))
    }
}

impl Store {
    fn entries(&self) -> Vec<(String, String)> {
        let all = nodes(&self.0, "/leasehold").unwrap().into_iter();
        all.filter(|(path, _)| path.contains("/_c_") && !path.contains("%lh")).collect()
    }
}
