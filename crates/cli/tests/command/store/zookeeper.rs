//! A ZooKeeper server.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_harness::servers::Server;
use leasehold_harness::servers::zookeeper::{ZooKeeper, nodes, remove};
use leasehold_harness::words;

use super::{Driver, Traits};

pub(super) const TRAITS: Traits = Traits {
    name: "zookeeper",
    // The default limit of 20 ticks is shorter than the TTLs in these tests.
    start: |_| Ok(Box::new(Store(ZooKeeper::default().line("maxSessionTimeout=600000").start()?))),
    shown: "zookeeper://127.0.0.1:",
    is_server: true,
    has_ledger: true,
    resolution: Duration::ZERO,
    reports_remaining: false,
    pushes_loss: true,
    thread: None,
    release_calls: ["writev(", "recvfrom("],
};

struct Store(Server);

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.0)
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        format!("zookeeper://{}", addresses[0])
    }

    fn other_url(&self) -> String {
        format!("{}/other", self.url())
    }

    fn same_url(&self) -> String {
        format!("{}/leasehold?timeout=2s", self.url())
    }

    fn take_away(&self) {
        let line = self.line();
        assert!(!line.is_empty(), "nobody holds anything");
        for (path, _) in line {
            remove(&self.0, &path).unwrap();
        }
    }

    fn id(&self) -> String {
        let line = self.line();
        let (path, _) = line.iter().find(|(path, _)| path.starts_with("/leasehold/demo/_c_")).unwrap();
        // Works for any lock mode, and after another process has taken over the lease.
        let guid = &path.split("_c_").nth(1).unwrap()[..36];
        let id = guid.replace('-', "");
        assert_eq!(id.len(), 32, "{path:?}");
        id
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        let all = nodes(&self.0, &format!("/leasehold/%lh/record/{name}")).unwrap();
        // Fields: kind, name, author, text.
        let words = all.iter().map(|(_, value)| words::read(value.as_bytes()).unwrap());
        words.map(|words| (words[0].clone(), words[3].clone())).collect()
    }

    fn is_held_by(&self, pid: u32) -> bool {
        let line = self.line();
        let mut demo: Vec<_> = line.iter().filter(|(path, _)| path.starts_with("/leasehold/demo/")).collect();
        demo.sort_by_key(|(path, _)| path.rsplit('-').next().map(str::to_owned));
        // Fields: tenure, token, TTL, pid.
        let words = demo.first().and_then(|(_, value)| words::read(value.as_bytes()));
        words.is_some_and(|words| words.get(3) == Some(&pid.to_string()))
    }
}

impl Store {
    fn line(&self) -> Vec<(String, String)> {
        let all = nodes(&self.0, "/leasehold").unwrap().into_iter();
        all.filter(|(path, _)| path.contains("/_c_") && !path.contains("%lh")).collect()
    }
}
