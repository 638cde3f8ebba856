//! An etcd server.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_testbed::encoding;
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::etcd::{Etcd, keys, remove, url_at};

use super::{Capabilities, Driver};

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    name: "etcd",
    start: |_| Ok(Box::new(Store(Etcd::default().start()?))),
    display_prefix: "etcd://127.0.0.1:",
    is_server: true,
    has_queue: true,
    resolution: Duration::from_secs(1),
    reports_remaining: true,
    shows_expired: false,
    pushes_loss: true,
    tells_time: false,
    thread: None,
    release_calls: ["writev(", "recvfrom("],
};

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
        format!("{}/lock?timeout=2s", self.url())
    }

    fn delete_leases(&self) {
        let entries = self.keys_under("lock/").into_iter().filter(|(key, _)| !key.starts_with("lock/~"));
        let deleted = entries.map(|(key, _)| remove(&self.0, &key).unwrap()).count();
        assert!(deleted > 0, "no lease is held");
    }

    fn claim_id(&self) -> String {
        let (_, value) = self.keys_under("lock/demo/").swap_remove(0);
        let id = encoding::read(value.as_bytes()).unwrap().swap_remove(0);
        assert_eq!(id.len(), 32, "{value:?}");
        id
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        let all = self.keys_under(&format!("lock/~record/{name}/")).into_iter();
        // Fields: kind, name, author, text.
        let fields = all.map(|(_, value)| encoding::read(value.as_bytes()).unwrap());
        fields.map(|fields| (fields[0].clone(), fields[3].clone())).collect()
    }

    fn is_held_by(&self, pid: u32) -> bool {
        let demo = self.keys_under("lock/demo/").into_iter();
        // Fields: id, tenure, lock mode (two fields), TTL, held, renewals, pid.
        demo.filter_map(|(_, value)| encoding::read(value.as_bytes())).any(|fields| {
            fields.get(1).is_some_and(|tenure| tenure != "0") && fields.get(7) == Some(&pid.to_string())
        })
    }
}

impl Store {
    fn keys_under(&self, prefix: &str) -> Vec<(String, String)> {
        let all = keys(&self.0).unwrap().into_iter();
        all.filter(|(key, _)| key.starts_with(prefix)).collect()
    }
}
