//! Health checks: the servers' roles, versions, session timeout limits and encryption.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leasehold_core::store_support::TlsClient;
use leasehold_core::{
    Check, ClaimId, Code, Endpoint, LockMode, LockName, Op, Result, ServerTime, StoreErrorKind,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::config::Login;
use crate::conn::protocol::CreateMode;
use crate::conn::tls::start_tls;
use crate::error::Failure;
use crate::schema::node::node_prefix;
use crate::state::Context;
use crate::state::queue::read_queue;

/// `LONG` and `SHORT` are the session timeouts requested to discover the servers' limits.
const LONG: Duration = Duration::from_secs(24 * 60 * 60);
const SHORT: Duration = Duration::from_millis(100);
/// From this many names on, their history needs a limit.
const MANY_NAMES: i32 = 10_000;
/// The maximum size of the response to a four-letter command.
const MAX_RESPONSE_BYTES: u64 = 64 * 1024;

/// Fields from the response to `srvr`, a command that servers allow by default.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ServerInfo {
    mode: String,
    version: String,
}

impl ServerInfo {
    fn parse(response: &str) -> Option<Self> {
        let fields: BTreeMap<&str, &str> =
            response.lines().filter_map(|line| line.split_once(": ")).collect();
        let mode = (*fields.get("Mode")?).to_owned();
        let version = fields.get("Zookeeper version")?.split(['-', ',']).next()?.to_owned();
        Some(Self { mode, version })
    }
}

/// Describes the servers in one line.
pub(crate) async fn describe(cx: &Context) -> Result<String> {
    // Locks need only a session, so a missing `srvr` response is not an error.
    cx.sessions.any().await.map_err(cx.error_for(Op::Check, None))?;
    let connector = &cx.sessions.connector;
    // Use the first server that responds. `checkup` reports on the others.
    let queries: FuturesUnordered<_> = connector.endpoints().map(|server| query_server(cx, server)).collect();
    let first = queries.filter_map(std::future::ready).next().await;
    let version = first.map_or_else(|| "of unknown version".to_owned(), |info| info.version);
    let tls = if connector.tls.is_some() { "TLS on" } else { "TLS off" };
    let user = match &connector.login {
        Some(Login::Sasl { user, password: _ }) => format!("as SASL user {user:?}"),
        Some(Login::Digest(_)) => "with a login".to_owned(),
        None => "no login".to_owned(),
    };
    let in_url = match connector.endpoints().count() {
        1 => "one server in the URL".to_owned(),
        in_url => format!("{in_url} servers in the URL"),
    };
    Ok(format!("ZooKeeper {version}, {in_url}, {tls}, {user}"))
}

/// Makes one round trip.
pub(crate) async fn ping(cx: &Context) -> Result<Option<ServerTime>> {
    let to_error = cx.error_for(Op::Check, None);
    let session = cx.sessions.any().await.map_err(&to_error)?;
    // `sync` goes through the leader, as the writes of a lock do.
    session.call(session.client().sync("/")).await.map_err(&to_error)?;
    Ok(None)
}

/// Runs all health checks.
pub(crate) async fn checkup(cx: &Context) -> Vec<Check> {
    let servers = query_servers(cx).await;
    vec![
        check_servers(&servers),
        check_versions(&servers),
        check_sessions(cx).await,
        check_cleartext(cx),
        check_history(cx).await,
    ]
}

/// Acquires and releases a lock with the fewest possible requests, as a benchmark baseline.
pub(crate) async fn baseline(cx: &Context, name: &LockName) -> Result<Option<&'static str>> {
    let to_error = cx.error_for(Op::Check, Some(name));
    let session = cx.sessions.any().await.map_err(&to_error)?;
    let queue = cx.paths.queue(name);
    let id = ClaimId::random()?;
    let acquired = async {
        let container = CreateMode::Container.with_acls(session.acls());
        session.call(session.client().mkdir(&queue, &container)).await?;
        let mode = CreateMode::EphemeralSequential.with_acls(session.acls());
        let path = format!("{queue}/{}", node_prefix(id, LockMode::EXCLUSIVE));
        let (_, number) = session.call(session.client().create(&path, b"", &mode)).await?;
        let alone = read_queue(cx, &session, name).await?.position_of(id) == Some(0);
        session.delete(&format!("{path}{number:010}")).await?;
        Ok::<_, Failure>(alone)
    };
    if acquired.await.map_err(&to_error)? {
        return Ok(Some("create, list children and delete"));
    }
    let failure = Failure::new(StoreErrorKind::Unavailable, "the lock is in use")
        .help("choose an unused lock name, or wait");
    Err(to_error(failure))
}

/// Sends `srvr` to each server in the URL and returns the responses.
async fn query_servers(cx: &Context) -> Vec<(String, Option<ServerInfo>)> {
    let endpoints = cx.sessions.connector.endpoints();
    let queries = endpoints.map(|server| async move { (server.to_string(), query_server(cx, server).await) });
    futures_util::future::join_all(queries).await
}

async fn query_server(cx: &Context, server: &Endpoint) -> Option<ServerInfo> {
    let connector = &cx.sessions.connector;
    let response = cx.clock.within(connector.pace.request(), send_srvr(server, connector.tls.as_ref())).await;
    ServerInfo::parse(&response.flatten()?)
}

/// Returns the `maxSessionTimeout` of each server that responds, if the URL has several.
async fn longest_sessions(cx: &Context) -> Vec<(&Endpoint, Duration)> {
    let connector = &cx.sessions.connector;
    if connector.endpoints().count() == 1 {
        return Vec::new();
    }
    let probes = connector.endpoints().map(|server| async move {
        let only = connector.only(server);
        let longest = cx.clock.within(connector.pace.request(), only.probe_timeout(LONG)).await?.ok()?;
        Some((server, longest))
    });
    futures_util::future::join_all(probes).await.into_iter().flatten().collect()
}

/// Reports the minimum and maximum session timeout, and warns if the servers disagree on the maximum.
async fn check_sessions(cx: &Context) -> Check {
    const NAME: &str = "sessions";
    let longest = longest_sessions(cx).await;
    if longest.windows(2).any(|pair| pair[0].1 != pair[1].1) {
        let each: Vec<_> = longest.iter().map(|(server, limit)| format!("{limit:.1?} on {server}")).collect();
        let message = format!(
            "maxSessionTimeout is {}: a long lease is lost if its session moves to a server with a lower limit",
            each.join(", ")
        );
        return Check::warning(
            NAME,
            Code::FAILOVER,
            message,
            "set the same maxSessionTimeout on all servers",
        );
    }
    let limits = async {
        let long = cx.sessions.connector.probe_timeout(LONG).await?;
        // The client gives the handshake only as long as the session it asks for, which a busy server can
        // miss.
        let end = cx.clock.now().after(cx.sessions.connector.timeout);
        let short = loop {
            match cx.sessions.connector.probe_timeout(SHORT).await {
                Err(_) if cx.clock.now() < end => tokio::time::sleep(SHORT).await,
                granted => break granted?,
            }
        };
        Ok::<_, Failure>((short, long))
    };
    match limits.await {
        Ok((short, long)) => Check::ok(
            NAME,
            format!(
                "a lease lasts {short:.1?} to {long:.1?} regardless of the requested TTL (the server's \
                 minSessionTimeout and maxSessionTimeout, probed with {SHORT:.1?} and {LONG:.0?})"
            ),
        ),
        Err(failure) => Check::inconclusive(NAME, &cx.error_for(Op::Check, None)(failure)),
    }
}

fn check_cleartext(cx: &Context) -> Check {
    const NAME: &str = "cleartext";
    let connector = &cx.sessions.connector;
    let exposure = match (&connector.tls, &connector.login) {
        (Some(_), _) => return Check::ok(NAME, "connections use TLS"),
        (None, None) => return Check::ok(NAME, "no TLS, but no password is sent"),
        (None, Some(Login::Digest(_))) => "the credentials in auth_file= are sent unencrypted",
        (None, Some(Login::Sasl { .. })) => "without TLS, an eavesdropper can test guesses of the password",
    };
    Check::warning(NAME, Code::CLEARTEXT, exposure, "use zookeepers:// with the servers' secureClientPort")
}

async fn check_history(cx: &Context) -> Check {
    const NAME: &str = "history";
    let directory = async { cx.sessions.any().await?.stat(&cx.paths.all_records()).await };
    match directory.await.map(|stat| stat.map_or(0, |stat| stat.num_children)) {
        Ok(names @ MANY_NAMES..) => Check::warning(
            NAME,
            Code::FULL,
            format!("{names} lock names have a history, which the servers keep in memory"),
            "set history_keep or no_history, or run leasehold prune --older-than 30d",
        ),
        Ok(names) => Check::ok(NAME, format!("lock names with a history: {names}")),
        Err(failure) => Check::inconclusive(NAME, &cx.error_for(Op::Check, None)(failure)),
    }
}

fn check_servers(servers: &[(String, Option<ServerInfo>)]) -> Check {
    const NAME: &str = "servers";
    let warn = |message: String, fix: &str| Check::warning(NAME, Code::FAILOVER, message, fix);
    let unresponsive: Vec<&str> =
        servers.iter().filter(|(_, info)| info.is_none()).map(|(address, _)| address.as_str()).collect();
    if unresponsive.len() == servers.len() {
        return warn(
            "no server reports its mode".to_owned(),
            "enable the srvr command in the server configuration: 4lw.commands.whitelist=srvr",
        );
    }
    if !unresponsive.is_empty() {
        let message = format!(
            "{} of {} servers in the URL are not serving requests: {}",
            unresponsive.len(),
            servers.len(),
            unresponsive.join(", ")
        );
        return warn(message, "restart them, or list other servers");
    }
    let modes =
        |mode: &str| servers.iter().flat_map(|(_, info)| info).filter(|info| info.mode == mode).count();
    match (modes("standalone"), modes("leader"), servers.len()) {
        (1, 0, 1) => Check::ok(NAME, "one server: locks are unavailable if it fails"),
        (0, _, 1) => warn(
            "only one member of the ensemble is in the URL: this client cannot use locks if it fails"
                .to_owned(),
            "list all members in the URL: zookeeper://host1,host2,host3",
        ),
        (0, 0, in_url) => warn(
            format!("none of the {in_url} servers in the URL is the leader"),
            "list all members in the URL, so that this check can find the leader",
        ),
        (0, 1, 2) => warn(
            "two servers in the URL: if there are no others, locks are unavailable if either fails"
                .to_owned(),
            "use three servers to tolerate one failure",
        ),
        (0, 1, in_url) => {
            Check::ok(NAME, format!("{in_url} servers in the URL, one leader; {} may fail", (in_url - 1) / 2))
        }
        _ => Check::failed(
            NAME,
            Code::FAILOVER,
            "the servers in the URL are not one ensemble: they could grant one lock to different clients",
            "list only the members of one ensemble",
        ),
    }
}

fn check_versions(servers: &[(String, Option<ServerInfo>)]) -> Check {
    const NAME: &str = "version";
    let mut versions: Vec<&str> =
        servers.iter().flat_map(|(_, info)| info).map(|info| info.version.as_str()).collect();
    versions.sort_unstable();
    versions.dedup();
    let old = |version: &&&str| {
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
        (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) < (3, 5)
    };
    if let Some(old) = versions.iter().find(old) {
        let message = format!("{old} does not support container nodes, which locks require");
        return Check::failed(NAME, Code::UNSUPPORTED, message, "update to 3.5 or later");
    }
    match versions[..] {
        [] => Check::unknown(
            NAME,
            "no server reports its version",
            "enable the srvr command: 4lw.commands.whitelist=srvr",
        ),
        _ => Check::ok(NAME, versions.join(", ")),
    }
}

/// Sends `srvr` to one server and returns the response.
async fn send_srvr(server: &Endpoint, tls: Option<&TlsClient>) -> Option<String> {
    let stream = TcpStream::connect(server.to_string()).await.ok()?;
    match tls {
        Some(tls) => exchange_srvr(start_tls(stream, server, tls).await.ok()?).await,
        None => exchange_srvr(stream).await,
    }
}

async fn exchange_srvr(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<String> {
    stream.write_all(b"srvr").await.ok()?;
    stream.flush().await.ok()?;
    let mut response = Vec::new();
    // A server may close without ending TLS first, which is an error after a complete response.
    drop(stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await);
    Some(String::from_utf8_lossy(&response).into_owned())
}

#[cfg(test)]
mod tests {
    use leasehold_core::Health;

    use super::*;

    fn server(mode: &str, version: &str) -> (String, Option<ServerInfo>) {
        let response = format!(
            "Zookeeper version: {version}-1--1, built on 2023\nLatency min/avg/max: 0/1\nMode: {mode}\n"
        );
        ("z:2181".to_owned(), ServerInfo::parse(&response))
    }

    #[test]
    fn server_modes_and_versions_determine_health() {
        let unresponsive = (
            "z9:2181".to_owned(),
            ServerInfo::parse("This ZooKeeper instance is not currently serving requests"),
        );
        let servers = |info: &[_]| check_servers(info).health;
        let leader = server("leader", "3.8.0");
        let follower = server("follower", "3.8.0");
        let alone = server("standalone", "3.8.0");
        assert_eq!(servers(&[leader.clone(), follower.clone(), follower.clone()]), Health::Ok);
        assert_eq!(servers(std::slice::from_ref(&alone)), Health::Ok);
        for degraded in [
            vec![follower.clone()],
            vec![follower.clone(), follower.clone(), follower.clone()],
            vec![leader.clone(), follower.clone()],
            vec![leader.clone(), follower.clone(), unresponsive.clone()],
            vec![unresponsive],
        ] {
            assert_eq!(servers(&degraded), Health::Warning, "{degraded:?}");
        }
        assert_eq!(servers(&[alone.clone(), alone.clone()]), Health::Failed);
        assert_eq!(servers(&[leader.clone(), leader, follower]), Health::Failed);
        assert_eq!(check_versions(&[alone]).health, Health::Ok);
        assert_eq!(check_versions(&[server("standalone", "3.4.14")]).health, Health::Failed);
    }
}
