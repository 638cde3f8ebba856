//! The store of a test: which kind it is, how the kinds differ, and direct access that bypasses the command.
//!
//! A new store needs a module with a [`Capabilities`] constant and a [`Driver`], and a row in [`ALL`].

mod adapter;
pub(crate) mod etcd;
mod kubernetes;
mod mongodb;
pub(crate) mod mysql;
pub(crate) mod postgres;
pub(crate) mod redis;
mod redlock;
mod reuse;
pub(crate) mod sqlite;
pub(crate) mod zookeeper;

use std::any::Any;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use leasehold_testbed::servers::{Server, StartError, or_skip};
use rustix::process::Signal;

const VARIABLE: &str = "LEASEHOLD_TEST_STORE";
const ALL: [&Capabilities; 10] = [
    &sqlite::CAPABILITIES,
    &redis::CAPABILITIES,
    &redlock::CAPABILITIES,
    &zookeeper::CAPABILITIES,
    &etcd::CAPABILITIES,
    &postgres::CAPABILITIES,
    &mysql::MARIADB,
    &mysql::MYSQL,
    &kubernetes::CAPABILITIES,
    &mongodb::CAPABILITIES,
];

type Started = Result<Box<dyn Driver>, StartError>;

/// What tests must know about a kind of store.
pub(crate) struct Capabilities {
    /// Its value for `LEASEHOLD_TEST_STORE`.
    name: &'static str,
    /// Starts one. A store without a server keeps its files in the given directory.
    start: fn(&Path) -> Started,
    /// The prefix of its name in terminal messages.
    pub(crate) display_prefix: &'static str,
    /// False for a file, which locks on one host, can be read while it is blocked, and keeps a lease for as long as a
    /// process of the command lives.
    pub(crate) is_server: bool,
    /// Whether waiters join a queue, which `status` shows and `--fair` needs.
    pub(crate) has_queue: bool,
    /// The unit in which it reports ages and remaining times.
    pub(crate) resolution: Duration,
    /// Whether `status` shows the remaining time of a lease, as opposed to its whole TTL.
    pub(crate) reports_remaining: bool,
    /// Whether a lock stays `expired` for a while before it is free. On Kubernetes, that takes 30 seconds.
    pub(crate) shows_expired: bool,
    /// Whether a holder learns of a deleted lease before its next renewal.
    pub(crate) pushes_loss: bool,
    /// Whether it has one clock that a client can read.
    pub(crate) tells_time: bool,
    /// The thread that talks to the store, if that is not the engine's.
    pub(crate) thread: Option<&'static str>,
    /// The first and the last system call of a release, as strace prints them.
    pub(crate) release_calls: [&'static str; 2],
}

/// The kind of store that `LEASEHOLD_TEST_STORE` selects.
pub(crate) fn selected() -> &'static Capabilities {
    let Ok(name) = std::env::var(VARIABLE) else { return &sqlite::CAPABILITIES };
    let known = ALL.into_iter().find(|capabilities| capabilities.name == name);
    known.unwrap_or_else(|| {
        panic!("{VARIABLE}={name}: expected one of {:?}", ALL.map(|capabilities| capabilities.name))
    })
}

/// Direct access to a running store.
pub(crate) trait Driver: Any + Send + Sync {
    /// Its servers: none for a file, several for a quorum.
    fn servers(&self) -> &[Server];
    /// Its URL if its servers were at these addresses.
    fn url_at(&self, addresses: &[SocketAddr]) -> String;
    /// The URL of a store with separate locks.
    fn other_url(&self) -> String;
    /// Another spelling of its URL.
    fn same_url(&self) -> String;
    /// Deletes all leases without notifying their holders.
    fn delete_leases(&self);
    /// The secret id of the claim that holds `demo`, in hex.
    fn claim_id(&self) -> String;
    /// The kind and text of each record of a lock.
    fn records(&self, name: &str) -> Vec<(String, String)>;
    /// Whether this process holds `demo`. Much faster than `status`.
    fn is_held_by(&self, pid: u32) -> bool;

    /// The number of processes that wait for the only held lock, if the store has no queue that `status` could show.
    fn unqueued_waiters(&self) -> Option<usize> {
        None
    }

    fn url(&self) -> String {
        self.url_at(&self.servers().iter().map(Server::address).collect::<Vec<_>>())
    }

    /// The URL of a store that cannot be reached: nothing listens on the lowest loopback ports.
    fn absent_url(&self) -> String {
        let closed = (1..).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        self.url_at(&closed.take(self.servers().len()).collect::<Vec<_>>())
    }

    /// Keeps the store from answering writes until the result is dropped. Connections stay open.
    fn block(&self) -> Blocked<'_> {
        self.servers().iter().for_each(|server| server.signal(Signal::STOP).unwrap());
        Blocked { stopped: self.servers(), _writer: None }
    }
}

pub(crate) struct Blocked<'a> {
    stopped: &'a [Server],
    _writer: Option<rusqlite::Connection>,
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        for server in self.stopped {
            let _ = server.signal(Signal::CONT);
        }
    }
}

impl Capabilities {
    /// Starts a store. Returns `None`, and reports a skip, if its server is not installed.
    pub(crate) fn try_start(&self, directory: &Path) -> Option<Box<dyn Driver>> {
        or_skip((self.start)(directory))
    }

    /// Starts a store. If its server is not installed, a process that runs one test reports a skip and exits. A
    /// process that runs several must not hide their results, so the test fails.
    pub(crate) fn start(&self, directory: &Path) -> Box<dyn Driver> {
        match (self.start)(directory) {
            Ok(driver) => driver,
            Err(missing @ StartError::Missing(_)) if std::env::args().any(|word| word == "--exact") => {
                leasehold_testbed::servers::skip(missing);
                std::process::exit(0)
            }
            Err(error) => panic!("{error}"),
        }
    }
}
