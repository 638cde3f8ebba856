//! An etcd for tests: one server, or the members of a cluster.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use super::members::{Kind, ip_of};
use super::net::Host;
use super::{Port, Recipe, Server, StartError, raw_client};

/// The store keeps tombstones under leases of at least this many seconds.
const MIN_TOMBSTONE_TTL: u64 = 16;
/// The default of `--max-txn-ops`.
const MAX_TXN_OPS: usize = 128;
/// The user and password of the store's URL. It may read and write all keys, and is no administrator.
const LOGIN: (&str, &str) = ("locks", "etcd-secret");
const ROOT: &str = r#"{"name":"root","password":"root-secret"}"#;
/// A file in the folder of a server that demands the login.
const CLOSED: &str = "closed";
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// The configuration of a test etcd. By default it demands a login, and has etcd's default limits.
#[derive(Debug, Clone, Default)]
pub struct Etcd {
    /// Extra command-line arguments, such as `--quota-backend-bytes=1048576`.
    pub args: Vec<String>,
    /// The host of a test network to run on, instead of this machine.
    pub host: Option<Host>,
    /// Whether authentication stays disabled.
    is_open: bool,
    member: Member,
}

/// Cluster membership.
#[derive(Debug, Clone, Default)]
struct Member {
    number: usize,
    /// Its peer port. A single server reserves one when it starts.
    peer_port: Option<Arc<Port>>,
    /// The value of `--initial-cluster`.
    all: String,
}

impl Etcd {
    /// Starts the server and waits until it responds.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not start.
    pub fn start(mut self) -> Result<Server, StartError> {
        if self.member.peer_port.is_none() {
            self.member.peer_port = Some(Arc::new(Port::reserve()?));
        }
        let is_open = self.is_open;
        let is_first = self.member.number == 0;
        let host = self.host.clone();
        let server = Server::start(self)?;
        if !is_open {
            std::fs::write(server.folder().join(CLOSED), "")?;
            if is_first {
                enable_authentication(host.as_ref(), server.address())?;
            }
        }
        Ok(server)
    }

    /// Leaves authentication disabled. Its [`url`] has no login.
    #[must_use]
    pub fn without_login(self) -> Self {
        Self { is_open: true, ..self }
    }

    /// Adds a command-line argument.
    #[must_use]
    pub fn arg(mut self, arg: impl Into<String>) -> Self {
        self.args.push(arg.into());
        self
    }
}

/// Returns the store URL.
#[must_use]
pub fn url(server: &Server) -> String {
    url_at(server, server.address())
}

/// Returns the store URL for other `addresses` of a server or its cluster, such as that of a proxy.
#[must_use]
pub fn url_at(server: &Server, addresses: impl Display) -> String {
    let login = server.folder().join(CLOSED).exists().then(|| format!("{}:{}@", LOGIN.0, LOGIN.1));
    format!("etcd://{}{addresses}", login.unwrap_or_default())
}

fn enable_authentication(host: Option<&Host>, address: SocketAddr) -> io::Result<()> {
    let (user, password) = LOGIN;
    let steps = [
        ("user/add", ROOT),
        ("role/add", r#"{"name":"root"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("user/add", &format!(r#"{{"name":"{user}","password":"{password}"}}"#)),
        ("role/add", r#"{"name":"keys"}"#),
        ("role/grant", r#"{"name":"keys","perm":{"permType":"READWRITE","key":"AA==","range_end":"AA=="}}"#),
        ("user/grant", &format!(r#"{{"user":"{user}","role":"keys"}}"#)),
        ("enable", "{}"),
    ];
    steps.iter().try_for_each(|(path, body)| post(host, address, &format!("/v3/auth/{path}"), body).map(drop))
}

/// Sends a request to the JSON gateway. Logs in as root only if the request needs it, because a login needs a quorum.
fn post(host: Option<&Host>, address: SocketAddr, path: &str, body: &str) -> io::Result<String> {
    match raw_client::post(host, address, path, "", body) {
        Err(error) if error.to_string().contains("user name is empty") => {
            raw_client::post(host, address, path, &authorization(host, address)?, body)
        }
        reply => reply,
    }
}

/// Logs in as root, and returns the header line for that.
fn authorization(host: Option<&Host>, address: SocketAddr) -> io::Result<String> {
    let login = raw_client::post(host, address, "/v3/auth/authenticate", "", ROOT)?;
    let login: serde_json::Value = serde_json::from_str(unchunked(&login)).map_err(io::Error::other)?;
    Ok(format!("Authorization: {}\r\n", text(&login["token"])))
}

/// Sends a request to the JSON gateway, such as `/v3/maintenance/status` with `{}`, and returns the response.
///
/// # Errors
///
/// Fails if the request fails.
pub fn query(server: &Server, path: &str, body: &str) -> io::Result<String> {
    post(None, server.address(), path, body)
}

/// Returns the number of KV and lease requests that the server has received.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn requests(server: &Server) -> io::Result<u64> {
    // HTTP/1.0 avoids chunked encoding, which splits lines.
    let metrics = raw_client::query(server, "GET /metrics HTTP/1.0\r\n\r\n")?;
    let started = metrics.lines().filter(|line| line.starts_with("grpc_server_started_total"));
    let ours = started.filter(|line| line.contains("etcdserverpb.KV") || line.contains("etcdserverpb.Lease"));
    Ok(ours.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}

/// Returns all keys and values as text.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn keys(server: &Server) -> io::Result<Vec<(String, String)>> {
    let reply = query(server, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA=="}"#)?;
    let reply: serde_json::Value = serde_json::from_str(unchunked(&reply)).map_err(io::Error::other)?;
    let pairs = reply["kvs"].as_array().into_iter().flatten();
    Ok(pairs.map(|pair| (decode_base64(&text(&pair["key"])), decode_base64(&text(&pair["value"])))).collect())
}

/// Returns the keys that start with `prefix`.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn keys_from(server: &Server, prefix: &str) -> io::Result<Vec<String>> {
    let all = keys(server)?.into_iter().map(|(key, _)| key);
    Ok(all.filter(|key| key.starts_with(prefix)).collect())
}

/// Writes keys with the same value and no lease.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn put_all(server: &Server, keys: &[String], value: &str) -> io::Result<()> {
    let value = encode_base64(value);
    let put =
        |key: &String| format!(r#"{{"request_put":{{"key":"{}","value":"{value}"}}}}"#, encode_base64(key));
    let login = server.folder().join(CLOSED).exists().then(|| authorization(None, server.address()));
    let login = login.transpose()?.unwrap_or_default();
    keys.chunks(MAX_TXN_OPS).try_for_each(|keys| {
        let puts = keys.iter().map(put).collect::<Vec<_>>().join(",");
        raw_client::post(None, server.address(), "/v3/kv/txn", &login, &format!(r#"{{"success":[{puts}]}}"#))
            .map(drop)
    })
}

/// Deletes a key.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn remove(server: &Server, key: &str) -> io::Result<()> {
    query(server, "/v3/kv/deleterange", &format!(r#"{{"key":"{}"}}"#, encode_base64(key))).map(drop)
}

impl Recipe for Etcd {
    fn tool(&self) -> &'static str {
        "etcd"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let Self { args, host, is_open: _, member } = self;
        let Member { number, peer_port, all } = member;
        let ip = self.ip();
        let name = name(*number);
        let at = format!("http://{ip}:{port}");
        let peer_port = peer_port.as_ref().ok_or_else(|| io::Error::other("no peer port"))?.number();
        let peers = format!("http://{ip}:{peer_port}");
        let all = if all.is_empty() { format!("{name}={peers}") } else { all.clone() };
        let mut command = Host::command_on(host.as_ref(), program);
        command.arg(format!("--name={name}"));
        command.arg(format!("--data-dir={}", folder.join("data").display()));
        command.arg(format!("--listen-client-urls={at}")).arg(format!("--advertise-client-urls={at}"));
        command
            .arg(format!("--listen-peer-urls={peers}"))
            .arg(format!("--initial-advertise-peer-urls={peers}"));
        command.arg(format!("--initial-cluster={all}"));
        command.args(["--logger=zap", "--log-outputs=stderr", "--log-level=warn"]);
        // At the default cost, each of the many short-lived clients would keep a processor busy for 70 ms.
        command.arg("--bcrypt-cost=4");
        command.args(args).current_dir(folder);
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        // Healthy means that it has a leader and can accept writes.
        let health = raw_client::http(self.host(), (self.ip(), port).into(), "/health", None);
        health.is_ok_and(|health| health.contains("true"))
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }
}

/// Starts an `etcd grpc-proxy` in front of `server`. Its [`url`] has the usual format.
///
/// # Errors
///
/// Fails if it does not start.
pub fn start_proxy(server: &Server) -> Result<Server, StartError> {
    let proxy = Server::start(Proxy { backend: server.address() })?;
    if server.folder().join(CLOSED).exists() {
        std::fs::write(proxy.folder().join(CLOSED), "")?;
    }
    Ok(proxy)
}

struct Proxy {
    backend: SocketAddr,
}

impl Recipe for Proxy {
    fn tool(&self) -> &'static str {
        "etcd"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let at = format!("{}:{port}", self.ip());
        let mut command = Command::new(program);
        command.args(["grpc-proxy", "start"]).arg(format!("--endpoints={}", self.backend));
        command.arg(format!("--listen-addr={at}")).arg(format!("--advertise-client-url={at}"));
        command.current_dir(folder);
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        // Its health check has no login.
        let health = raw_client::http(None, (self.ip(), port).into(), "/health", None);
        health.err().is_none_or(|error| error.to_string().starts_with("HTTP/"))
    }
}

fn name(number: usize) -> String {
    format!("m{number}")
}

/// The members of a cluster.
pub type Members = super::members::Members<Etcd>;

/// A member's reported status.
struct Status {
    id: String,
    leader: String,
}

impl Kind for Etcd {
    fn url_at(server: &Server, addresses: &str) -> String {
        url_at(server, addresses)
    }

    fn members(&self, count: usize, hosts: &[Host]) -> io::Result<Vec<Self>> {
        let ports = (0..count).map(|_| Port::reserve().map(Arc::new)).collect::<io::Result<Vec<_>>>()?;
        let one = |member: usize| {
            format!("{}=http://{}:{}", name(member), ip_of(hosts, member), ports[member].number())
        };
        let all = (0..count).map(one).collect::<Vec<_>>().join(",");
        let member = |number: usize| {
            let member = Member { number, peer_port: Some(Arc::clone(&ports[number])), all: all.clone() };
            Self { host: hosts.get(number).cloned(), member, ..self.clone() }
        };
        Ok((0..count).map(member).collect())
    }

    fn start(self) -> Result<Server, StartError> {
        Self::start(self)
    }

    /// Returns the leader that a majority of all members reports.
    fn leader(members: &Members) -> Option<usize> {
        let count = members.servers.len();
        let statuses: Vec<_> = (0..count).map(|member| members.status(member).ok()).collect();
        let votes = |leader: &str| statuses.iter().flatten().filter(|status| status.leader == leader).count();
        let leads =
            |status: &Option<Status>| status.as_ref().is_some_and(|status| votes(&status.id) * 2 > count);
        statuses.iter().position(leads)
    }

    /// Every member answers, and all name the same leader.
    fn is_settled(members: &Members) -> bool {
        let count = members.servers.len();
        let statuses: Vec<_> = (0..count).filter_map(|member| members.status(member).ok()).collect();
        let leader = statuses.first().map(|status| status.leader.clone()).unwrap_or_default();
        let agreed = statuses.iter().all(|status| status.leader == leader);
        statuses.len() == count && agreed && statuses.iter().any(|status| status.id == leader)
    }
}

impl Members {
    /// Sends a request to a member's JSON gateway.
    ///
    /// # Errors
    ///
    /// Fails if the request fails.
    pub fn query(&self, member: usize, path: &str, body: &str) -> io::Result<serde_json::Value> {
        let reply = post(self.host(member), self.servers[member].address(), path, body)?;
        serde_json::from_str(unchunked(&reply)).map_err(io::Error::other)
    }

    /// Compacts the history up to the current revision.
    ///
    /// # Errors
    ///
    /// As [`query`](Self::query).
    pub fn compact(&self, member: usize) -> io::Result<()> {
        let now = text(&self.query(member, "/v3/kv/range", r#"{"key":"AA=="}"#)?["header"]["revision"]);
        match self.query(member, "/v3/kv/compaction", &format!(r#"{{"revision":"{now}","physical":true}}"#)) {
            // Nothing was written since the last compaction.
            Err(error) if error.to_string().contains("has been compacted") => Ok(()),
            reply => reply.map(drop),
        }
    }

    /// Makes a follower the leader, as `etcdctl move-leader` does.
    ///
    /// # Errors
    ///
    /// Fails if there is no leader, or it refuses.
    pub fn move_leader(&self, to: usize) -> io::Result<()> {
        let body = format!(r#"{{"targetID":"{}"}}"#, self.status(to)?.id);
        self.query(self.leader()?, "/v3/maintenance/transfer-leadership", &body).map(drop)
    }

    /// Raises or clears the alarm of a member that has reached its quota.
    ///
    /// # Errors
    ///
    /// As [`query`](Self::query).
    pub fn set_space_alarm(&self, is_raised: bool) -> io::Result<()> {
        let action = if is_raised { "ACTIVATE" } else { "DEACTIVATE" };
        let body =
            format!(r#"{{"action":"{action}","memberID":"{}","alarm":"NOSPACE"}}"#, self.status(0)?.id);
        self.query(0, "/v3/maintenance/alarm", &body).map(drop)
    }

    /// Revokes all leases.
    ///
    /// # Errors
    ///
    /// As [`query`](Self::query).
    pub fn revoke_all(&self, member: usize) -> io::Result<()> {
        // A first renewal can move a key to a new lease between the listing and the revocation. A key moves only once.
        self.revoke_listed(member)?;
        self.revoke_listed(member)
    }

    fn revoke_listed(&self, member: usize) -> io::Result<()> {
        for id in self.lease_ids(member)? {
            match self.query(member, "/v3/lease/revoke", &format!(r#"{{"ID":"{id}"}}"#)) {
                // Its owner revoked it first.
                Err(error) if error.to_string().contains("lease not found") => {}
                reply => drop(reply?),
            }
        }
        Ok(())
    }

    /// Lists the keys of all queues under the default prefix.
    pub(super) fn queue_keys(&self, member: usize) -> io::Result<Vec<String>> {
        let reply =
            self.query(member, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","keys_only":true}"#)?;
        let keys =
            reply["kvs"].as_array().into_iter().flatten().map(|pair| decode_base64(&text(&pair["key"])));
        Ok(keys.filter(|key| key.starts_with("lock/") && !key.starts_with("lock/~")).collect())
    }

    /// Lists the leases of claims. Longer leases hold tombstones and are skipped.
    pub(super) fn leases(&self, member: usize) -> io::Result<Vec<String>> {
        let mut short = Vec::new();
        for id in self.lease_ids(member)? {
            let reply = self.query(member, "/v3/lease/timetolive", &format!(r#"{{"ID":"{id}"}}"#))?;
            let ttl = text(&reply["grantedTTL"]).parse::<u64>().unwrap_or(0);
            if (1..MIN_TOMBSTONE_TTL).contains(&ttl) {
                short.push(format!("lease {id} of {ttl} s"));
            }
        }
        Ok(short)
    }

    fn lease_ids(&self, member: usize) -> io::Result<Vec<String>> {
        let reply = self.query(member, "/v3/lease/leases", "{}")?;
        Ok(reply["leases"].as_array().into_iter().flatten().map(|lease| text(&lease["ID"])).collect())
    }

    fn status(&self, member: usize) -> io::Result<Status> {
        if !self.servers[member].is_awake() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let reply = self.query(member, "/v3/maintenance/status", "{}")?;
        Ok(Status { id: text(&reply["header"]["member_id"]), leader: text(&reply["leader"]) })
    }
}

fn text(value: &serde_json::Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Decodes base64.
fn decode_base64(encoded: &str) -> String {
    let mut bytes = Vec::new();
    let mut bits = 0_u32;
    let mut count = 0;
    for digit in encoded.bytes().filter_map(|byte| DIGITS.iter().position(|digit| *digit == byte)) {
        bits = bits << 6 | u32::try_from(digit).unwrap_or(0);
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Encodes text as base64, for the JSON gateway.
#[must_use]
pub fn encode_base64(plain: &str) -> String {
    let mut text = String::new();
    for three in plain.as_bytes().chunks(3) {
        let bits =
            three.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - three.len()));
        for digit in 0..4 {
            let value = bits >> (18 - 6 * digit) & 63;
            text.push(if digit > three.len() { '=' } else { char::from(DIGITS[value as usize]) });
        }
    }
    text
}

/// Strips the chunk framing from a JSON body that was sent as one chunk.
fn unchunked(body: &str) -> &str {
    let start = body.find('{').unwrap_or(0);
    let end = body.rfind('}').map_or(body.len(), |end| end + 1);
    &body[start..end]
}

#[cfg(test)]
mod tests {
    use super::super::or_skip;
    use super::*;

    #[test]
    fn base64_round_trips() {
        assert_eq!([encode_base64("a"), encode_base64("ab"), encode_base64("abc")], ["YQ==", "YWI=", "YWJj"]);
        for text in ["", "lock/demo/7587", "~\u{ff}"] {
            assert_eq!(decode_base64(&encode_base64(text)), text);
        }
    }

    #[test]
    fn demands_a_login() {
        let Some(server) = or_skip(Etcd::default().start()) else { return };
        let refusal = raw_client::http(None, server.address(), "/v3/kv/range", Some(r#"{"key":"YQ=="}"#));
        assert!(refusal.unwrap_err().to_string().contains("user name is empty"));
    }

    #[test]
    fn keeps_its_data_when_killed() {
        let Some(mut server) = or_skip(Etcd::default().start()) else { return };
        assert!(
            query(&server, "/v3/kv/put", r#"{"key":"YQ==","value":"Yg=="}"#).unwrap().contains("revision")
        );
        server.kill();
        assert!(query(&server, "/v3/kv/range", r#"{"key":"YQ=="}"#).is_err());
        server.restart().unwrap();
        assert!(query(&server, "/v3/kv/range", r#"{"key":"YQ=="}"#).unwrap().contains("Yg=="));
    }
}
