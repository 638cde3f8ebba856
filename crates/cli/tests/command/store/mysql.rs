//! A MariaDB or MySQL server.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::mysql::{Mysqld, query};

use super::{Capabilities, Driver};

pub(crate) const MARIADB: Capabilities = Capabilities {
    name: "mariadb",
    start: |_| Ok(Box::new(Store(Mysqld::mariadb().start()?))),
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
    Capabilities { name: "mysql", start: |_| Ok(Box::new(Store(Mysqld::mysql().start()?))), ..MARIADB };

pub(crate) struct Store(pub(crate) Server);

impl Driver for Store {
    fn servers(&self) -> &[Server] {
        std::slice::from_ref(&self.0)
    }

    fn url_at(&self, addresses: &[SocketAddr]) -> String {
        format!("mysql://{}{}/locks", self.0.login(), addresses[0])
    }

    fn other_url(&self) -> String {
        let create = "CREATE DATABASE IF NOT EXISTS other; GRANT ALL ON other.* TO 'locks'@'127.0.0.1'";
        query(&self.0, create).unwrap();
        format!("mysql://{}{}/other", self.0.login(), self.0.address())
    }

    fn same_url(&self) -> String {
        format!("{}?timeout=2s", self.url()).replace("mysql:", "mariadb:")
    }

    fn delete_leases(&self) {
        let delete = "DELETE FROM leasehold_claim; SELECT ROW_COUNT()";
        assert_ne!(query(&self.0, delete).unwrap(), "0", "no lease is held");
    }

    fn claim_id(&self) -> String {
        let id = "SELECT LOWER(HEX(id)) FROM leasehold_claim WHERE name = 'demo' AND token IS NOT NULL";
        let id = query(&self.0, id).unwrap();
        assert_eq!(id.len(), 32, "{id:?}");
        id
    }

    fn records(&self, name: &str) -> Vec<(String, String)> {
        let all = format!("SELECT kind, body FROM leasehold_record WHERE name = '{name}' ORDER BY id");
        let all = query(&self.0, &all).unwrap();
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
        query(&self.0, &held).is_ok_and(|count| count != "0")
    }
}
