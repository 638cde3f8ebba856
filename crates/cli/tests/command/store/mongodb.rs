//! A MongoDB replica set of one member.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use leasehold_testbed::servers::mongodb::{DATABASE, MongoDb, doc};
use leasehold_testbed::servers::{Port, Server, StartError};

use super::reuse::Borrowed;
use super::{Capabilities, Driver, Started, adapter};

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    name: "mongodb",
    start,
    display_prefix: "mongodb://127.0.0.1:",
    is_server: true,
    has_queue: true,
    resolution: Duration::from_millis(1),
    reports_remaining: true,
    shows_expired: false,
    pushes_loss: false,
    tells_time: true,
    thread: None,
    release_calls: ["sendto(", "recvfrom("],
};

const DEFAULT_COLLECTION: &str = "leasehold";
const USER: &str = "command";
const PASSWORD: &str = "command-secret";

struct Store {
    set: Borrowed<MongoDb>,
    collection: String,
    closed_port: Port,
}

fn start(_directory: &Path) -> Started {
    let set = Borrowed::reused_on_request(CAPABILITIES.name, start_server)?;
    let collection = set.unused_name(DEFAULT_COLLECTION);
    Ok(Box::new(Store { set, collection, closed_port: Port::reserve()? }))
}

fn start_server() -> Result<MongoDb, StartError> {
    let set = MongoDb::one_member()?;
    // The minimum. With the default of 15,000, a login is most of the work of an unoptimised command.
    set.admin("admin", doc! {"setParameter": 1, "scramSHA256IterationCount": 5000})?;
    set.add_user(USER, PASSWORD, "readWrite")?;
    Ok(set)
}

impl Store {
    /// The URL without a collection.
    fn server_url(&self, address: SocketAddr) -> String {
        self.set.url_as(&format!("{USER}:{PASSWORD}"), address)
    }

    /// The text of a document, or an empty one if it does not exist.
    fn text(&self, id: &str) -> String {
        let distinct = doc! {"distinct": &self.collection, "key": "text", "query": {"_id": id}};
        let reply = self.set.admin(DATABASE, distinct).unwrap();
        let text = reply.get_array("values").unwrap().first();
        text.map_or("", |text| text.as_str().unwrap()).to_owned()
    }
}

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        &self.set.servers
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        let url = self.server_url(addresses[0]);
        if self.set.is_new() { url } else { format!("{url}&collection={}", self.collection) }
    }

    fn other_url(&self) -> String {
        format!(
            "{}&collection={}",
            self.server_url(self.set.servers[0].address()),
            self.set.unused_name("other")
        )
    }

    fn same_url(&self) -> String {
        format!(
            "{}&collection={}&timeout=2s",
            self.server_url(self.set.servers[0].address()),
            self.collection
        )
    }

    fn absent_url(&self) -> String {
        self.url_at(&[(Ipv4Addr::LOCALHOST, self.closed_port.number()).into()])
    }

    fn delete_leases(&self) {
        let held = doc! {"_id": {"$regex": "^lock:"}, "active": true};
        let delete = doc! {"delete": &self.collection, "deletes": [{"q": held, "limit": 0}]};
        let reply = self.set.admin(DATABASE, delete).unwrap();
        assert_ne!(reply.get_i32("n").unwrap(), 0, "no lease is held");
    }

    fn claim_id(&self) -> String {
        adapter::claim_id(&self.text("lock:demo"))
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        adapter::records(&self.text(&format!("history:{name}")))
    }

    fn is_held_by(&self, pid: u32) -> bool {
        adapter::is_held_by(&self.text("lock:demo"), pid)
    }
}
