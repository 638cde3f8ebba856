//! A ZooKeeper for tests: one server, or the members of an ensemble.

use std::fmt::Display;
use std::io;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use zookeeper_client::{Client, Error, SaslOptions};

use super::certificates::Certificates;
use super::members::{Kind, ip_of};
use super::net::Host;
use super::{Port, Recipe, Server, StartError, raw_client};

/// The tick time in milliseconds. The minimum session timeout is two ticks.
pub const TICK: u64 = 500;
/// The launcher that runs `java` with ZooKeeper on the class path.
pub const TOOL: &str = "zookeeper-java";
/// The SASL user and password that a server demands, unless it is [open](ZooKeeper::without_login).
const LOGIN: (&str, &str) = ("locks", "zoo-secret");
/// A file in the folder of an open server.
const OPEN: &str = "open";
const AUTH: &str = "org.apache.zookeeper.server.auth";
const MAIN: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// The configuration of a test ZooKeeper. By default it demands SASL, and has ZooKeeper's default limits.
#[derive(Debug, Clone, Default)]
pub struct ZooKeeper {
    /// Lines of its configuration, such as `maxSessionTimeout=5000`.
    pub lines: Vec<String>,
    /// Further lines for the first member of an ensemble.
    first_member_lines: Vec<String>,
    /// Java system properties, such as `jute.maxbuffer=4096`.
    pub properties: Vec<String>,
    /// Options of the JVM, which override those of the tests.
    java_options: Vec<String>,
    /// The host of a test network to run on, instead of this machine.
    pub host: Option<Host>,
    /// A second client port, for TLS.
    secure_port: Option<u16>,
    /// Whether it admits clients without a login.
    is_open: bool,
    /// Further SASL users and their passwords.
    sasl_users: Vec<(String, String)>,
    /// The server ID in an ensemble, or `None` if standalone.
    member: Option<usize>,
    /// Keeps the ensemble's quorum and election ports reserved.
    peer_ports: Vec<Arc<Port>>,
}

impl ZooKeeper {
    /// Starts the server and waits until it responds.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not start.
    pub fn start(self) -> Result<Server, StartError> {
        Server::start(self)
    }

    /// Adds a configuration line.
    #[must_use]
    pub fn line(mut self, line: impl Into<String>) -> Self {
        self.lines.push(line.into());
        self
    }

    /// Adds a configuration line that only the first member of an ensemble has.
    #[must_use]
    pub fn first_member_line(mut self, line: impl Into<String>) -> Self {
        self.first_member_lines.push(line.into());
        self
    }

    /// Also listens on `port` with TLS and the server's [`Certificates`], and demands a client certificate
    /// there.
    #[must_use]
    pub fn tls(self, port: u16) -> Self {
        Self { secure_port: Some(port), ..self }
    }

    /// Admits clients without a login, and has only the SASL users that the test adds. Its [`url`] has no login.
    #[must_use]
    pub fn without_login(self) -> Self {
        Self { is_open: true, ..self }
    }

    /// Lifts the limit of 60 connections from one host, for a test whose clients stand for those of many hosts.
    #[must_use]
    pub fn for_many_hosts(self) -> Self {
        self.line("maxClientCnxns=0")
    }

    /// Adds a user for SASL with DIGEST-MD5.
    #[must_use]
    pub fn sasl_user(mut self, user: &str, password: &str) -> Self {
        self.sasl_users.push((user.to_owned(), password.to_owned()));
        self
    }

    /// Adds an option of the JVM, such as `-Xmx1g`.
    #[must_use]
    pub fn java_option(mut self, option: impl Into<String>) -> Self {
        self.java_options.push(option.into());
        self
    }

    /// Adds a Java system property.
    #[must_use]
    pub fn property(mut self, property: impl Into<String>) -> Self {
        self.properties.push(property.into());
        self
    }
}

/// Returns the store URL.
#[must_use]
pub fn url(server: &Server) -> String {
    url_at(server, server.address())
}

/// Returns the store URL for other `addresses` of a server or its ensemble, such as that of a proxy.
#[must_use]
pub fn url_at(server: &Server, addresses: impl Display) -> String {
    let login = login(server).map(|(user, password)| format!("{user}:{password}@"));
    format!("zookeeper://{}{addresses}", login.unwrap_or_default())
}

fn login(server: &Server) -> Option<(&'static str, &'static str)> {
    (!server.folder().join(OPEN).exists()).then_some(LOGIN)
}

/// Connects a third-party client, with the login of the server's [`url`].
///
/// # Errors
///
/// Fails if the server does not respond.
pub async fn client(server: &Server) -> Result<Client, Error> {
    let mut connector = Client::connector().with_session_timeout(Duration::from_secs(20));
    if let Some((user, password)) = login(server) {
        connector = connector.with_sasl(SaslOptions::digest_md5(user, password));
    }
    connector.connect(&server.address().to_string()).await
}

/// Sends a four-letter command, such as `mntr`.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn query(server: &Server, command: &str) -> io::Result<String> {
    raw_client::query(server, command)
}

/// Returns all descendants of a path with their data as text.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn nodes(server: &Server, below: &str) -> io::Result<Vec<(String, String)>> {
    with_client(server, async |client| {
        let mut found = Vec::new();
        let mut left = vec![below.to_owned()];
        while let Some(path) = left.pop() {
            let children = match client.list_children(&path).await {
                Err(Error::NoNode) => continue,
                children => children?,
            };
            for child in children {
                let child = format!("{}/{child}", path.trim_end_matches('/'));
                match client.get_data(&child).await {
                    Err(Error::NoNode) => continue,
                    data => found.push((child.clone(), String::from_utf8_lossy(&data?.0).into_owned())),
                }
                left.push(child);
            }
        }
        Ok(found)
    })
}

/// Deletes a node.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn remove(server: &Server, path: &str) -> io::Result<()> {
    with_client(server, async |client| match client.delete(path, None).await {
        // Its owner deleted it first.
        Err(Error::NoNode) => Ok(()),
        done => done,
    })
}

/// Overwrites the data of a node.
///
/// # Errors
///
/// When it does not answer, or there is no such node.
pub fn overwrite(server: &Server, path: &str, data: &str) -> io::Result<()> {
    with_client(server, async |client| client.set_data(path, data.as_bytes(), None).await.map(drop))
}

/// Runs `operation` in a temporary session.
fn with_client<T>(
    server: &Server,
    operation: impl AsyncFnOnce(&Client) -> Result<T, Error>,
) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let reply = runtime.block_on(async {
        let client = client(server).await?;
        operation(&client).await
    });
    reply.map_err(io::Error::other)
}

impl Recipe for ZooKeeper {
    fn tool(&self) -> &'static str {
        TOOL
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let Self {
            lines,
            first_member_lines,
            properties,
            java_options,
            host,
            secure_port,
            is_open,
            sasl_users,
            member,
            peer_ports: _,
        } = self;
        let data = folder.join("data");
        std::fs::create_dir_all(&data)?;
        if let Some(member) = member {
            std::fs::write(data.join("myid"), member.to_string())?;
        }
        let mut all = vec![
            format!("dataDir={}", data.display()),
            format!("clientPort={port}"),
            format!("clientPortAddress={}", self.ip()),
            // A quarter of the usual tick, so that sessions expire and leaders change sooner.
            format!("tickTime={TICK}"),
            // The limit that the usual tick gives.
            "maxSessionTimeout=40000".to_owned(),
            // Its fixed port would allow only one server.
            "admin.enableServer=false".to_owned(),
            // Tests read counters, watches and sessions.
            "4lw.commands.whitelist=*".to_owned(),
        ];
        let mut properties = properties.clone();
        if let Some(port) = secure_port {
            all.extend([
                format!("secureClientPort={port}"),
                format!("secureClientPortAddress={}", self.ip()),
            ]);
            all.extend(tls_lines(folder)?);
        }
        let mut sasl_users = sasl_users.clone();
        if *is_open {
            std::fs::write(folder.join(OPEN), "")?;
        } else {
            sasl_users.push((LOGIN.0.to_owned(), LOGIN.1.to_owned()));
            all.push("sessionRequireClientSASLAuth=true".to_owned());
        }
        if !sasl_users.is_empty() {
            let users: Vec<_> =
                sasl_users.iter().map(|(user, word)| format!("user_{user}={word:?}")).collect();
            let file = folder.join("jaas.conf");
            let users = users.join(" ");
            std::fs::write(&file, format!("Server {{ {AUTH}.DigestLoginModule required {users}; }};"))?;
            properties.push(format!("java.security.auth.login.config={}", file.display()));
            all.push(format!("authProvider.sasl={AUTH}.SASLAuthenticationProvider"));
        }
        all.extend(lines.iter().cloned());
        if *member == Some(1) {
            all.extend(first_member_lines.iter().cloned());
        }
        let file = folder.join("zookeeper.cfg");
        std::fs::write(&file, all.join("\n") + "\n")?;
        let mut command = Host::command_on(host.as_ref(), program);
        // Many servers run at once.
        command.arg("-Xmx192m").args(java_options);
        command.args(properties.iter().map(|property| format!("-D{property}")));
        command.arg(MAIN).arg(file).current_dir(folder);
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        let is_open = |port| Host::run_inside(self.host(), || TcpStream::connect((self.ip(), port))).is_ok();
        // A member that has no leader says that it does not serve. A standalone server opens its TLS port only
        // after it has begun to serve.
        mode(self.host(), port).is_ok_and(|mode| mode != Mode::None) && self.secure_port.is_none_or(is_open)
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }
}

/// Writes the key store, and returns the configuration lines for TLS.
fn tls_lines(folder: &Path) -> io::Result<[String; 3]> {
    let files = Certificates::of(folder);
    let store = folder.join("keystore.pem");
    files.make()?;
    std::fs::write(&store, [std::fs::read(&files.key)?, std::fs::read(&files.certificate)?].concat())?;
    Ok([
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
        format!("ssl.keyStore.location={}", store.display()),
        format!("ssl.trustStore.location={}", files.ca.display()),
    ])
}

/// What a server is at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Standalone,
    Leader,
    Follower,
    /// It does not serve.
    None,
}

fn mode(host: Option<&Host>, port: u16) -> io::Result<Mode> {
    let reply = raw_client::tcp_request(host, (Host::ip(host), port).into(), "srvr")?;
    let mode = reply.lines().find_map(|line| line.strip_prefix("Mode: "));
    Ok(match mode {
        Some("standalone") => Mode::Standalone,
        Some("leader") => Mode::Leader,
        Some("follower") => Mode::Follower,
        _ => Mode::None,
    })
}

/// The members of an ensemble.
pub type Ensemble = super::members::Members<ZooKeeper>;

impl Kind for ZooKeeper {
    fn url_at(server: &Server, addresses: &str) -> String {
        url_at(server, addresses)
    }

    fn members(&self, count: usize, hosts: &[Host]) -> io::Result<Vec<Self>> {
        if count == 1 {
            return Ok(vec![Self { host: hosts.first().cloned(), ..self.clone() }]);
        }
        // These have no defaults. A busy machine needs 10 s to start, and a lost member is noticed after 2 s.
        let mut lines = vec!["initLimit=20".to_owned(), "syncLimit=4".to_owned()];
        let mut peer_ports = self.peer_ports.clone();
        for member in 0..count {
            let ip = ip_of(hosts, member);
            let quorum = Port::reserve()?;
            let election = Port::reserve()?;
            lines.push(format!("server.{}={ip}:{}:{}", member + 1, quorum.number(), election.number()));
            peer_ports.extend([quorum, election].map(Arc::new));
        }
        let like = Self { lines: [lines, self.lines.clone()].concat(), peer_ports, ..self.clone() };
        let member = |member: usize| {
            let host = hosts.get(member).cloned();
            let member = Some(member + 1);
            Self { host, member, ..like.clone() }
        };
        Ok((0..count).map(member).collect())
    }

    fn start(self) -> Result<Server, StartError> {
        Self::start(self)
    }

    /// Returns the member that reports being the leader.
    fn leader(members: &Ensemble) -> Option<usize> {
        let awake = |member: &usize| members.servers[*member].is_awake();
        (0..members.servers.len()).filter(awake).find(|member| members.reports_leader(*member))
    }

    /// Every member serves, and one of them leads.
    fn is_settled(members: &Ensemble) -> bool {
        let modes = (0..members.servers.len()).map(|member| members.mode(member).unwrap_or(Mode::None));
        let modes: Vec<_> = modes.collect();
        let leaders = modes.iter().filter(|mode| **mode == Mode::Leader).count();
        !modes.contains(&Mode::None) && (leaders == 1 || modes == [Mode::Standalone])
    }
}

impl Ensemble {
    /// Sends a four-letter command to a member.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn query(&self, member: usize, command: &str) -> io::Result<String> {
        raw_client::tcp_request(self.host(member), self.servers[member].address(), command)
    }

    /// Lists the ephemeral nodes that a member knows of.
    pub(super) fn ephemerals(&self, member: usize) -> io::Result<Vec<String>> {
        let reply = self.query(member, "dump")?;
        Ok(reply.lines().map(str::trim).filter(|line| line.starts_with('/')).map(str::to_owned).collect())
    }

    /// Describes the live sessions that the leader counts, if any.
    pub(super) fn sessions(&self, leader: usize) -> io::Result<Vec<String>> {
        let reply = self.query(leader, "mntr")?;
        let count = reply.lines().find_map(|line| line.strip_prefix("zk_global_sessions\t"));
        let count = count.ok_or_else(|| io::Error::other(format!("no count of sessions: {reply}")))?;
        Ok(if count == "0" { Vec::new() } else { vec![format!("{count} sessions")] })
    }

    /// Whether a member says that it leads.
    pub(super) fn reports_leader(&self, member: usize) -> bool {
        matches!(self.mode(member), Ok(Mode::Leader | Mode::Standalone))
    }

    fn mode(&self, member: usize) -> io::Result<Mode> {
        mode(self.host(member), self.servers[member].address().port())
    }
}

#[cfg(test)]
mod tests {
    use super::super::or_skip;
    use super::*;

    #[test]
    fn restarts_after_a_kill() {
        let Some(mut server) = or_skip(ZooKeeper::default().start()) else { return };
        assert!(query(&server, "srvr").unwrap().contains("Mode: standalone"));
        server.kill();
        assert!(query(&server, "srvr").is_err());
        server.restart().unwrap();
    }

    #[tokio::test]
    async fn demands_a_login() {
        let Some(server) = or_skip(ZooKeeper::default().start()) else { return };
        let outsider =
            async { Client::connect(&server.address().to_string()).await?.list_children("/").await };
        assert!(outsider.await.is_err());
        assert_eq!(client(&server).await.unwrap().list_children("/").await.unwrap(), ["zookeeper"]);
    }

    #[test]
    fn is_not_ready_while_its_tls_port_is_closed() {
        let Some(server) = or_skip(ZooKeeper::default().start()) else { return };
        let is_ready = |config: ZooKeeper| config.is_ready(server.folder(), server.address().port());
        let closed = Port::reserve().unwrap();
        assert!(is_ready(ZooKeeper::default()));
        assert!(!is_ready(ZooKeeper::default().tls(closed.number())));
    }
}
