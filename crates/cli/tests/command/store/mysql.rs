//! A MariaDB or MySQL server.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::mysql::{Mysqld, query};

use super::reuse::Borrowed;
use super::{Capabilities, Driver, Started};

pub(crate) const MARIADB: Capabilities = Capabilities {
    name: "mariadb",
    start: |_| start(Mysqld::mariadb()),
    display_prefix: "mysql://127.0.0.1:",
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

pub(super) const MYSQL: Capabilities =
    Capabilities { name: "mysql", start: |_| start(Mysqld::mysql()), ..MARIADB };

/// The database that every server has.
const DATABASE: &str = "locks";

pub(crate) struct Store {
    server: Borrowed<Server>,
    database: String,
}

fn start(config: Mysqld) -> Started {
    let server = Borrowed::reused_on_request(config.flavor.tool(), || config.start())?;
    let store = Store { database: server.unused_name(DATABASE), server };
    if !store.server.is_new() {
        store.create_database(&store.database)?;
    }
    Ok(Box::new(store))
}

impl Store {
    pub(crate) fn on(server: Server) -> Self {
        Self { server: Borrowed::private(server), database: DATABASE.to_owned() }
    }

    fn create_database(&self, name: &str) -> io::Result<()> {
        let create =
            format!("CREATE DATABASE IF NOT EXISTS {name}; GRANT ALL ON {name}.* TO 'locks'@'127.0.0.1'");
        query(&self.server, &create).map(drop)
    }

    fn query(&self, sql: &str) -> io::Result<String> {
        query(&self.server, &format!("USE {}; {sql}", self.database))
    }
}

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.server)
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        format!("mysql://{}{}/{}", self.server.login(), addresses[0], self.database)
    }

    fn other_url(&self) -> String {
        let other = self.server.unused_name("other");
        self.create_database(&other).unwrap();
        format!("mysql://{}{}/{other}", self.server.login(), self.server.address())
    }

    fn same_url(&self) -> String {
        format!("{}?timeout=2s", self.url()).replace("mysql:", "mariadb:")
    }

    fn delete_leases(&self) {
        let delete = "DELETE FROM leasehold_claim; SELECT ROW_COUNT()";
        assert_ne!(self.query(delete).unwrap(), "0", "no lease is held");
    }

    fn claim_id(&self) -> String {
        let id = "SELECT LOWER(HEX(id)) FROM leasehold_claim WHERE name = 'demo' AND token IS NOT NULL";
        let id = self.query(id).unwrap();
        assert_eq!(id.len(), 32, "{id:?}");
        id
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        let all = format!("SELECT kind, body FROM leasehold_record WHERE name = '{name}' ORDER BY id");
        let all = self.query(&all).unwrap();
        all.lines()
            .filter_map(|line| line.split_once('\t'))
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .collect()
    }

    fn is_held_by(&self, pid: u32) -> bool {
        let held = format!(
            "SELECT count(*) FROM leasehold_claim WHERE name = 'demo' AND token IS NOT NULL AND pid = {pid}"
        );
        // The tables do not exist before the first request.
        self.query(&held).is_ok_and(|count| count != "0")
    }
}
