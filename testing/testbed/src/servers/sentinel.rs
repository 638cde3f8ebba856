//! A Redis master with replicas and sentinels, for automatic and manual failovers.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold_core::Clock;
use tempfile::TempDir;

use super::certificates::{Certificates, HOST};
use super::net::Host;
use super::redis::{LOGIN, PASSWORD, Redis, password_of, query, query_socket, tls_lines};
use super::{Recipe, Server, StartError};
use crate::wait;

/// The master's name in Sentinel.
pub const NAME: &str = "main";
/// The file in each sentinel's directory that has the sentinels' password.
const PASSWORD_FILE: &str = "password";
/// A manual failover that takes longer than this is assumed to be aborted.
const FAILOVER_RETRY: Duration = Duration::from_secs(5);

/// The configuration of a Sentinel deployment.
#[derive(Debug, Clone)]
pub struct SentinelConfig {
    /// The configuration of each server. If it enables TLS or the password, so do the sentinels.
    pub redis: Redis,
    /// How many replicas the master has.
    pub replicas: usize,
    /// The number of sentinels. The quorum is half of them, rounded up.
    pub sentinels: usize,
    /// After how long a server that is silent counts as down. Sentinel's default of 30 s would dominate every
    /// failover test.
    pub down_after: Duration,
    /// The host of each server and its sentinel. Those without an entry run locally.
    pub hosts: Vec<Host>,
}

impl Default for SentinelConfig {
    fn default() -> Self {
        let redis = Redis::default();
        let down_after = Duration::from_secs(1);
        Self { redis, replicas: 2, sentinels: 3, down_after, hosts: Vec::new() }
    }
}

/// A running Sentinel deployment. The first server is the initial master.
#[derive(Debug)]
pub struct SentinelDeployment {
    /// The servers, which tests may signal or kill directly.
    pub servers: Vec<Server>,
    /// The sentinels.
    pub sentinels: Vec<Server>,
    /// The directory of the shared certificates, with TLS.
    certificates: Option<TempDir>,
}

/// Shortens Sentinel's internal periods, in milliseconds, so that failovers are quick.
const SHORT_PERIODS: &[&str] = &[
    "SENTINEL",
    "DEBUG",
    "INFO-PERIOD",
    "200",
    "ASK-PERIOD",
    "200",
    "PUBLISH-PERIOD",
    "250",
    "MIN-LINK-RECONNECT-PERIOD",
    "1000",
    "SLAVE-RECONF-TIMEOUT",
    "2000",
    "ELECTION-TIMEOUT",
    "3000",
    // A paused sentinel stays inactive for this long after it resumes.
    "TILT-PERIOD",
    "1000",
];

/// A sentinel's initial configuration. It records later changes in its own file.
#[derive(Debug)]
struct Sentinel {
    master: SocketAddr,
    quorum: usize,
    down_after: Duration,
    password: bool,
    host: Option<Host>,
    certificates: Option<PathBuf>,
}

impl Recipe for Sentinel {
    fn tool(&self) -> &'static str {
        "redis-server"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        // Sentinel keeps its state in this file, so a restart must not overwrite it.
        let file = folder.join("sentinel.conf");
        if !file.exists() {
            let Self { master, quorum, down_after, password, host: _, certificates } = self;
            let ip = peer_name(*master, certificates.is_some());
            let of = master.port();
            let mut lines = vec![format!("bind {}", self.ip())];
            match certificates {
                None => lines.push(format!("port {port}")),
                Some(certificates) => {
                    lines.push("port 0".to_owned());
                    lines.extend(tls_lines(port, certificates)?);
                    // As by default, clients need a certificate.
                    lines.push("tls-auth-clients yes".to_owned());
                    // Use host names to match the certificates. `resolve-hostnames` must precede any host
                    // name.
                    lines.push("tls-replication yes".to_owned());
                    lines.push("sentinel resolve-hostnames yes".to_owned());
                    lines.push("sentinel announce-hostnames yes".to_owned());
                    lines.push(format!("sentinel announce-ip {HOST}"));
                }
            }
            lines.extend([
                format!("unixsocket {}", socket(folder).display()),
                format!("dir {}", folder.display()),
                "daemonize no".to_owned(),
                format!("sentinel monitor {NAME} {ip} {of} {quorum}"),
                format!("sentinel down-after-milliseconds {NAME} {}", down_after.as_millis()),
                // Allow failovers in quick succession.
                format!("sentinel failover-timeout {NAME} {}", down_after.as_millis() * 3),
                format!("sentinel parallel-syncs {NAME} 2"),
            ]);
            if *password {
                lines.extend([
                    format!("requirepass {PASSWORD}"),
                    format!("sentinel auth-pass {NAME} {PASSWORD}"),
                ]);
                std::fs::write(folder.join(PASSWORD_FILE), PASSWORD)?;
            } else {
                // Without a password, it would refuse the other hosts of a test network.
                lines.push("protected-mode no".to_owned());
            }
            std::fs::write(&file, lines.join("\n") + "\n")?;
        }
        let mut command = Host::command_on(self.host.as_ref(), program);
        command.arg(file).arg("--sentinel").current_dir(folder);
        Ok(command)
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    fn is_ready(&self, folder: &Path, _port: u16) -> bool {
        let answer = query_socket(&socket(folder), self.password.then_some(PASSWORD), SHORT_PERIODS);
        answer.is_ok_and(|answer| answer.starts_with("+OK"))
    }

    fn login(&self) -> &'static str {
        if self.password { LOGIN } else { "" }
    }
}

/// Returns the name that peers use for a server: with TLS, the one in its certificate.
fn peer_name(address: SocketAddr, tls: bool) -> String {
    if tls { HOST.to_owned() } else { address.ip().to_string() }
}

fn socket(folder: &Path) -> PathBuf {
    folder.join("redis.sock")
}

impl SentinelDeployment {
    /// Starts the deployment and waits until it is [settled](Self::wait_until_stable).
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or the deployment does not settle.
    pub fn start(config: &SentinelConfig) -> Result<Self, StartError> {
        let SentinelConfig { redis, replicas, sentinels, down_after, hosts } = config;
        // Start the initial sync without waiting for more replicas.
        let mut redis = redis.clone().line("repl-diskless-sync-delay 0");
        let tls = redis.tls;
        let certificates = if redis.tls { Some(tempfile::tempdir()?) } else { None };
        let shared = certificates.as_ref().map(|folder| folder.path().to_owned());
        if tls {
            redis.certificates.clone_from(&shared);
            redis = redis
                .line("tls-replication yes")
                .line("tls-auth-clients yes")
                .line(format!("replica-announce-ip {HOST}"));
        }
        let place = |number: usize| Redis { host: hosts.get(number).cloned(), ..redis.clone() };
        let master = place(0).start()?;
        let address = master.address();
        let mut servers = vec![master];
        for number in 1..=*replicas {
            let of = format!("replicaof {} {}", peer_name(address, tls), address.port());
            servers.push(place(number).line(of).start()?);
        }
        let quorum = sentinels.div_ceil(2);
        let down_after = *down_after;
        let sentinel = |number: usize| {
            let host = hosts.get(number).cloned();
            let certificates = shared.clone();
            Sentinel { master: address, quorum, down_after, password: redis.password, host, certificates }
        };
        let sentinels =
            (0..*sentinels).map(|number| Server::start(sentinel(number))).collect::<Result<_, _>>()?;
        let deployment = Self { servers, sentinels, certificates };
        deployment.wait_until_stable()?;
        Ok(deployment)
    }

    /// Returns the store URL with `more` appended, such as `?min_replicas=1`. It has the logins, and with TLS the CA
    /// and a client certificate.
    #[must_use]
    pub fn url(&self, more: &str) -> String {
        let tls = self.certificates.is_some();
        let address = |one: &Server| format!("{}:{}", peer_name(one.address(), tls), one.address().port());
        let addresses = self.sentinels.iter().map(address).collect::<Vec<_>>().join(",");
        let files = self.certificates.as_ref().map(|folder| Certificates::of(folder.path()));
        let options = [
            files.map(|files| format!("ca={}&{}", files.ca.display(), files.identity())),
            self.password_option(),
            more.strip_prefix('?').map(str::to_owned),
        ];
        let options = options.into_iter().flatten().collect::<Vec<_>>().join("&");
        let scheme = if tls { "rediss" } else { "redis" };
        let login = self.sentinels[0].login();
        format!("{scheme}+sentinel://{login}{addresses}/{NAME}?{options}").trim_end_matches('?').to_owned()
    }

    /// Returns the URL option with the sentinels' password, if they have one.
    pub fn password_option(&self) -> Option<String> {
        let file = self.sentinels[0].folder().join(PASSWORD_FILE);
        password_of(&self.sentinels[0]).map(|_| format!("sentinel_password_file={}", file.display()))
    }

    fn awake(&self) -> impl Iterator<Item = &Server> {
        self.sentinels.iter().filter(|sentinel| sentinel.is_awake())
    }

    /// Returns the epoch and master index that a sentinel reports, if it responds.
    fn master_reported_by(&self, sentinel: &Server) -> Option<(u64, usize)> {
        let reply = query(sentinel, &["SENTINEL", "MASTER", NAME]).ok()?;
        let epoch: u64 = field(&reply, "config-epoch")?.parse().ok()?;
        let address = format!("{}:{}", field(&reply, "ip")?, field(&reply, "port")?);
        let tls = self.certificates.is_some();
        let at =
            |server: &Server| format!("{}:{}", peer_name(server.address(), tls), server.address().port());
        let server = self.servers.iter().position(|server| at(server) == address)?;
        Some((epoch, server))
    }

    /// Returns the latest config epoch and the index of its master.
    ///
    /// # Errors
    ///
    /// Fails if no sentinel responds.
    pub fn epoch_and_master(&self) -> io::Result<(u64, usize)> {
        let named = self.awake().filter_map(|sentinel| self.master_reported_by(sentinel)).max();
        named.ok_or_else(|| io::Error::other("no sentinel names a master"))
    }

    /// Returns the index of the master with the latest epoch.
    ///
    /// # Errors
    ///
    /// Fails if no sentinel responds.
    pub fn master(&self) -> io::Result<usize> {
        Ok(self.epoch_and_master()?.1)
    }

    /// Returns the replicas' indices.
    ///
    /// # Errors
    ///
    /// As [`master`](Self::master).
    pub fn replicas(&self) -> io::Result<Vec<usize>> {
        let master = self.master()?;
        Ok((0..self.servers.len()).filter(|server| *server != master).collect())
    }

    /// Waits until all servers are up, all replicas are online, and all sentinels know them and each other. A
    /// replica is reported online slightly before it has caught up.
    ///
    /// # Errors
    ///
    /// Fails if that takes too long.
    pub fn wait_until_stable(&self) -> io::Result<()> {
        wait::try_until("all servers and sentinels are up and know each other", || Ok(self.is_settled()))
    }

    fn is_settled(&self) -> bool {
        let named: Vec<_> =
            self.sentinels.iter().filter_map(|sentinel| self.master_reported_by(sentinel)).collect();
        let agreed = named.len() == self.sentinels.len() && named.windows(2).all(|two| two[0] == two[1]);
        let Some((_, master)) = named.first().copied().filter(|_| agreed) else { return false };
        let replicas = self.servers.len() - 1;
        let fine = |sentinel: &Server| {
            let of = |what| query(sentinel, &["SENTINEL", what, NAME]).unwrap_or_default();
            let reply = of("MASTER");
            let slaves = of("SLAVES");
            let is = |key, value: &str| field(&reply, key).is_some_and(|reply| reply == value);
            is("flags", "master")
                && is("num-slaves", &replicas.to_string())
                && is("num-other-sentinels", &(self.sentinels.len() - 1).to_string())
                && slaves.matches("\r\nslave\r\n").count() >= replicas
                && slaves.matches("\r\nok\r\n").count() >= replicas
        };
        let reply = query(&self.servers[master], &["INFO", "replication"]).unwrap_or_default();
        reply.contains("role:master")
            && reply.matches("state=online").count() == replicas
            && self.sentinels.iter().all(fine)
    }

    /// Forces a failover away from the healthy master `old` and returns the new master's index.
    ///
    /// # Errors
    ///
    /// Fails if that takes too long.
    pub fn fail_over(&self, old: usize) -> io::Result<usize> {
        let clock = Clock::system();
        // Sentinel does not retry an aborted manual failover.
        let mut order_at = clock.now();
        wait::try_until("the failover completes", || {
            if clock.now() >= order_at {
                // Skip paused sentinels, which would run the command on resuming.
                let request_failover = |sentinel| query(sentinel, &["SENTINEL", "FAILOVER", NAME]);
                let ordered = |reply: io::Result<String>| reply.is_ok_and(|reply| reply.starts_with("+OK"));
                let ordered = self.awake().any(|one| ordered(request_failover(one)));
                order_at = clock.now().after(if ordered { FAILOVER_RETRY } else { Duration::ZERO });
            }
            Ok(self.is_master_after(old)?.is_some())
        })?;
        self.master_after(old)
    }

    /// Waits until a server other than `old` is master according to the sentinels and itself, and returns its
    /// index.
    ///
    /// # Errors
    ///
    /// Fails if that takes too long.
    pub fn master_after(&self, old: usize) -> io::Result<usize> {
        let mut new = None;
        wait::try_until("another server is the master", || {
            new = self.is_master_after(old)?;
            Ok(new.is_some())
        })?;
        new.ok_or_else(|| io::Error::other("no other server is the master"))
    }

    fn is_master_after(&self, old: usize) -> io::Result<Option<usize>> {
        let Ok(master) = self.master() else { return Ok(None) };
        Ok((master != old && self.query(master, &["ROLE"])?.contains("master")).then_some(master))
    }

    /// Stops replication to a replica, which can still be promoted.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn pause_replication(&self, replica: usize) -> io::Result<()> {
        // Invalid credentials make its reconnects fail.
        self.query(replica, &["CONFIG", "SET", "masteruser", "nobody", "masterauth", "nothing"])?;
        self.query(replica, &["CLIENT", "KILL", "TYPE", "master"])?;
        wait::try_until("the link is down", || {
            Ok(self.query(replica, &["INFO", "replication"])?.contains("master_link_status:down"))
        })
    }

    /// Resumes replication.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn resume_replication(&self, replica: usize) -> io::Result<()> {
        let password = password_of(&self.servers[replica]).unwrap_or("");
        self.query(replica, &["CONFIG", "SET", "masteruser", "", "masterauth", password]).map(drop)
    }

    /// Deletes a key from a [paused](Self::pause_replication) replica, as if it had never been replicated.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn delete_on_replica(&self, replica: usize, key: &str) -> io::Result<()> {
        self.query(replica, &["CONFIG", "SET", "replica-read-only", "no"])?;
        self.query(replica, &["DEL", key])?;
        self.query(replica, &["CONFIG", "SET", "replica-read-only", "yes"]).map(drop)
    }

    /// Excludes a replica from promotion and waits until all sentinels know.
    ///
    /// # Errors
    ///
    /// Fails if the replica does not respond, or on timeout.
    pub fn never_promote(&self, replica: usize) -> io::Result<()> {
        self.query(replica, &["CONFIG", "SET", "replica-priority", "0"])?;
        let port = self.servers[replica].address().port().to_string();
        let knows = |sentinel: &Server| {
            let reply = query(sentinel, &["SENTINEL", "SLAVES", NAME]).unwrap_or_default();
            let each = reply.split("\r\nname\r\n").skip(1);
            let of = each.filter(|one| field(one, "port").is_some_and(|reply| reply == port));
            of.filter_map(|one| field(one, "slave-priority")).any(|priority| priority == "0")
        };
        wait::try_until("all sentinels know the replica's priority", || Ok(self.sentinels.iter().all(knows)))
    }

    /// Sends a command to a server and returns the raw reply.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond or returns an error.
    pub fn query(&self, server: usize, args: &[&str]) -> io::Result<String> {
        let answer = query(&self.servers[server], args)?;
        if answer.starts_with('-') {
            Err(io::Error::other(format!("{args:?}: {answer}")))
        } else {
            Ok(answer)
        }
    }

    /// Returns whether a server is reachable and has `key`.
    #[must_use]
    pub fn has_key(&self, server: usize, key: &str) -> bool {
        self.query(server, &["EXISTS", key]).is_ok_and(|reply| reply.starts_with(":1"))
    }
}

/// Looks up `key` in a raw reply of alternating names and values.
fn field<'a>(reply: &'a str, key: &str) -> Option<&'a str> {
    let mut parts = reply.split("\r\n").filter(|part| !part.starts_with(['$', '*']));
    parts.find(|part| *part == key)?;
    parts.next()
}

#[cfg(test)]
mod tests {
    use rustix::process::Signal;

    use super::super::or_skip;
    use super::*;

    #[test]
    fn fails_over_manually_and_automatically() {
        let Some(deployment) = or_skip(SentinelDeployment::start(&SentinelConfig::default())) else { return };
        assert_eq!((deployment.master().unwrap(), deployment.replicas().unwrap()), (0, vec![1, 2]));
        deployment.query(0, &["SET", "a", "b"]).unwrap();
        wait::try_until("both replicas have the key", || {
            Ok(deployment.has_key(1, "a") && deployment.has_key(2, "a"))
        })
        .unwrap();
        deployment.pause_replication(1).unwrap();
        deployment.query(0, &["SET", "c", "d"]).unwrap();
        wait::try_until("the other replica has the key", || Ok(deployment.has_key(2, "c"))).unwrap();
        assert!(!deployment.has_key(1, "c"));
        deployment.resume_replication(1).unwrap();
        deployment.wait_until_stable().unwrap();
        let second = deployment.fail_over(0).unwrap();
        deployment.wait_until_stable().unwrap();
        deployment.servers[second].signal(Signal::STOP).unwrap();
        let third = deployment.master_after(second).unwrap();
        deployment.servers[second].signal(Signal::CONT).unwrap();
        deployment.wait_until_stable().unwrap();
        assert!(deployment.has_key(third, "c") && deployment.has_key(second, "c"));
    }
}
