//! A per-test Redis server: the harness's server plus helpers for this crate's tests.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_testbed::servers as harness;
use leasehold_testbed::servers::clock::{self, FakeClock};
use leasehold_testbed::servers::redis::{self as servers, Redis};
use leasehold_testbed::servers::sentinel::{SentinelConfig, SentinelDeployment};
use leasehold_testbed::wait;
use rustix::process::Signal;

/// A server that stops on drop.
#[derive(Debug)]
pub(crate) struct Server {
    running: harness::Server,
    clock: Option<FakeClock>,
    sentinels: Option<Sentinels>,
}

/// The sentinels that monitor a server. They resolve to it until a failover.
#[derive(Debug)]
struct Sentinels {
    url: String,
    _others: SentinelDeployment,
}

impl Server {
    /// Starts a server without persistence, with these extra options.
    pub(crate) fn start(options: &[&str]) -> io::Result<Self> {
        Self::with_config(config_with(options))
    }

    /// The same without a login.
    pub(crate) fn without_login(options: &[&str]) -> io::Result<Self> {
        Self::with_config(config_with(options).without_login())
    }

    /// Starts a server with a test-controlled clock.
    pub(crate) fn with_clock(options: &[&str]) -> io::Result<Self> {
        Self::with_config(with_test_clock(config_with(options))?)
    }

    /// Starts a server with this configuration.
    pub(crate) fn with_config(redis: Redis) -> io::Result<Self> {
        let has_clock = redis.clock.is_some();
        Self::of(redis.start().map_err(io::Error::other)?, has_clock, None)
    }

    /// Starts a server with this configuration, two replicas, and three sentinels that do not fail over.
    pub(crate) fn with_sentinels(redis: Redis) -> io::Result<Self> {
        let has_clock = redis.clock.is_some();
        let config =
            SentinelConfig { redis, down_after: Duration::from_secs(600), ..SentinelConfig::default() };
        let mut deployment = SentinelDeployment::start(&config).map_err(io::Error::other)?;
        let url = deployment.url("");
        let running = deployment.servers.remove(0);
        Self::of(running, has_clock, Some(Sentinels { url, _others: deployment }))
    }

    fn of(running: harness::Server, has_clock: bool, sentinels: Option<Sentinels>) -> io::Result<Self> {
        let clock = if has_clock { Some(FakeClock::of(&running)?) } else { None };
        Ok(Self { running, clock, sentinels })
    }

    /// Returns the harness's server.
    pub(crate) fn running(&self) -> &harness::Server {
        &self.running
    }

    /// Returns the server's directory.
    pub(crate) fn dir(&self) -> &Path {
        self.running.folder()
    }

    /// Returns the path of the Unix socket.
    pub(crate) fn socket(&self) -> PathBuf {
        servers::socket(&self.running)
    }

    /// Returns the store URL for the Unix socket.
    pub(crate) fn url(&self) -> String {
        servers::socket_url(&self.running)
    }

    /// Returns the store URL that goes through the sentinels.
    pub(crate) fn sentinel_url(&self) -> &str {
        &self.sentinels.as_ref().unwrap().url
    }

    /// Opens a plain connection, as a third-party client would.
    pub(crate) fn connect(&self) -> redis::Connection {
        redis::Client::open(servers::driver_url(&self.running)).unwrap().get_connection().unwrap()
    }

    /// Sets the time, in microseconds since the Unix epoch.
    pub(crate) fn set_time(&self, micros: u64) {
        self.clock.as_ref().unwrap().set(micros).unwrap();
    }

    /// Offsets the server's clock from the machine's.
    pub(crate) fn step(&self, seconds: i64) {
        self.clock.as_ref().unwrap().step(seconds * 1_000_000_000).unwrap();
    }

    /// Sends a signal to the server.
    pub(crate) fn signal(&self, signal: Signal) {
        self.running.signal(signal).unwrap();
    }

    /// Kills the server and restarts it in the same directory. Returns once it listens; it may still be
    /// loading data.
    pub(crate) fn restart(&mut self) {
        self.running.respawn().unwrap();
        wait::until("the server listens", || {
            assert!(self.running.is_running(), "{}", self.running.log());
            UnixStream::connect(self.socket()).is_ok()
        });
    }
}

/// Returns the default test configuration plus `options`, each given as `--name` followed by its values.
fn config_with(options: &[&str]) -> Redis {
    let mut lines: Vec<String> = Vec::new();
    for option in options {
        match (option.strip_prefix("--"), lines.last_mut()) {
            (Some(name), _) => lines.push(name.to_owned()),
            (None, Some(line)) => line.extend([" ", option]),
            (None, None) => panic!("{option} belongs to no option"),
        }
    }
    Redis { lines, ..Redis::default() }
}

/// Adds a test-controlled clock to a configuration.
pub(crate) fn with_test_clock(redis: Redis) -> io::Result<Redis> {
    Ok(Redis { clock: Some(clock::library().map_err(io::Error::other)?), ..redis })
}

/// Returns the reason if no server binary is available.
pub(crate) fn skip_reason() -> Option<String> {
    harness::require("redis-server").err().map(|error| error.to_string())
}
