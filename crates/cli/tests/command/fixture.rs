//! A temporary home directory and a store behind a fault-injecting proxy.

use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use leasehold_testbed::faults::proxy::Proxy;
use leasehold_testbed::servers::etcd::{self, Etcd};
use leasehold_testbed::servers::mysql::Mysqld;
use leasehold_testbed::servers::postgres::Postgres;
use leasehold_testbed::servers::redis::Redis;
use leasehold_testbed::servers::zookeeper::{self, ZooKeeper};
use leasehold_testbed::servers::{Server, or_skip};
use tempfile::TempDir;

use crate::tools::{self, kill_command, poll};

/// The longest wait for a condition or a process, however slow the machine is.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The binary under test. `LEASEHOLD_TEST_BINARY` selects another build, such as an earlier release.
pub(crate) fn binary() -> OsString {
    std::env::var_os("LEASEHOLD_TEST_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_leasehold").into())
}

/// A kind of store. `Mysql` is the URL scheme: [`Fixture::start`] starts MariaDB for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Sqlite,
    Redis,
    Etcd,
    Zookeeper,
    Postgres,
    Mysql,
}

fn zookeeper_config() -> ZooKeeper {
    // The default limit is shorter than the TTLs in these tests.
    let config = ZooKeeper::default().line("maxSessionTimeout=600000");
    match env!("CARGO_CRATE_NAME") {
        // These load the data of version 0.1.0 or run it, and it has no SASL. Many cases share a server.
        "compat" | "extended" => config.without_login().for_many_hosts(),
        _ => config,
    }
}

pub(crate) struct Fixture {
    kind: Kind,
    remote: Option<(Proxy, Server)>,
    home: TempDir,
}

impl Fixture {
    pub(crate) fn sqlite() -> Self {
        Self { kind: Kind::Sqlite, remote: None, home: tempfile::tempdir().unwrap() }
    }

    /// Starts a store with default settings. Returns `None`, and reports a skip, if its server is not installed.
    pub(crate) fn start(kind: Kind) -> Option<Self> {
        let server = match kind {
            Kind::Sqlite => return Some(Self::sqlite()),
            Kind::Redis => Redis::default().start(),
            Kind::Etcd => Etcd::default().start(),
            Kind::Zookeeper => zookeeper_config().start(),
            Kind::Postgres => Postgres::default().start(),
            Kind::Mysql => Mysqld::mariadb().start(),
        };
        or_skip(server).map(|server| Self::with_server(kind, server))
    }

    /// Uses a server that the test configured itself.
    pub(crate) fn with_server(kind: Kind, server: Server) -> Self {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        Self { kind, remote: Some((proxy, server)), home: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn server(&self) -> &Server {
        &self.remote.as_ref().unwrap().1
    }

    pub(crate) fn proxy(&self) -> &Proxy {
        &self.remote.as_ref().unwrap().0
    }

    /// The store's URL through the proxy. Commands use it by default.
    pub(crate) fn url(&self) -> String {
        self.url_at(self.remote.as_ref().map(|(proxy, _)| proxy.address()))
    }

    /// The store's URL without the proxy.
    pub(crate) fn direct_url(&self) -> String {
        self.url_at(self.remote.as_ref().map(|_| self.server().address()))
    }

    fn url_at(&self, address: Option<SocketAddr>) -> String {
        let login = self.remote.as_ref().map_or("", |(_, server)| server.login());
        match (self.kind, address) {
            (Kind::Sqlite, _) | (_, None) => format!("sqlite:{}", self.path("locks.db").display()),
            (Kind::Redis, Some(address)) => format!("redis://{login}{address}"),
            (Kind::Etcd, Some(address)) => etcd::url_at(self.server(), address),
            (Kind::Zookeeper, Some(address)) => zookeeper::url_at(self.server(), address),
            (Kind::Postgres, Some(address)) => format!("postgres://{login}{address}/locks"),
            (Kind::Mysql, Some(address)) => format!("mysql://{login}{address}/locks"),
        }
    }

    /// A path in the home directory, which is also every command's working directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The text of a file in the home directory; empty if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Any program, with a clean environment that selects this store. `$LH` is the binary under test.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        leasehold_testbed::signals::reset_for_children();
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("PATH", tools::path())
            .env("HOME", self.home.path())
            .env("XDG_RUNTIME_DIR", self.home.path())
            .env("LEASEHOLD_STORE", self.url())
            .env("LH", binary())
            .current_dir(self.home.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    pub(crate) fn leasehold(&self, args: &[&str]) -> Command {
        let mut command = self.command(binary());
        command.args(args);
        command
    }

    /// Starts `leasehold` in the background.
    pub(crate) fn spawn(&self, args: &[&str]) -> Process {
        Process::spawn(&mut self.leasehold(args))
    }

    /// Runs `leasehold` to its end.
    pub(crate) fn run(&self, args: &[&str]) -> Finished {
        self.spawn(args).wait()
    }
}

/// A child process that is killed when the test ends.
pub(crate) struct Process(Option<Child>);

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        Self(Some(command.spawn().unwrap()))
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.as_ref().unwrap().id()
    }

    /// Sends a signal by name, such as `TERM`.
    pub(crate) fn signal(&self, name: &str) {
        let status = kill_command().args(["-s", name, &self.pid().to_string()]).status().unwrap();
        assert!(status.success(), "kill -s {name}");
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.0.as_mut().unwrap().try_wait().unwrap().is_none()
    }

    /// Waits for the process to end. Its output must fit in the pipes.
    pub(crate) fn wait(mut self) -> Finished {
        wait_until("the process ends", || !self.is_running());
        let Output { status, stdout, stderr } = self.0.take().unwrap().wait_with_output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Finished { code: status.code(), stdout: text(stdout), stderr: text(stderr) }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[derive(Debug)]
pub(crate) struct Finished {
    /// `None` if a signal killed the process.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Polls until the condition holds.
pub(crate) fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    assert!(poll(TIMEOUT, holds), "timed out waiting until {what}");
}
