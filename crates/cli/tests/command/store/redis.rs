//! A Redis or Valkey server.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::redis::{Redis, query};

use super::{Capabilities, Driver};

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    name: "redis",
    start: |_| Ok(Box::new(Store(Redis::default().start()?))),
    display_prefix: "redis://127.0.0.1:",
    is_server: true,
    has_queue: true,
    resolution: Duration::ZERO,
    reports_remaining: true,
    shows_expired: false,
    pushes_loss: false,
    tells_time: true,
    thread: None,
    release_calls: ["sendto(", "recvfrom("],
};

pub(crate) struct Store(pub(crate) Server);

impl Store {
    /// Sends a command and returns the raw reply.
    fn query(&self, args: &[&str]) -> String {
        query(&self.0, args).unwrap()
    }
}

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.0)
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        format!("redis://{}{}", self.0.login(), addresses[0])
    }

    fn other_url(&self) -> String {
        format!("{}/1", self.url())
    }

    fn same_url(&self) -> String {
        format!("valkey://{}{}/0?timeout=2s&prefix=lock:", self.0.login(), self.0.address())
    }

    fn delete_leases(&self) {
        assert!(delete_leases(&self.0), "no lease is held");
    }

    fn claim_id(&self) -> String {
        id_in(&self.query(&["GET", "lock:demo"])).unwrap()
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        records(&self.0, name)
    }

    fn is_held_by(&self, pid: u32) -> bool {
        self.query(&["GET", "lock:demo"]).contains(&format!("/{pid}/"))
    }
}

/// The kind and text of each record of a lock.
pub(super) fn records(server: &Server, name: &str) -> Vec<(String, String)> {
    let script = "return table.concat(redis.call('HVALS', KEYS[1]), '\\n')";
    let all = query(server, &["EVAL", script, "1", RECORDS]).unwrap();
    // Fields: time, kind, name, author, text.
    let parts = all.lines().map(|line| line.split('\u{1f}').collect::<Vec<_>>());
    let of_name = parts.filter(|parts| parts.get(2) == Some(&name));
    of_name.map(|parts| (parts[1].to_owned(), parts[4].to_owned())).collect()
}

/// Deletes the key of every lease, and returns whether there was one.
pub(super) fn delete_leases(server: &Server) -> bool {
    let reply = query(server, &["EVAL", DELETE_LEASES, "0"]).unwrap();
    assert!(reply.starts_with(':'), "{reply}");
    reply != ":0\r\n"
}

/// The claim id in the reply to a `GET` of a lock.
pub(super) fn id_in(reply: &str) -> Option<String> {
    let id = reply.split_once("\r\n")?.1.split('|').next()?;
    (id.len() == 32).then(|| id.to_owned())
}

const RECORDS: &str = "leasehold:{records}:all";
/// A Lua script that deletes all `lock:*` keys.
const DELETE_LEASES: &str = "local keys = redis.call('KEYS', 'lock:*') if #keys == 0 then return 0 end return redis.call('DEL', unpack(keys))";
