//! Detects that an enclosing `run` already holds a lock, and reuses its lease instead of waiting for it.
//!
//! `LEASE_CHAIN` only lists the sockets to ask, because the variable may have leaked to another session,
//! daemon or host. The enclosing `run` confirms its lease only to its own descendants.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold::config::{Config, StoreChoice};
use leasehold::{Code, LockName, Scheme, StoreUrl, Token};
use leasehold_query::format::sanitize;
use serde_json::{Value, json};

use crate::output::error::Failure;
use crate::output::exit;
use crate::runner::control::client::{self, Request};
use crate::runner::plan::Plan;
use crate::runner::script_lease::exports;
use crate::sys::ffi;

/// The environment variable that lists the enclosing runs. Its format is private.
pub(crate) const VARIABLE: &str = leasehold::jobs::CHAIN_VARIABLE;
const VERSION: &str = "v1";
/// How long an enclosing run may take to answer. Without its answer, the inner run fails, so this outlasts a busy host's stall.
const OUTER_RUN_TIMEOUT: Duration = Duration::from_secs(10);
/// Default ports and key prefix for Redis.
const REDIS_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
const REDIS_PREFIX: &str = "lock:";
/// Default port for MySQL and MariaDB.
const MONGODB_PORT: u16 = 27017;
/// The default database and collection.
const MONGODB_NAME: &str = "leasehold";
const MYSQL_PORT: u16 = 3306;
/// Default port for etcd.
const ETCD_PORT: u16 = 2379;
/// Default key prefix for etcd.
const ETCD_PREFIX: &str = "lock";
/// Default port and root node for ZooKeeper.
const ZOOKEEPER_PORT: u16 = 2181;
const ZOOKEEPER_ROOT: &str = "leasehold";
/// Default port and schema for PostgreSQL.
const POSTGRES_PORT: u16 = 5432;
const POSTGRES_SCHEMA: &str = "public";
/// Maximum number of enclosing runs in the chain.
const MAX_LINKS: usize = 16;

/// One entry of `LEASE_CHAIN`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Link {
    token: u64,
    path: PathBuf,
}

/// An enclosing `run` that has confirmed its lease.
#[derive(Debug)]
pub(crate) struct OuterRun {
    /// The requested locks that it holds, with its response for each.
    held: Vec<(LockName, Value)>,
    /// A requested lock that it does not hold.
    missing: Option<LockName>,
    path: PathBuf,
}

/// Finds an enclosing `run` that holds all of the plan's locks, or else one that holds some of them.
pub(crate) async fn find_outer_run(plan: &Plan, config: &Config) -> Option<OuterRun> {
    let text = std::env::var(VARIABLE).ok()?;
    let namespace = config.namespace().value;
    let store = store_identity(&plan.store);
    let mut partial = None;
    for Link { token, path } in parse(&text).into_iter().rev() {
        let mut held = Vec::new();
        let mut missing = None;
        for name in plan.names() {
            let full = name.clone().within(&namespace).ok()?;
            let body = json!({"name": full.as_str(), "store": store, "token": token});
            let holds = Request { line: "POST /holds", body: Some(&body) };
            // Ignore a `run` that is unresponsive, is gone or denies holding the lock.
            match client::send(&path, holds, OUTER_RUN_TIMEOUT).await {
                Ok(response) if response["yes"] == true => held.push((name.clone(), response)),
                Ok(_) => missing = Some(name.clone()),
                Err(_) => break,
            }
        }
        match (held.is_empty(), &missing) {
            (true, _) => {}
            (false, None) => return Some(OuterRun { held, missing, path }),
            (false, Some(_)) => partial = partial.or(Some(OuterRun { held, missing, path })),
        }
    }
    partial
}

impl OuterRun {
    /// Builds the error for a lock that cannot be reused.
    pub(crate) fn refuse(&self, why: &str) -> Failure {
        let name = self.held.first().map_or("it", |(name, _)| name.as_str());
        let message = format!("{name} is held by an outer run: {why}");
        Failure::new(Code::NESTED, exit::TEMPFAIL, message)
            .row("holder", self.holder())
            .hint("use a different lock name for the inner command")
    }

    /// Returns why the plan cannot run under the outer lease, if it cannot. Waiting for a different lock mode
    /// would deadlock, because the outer run releases only after this one ends.
    pub(crate) fn conflict(&self, plan: &Plan) -> Option<String> {
        if let Some(missing) = &self.missing {
            // Acquiring it separately could deadlock with a holder that waits for the outer lock.
            return Some(format!("this run also needs {missing}, and both must be acquired together"));
        }
        let theirs = self.response()["share"].as_str().unwrap_or("?");
        let ours = plan.mode.to_string();
        (theirs != ours)
            .then(|| sanitize(&format!("its lock mode is {theirs}, but this run requests {ours}")))
    }

    fn response(&self) -> &Value {
        self.held.first().map_or(&Value::Null, |(_, response)| response)
    }

    pub(crate) fn token(&self) -> Option<Token> {
        let token = &self.response()["token"];
        Token::new(token.as_u64().or_else(|| token.as_str()?.parse().ok())?)
    }

    /// The TTL of the outer lease.
    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_millis(self.response()["ttl_ms"].as_u64().unwrap_or(0))
    }

    pub(crate) fn holder(&self) -> String {
        let response = self.response();
        sanitize(&format!("{}, token {}", response["holder"].as_str().unwrap_or("?"), response["token"]))
    }

    /// Execs the command. The enclosing `run` then handles its signals and terminal, and stops it if the
    /// lease is lost. Returns only on failure.
    pub(crate) fn exec_command(&self, argv: &[OsString]) -> io::Error {
        match self.command(argv) {
            Ok(mut command) => command.exec(),
            Err(error) => error,
        }
    }

    /// Prepares a command, with the variables of the outer lease.
    pub(crate) fn command(&self, argv: &[OsString]) -> io::Result<Command> {
        let (program, arguments) = argv.split_first().ok_or(io::ErrorKind::NotFound)?;
        let mut command = Command::new(program);
        for (name, value) in self.variables() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        ffi::inherit_signals(&mut command).args(arguments);
        Ok(command)
    }

    /// Returns the changes to the environment of a command under the outer lease.
    pub(crate) fn variables(&self) -> Vec<(&'static str, Option<String>)> {
        let text = |key: &str| match &self.response()[key] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let names: Vec<_> = self.held.iter().map(|(name, _)| name.as_str()).collect();
        let each = self.held.iter().map(|(name, response)| (name.as_str(), response["token"].to_string()));
        let mut variables = vec![
            ("LEASE_NAME", Some(names.join(","))),
            ("LEASE_TOKEN", Some(text("token"))),
            ("LEASE_TOKENS", if names.len() > 1 { Some(tokens(each)) } else { None }),
            ("LEASE_HOLDER", Some(text("holder"))),
            ("LEASE_TTL_MS", Some(text("ttl_ms"))),
            ("LEASE_SOCK", self.path.to_str().map(str::to_owned)),
        ];
        variables.extend(exports::for_command());
        variables
    }

    /// Returns whether the enclosing run confirms that its lease is still valid.
    pub(crate) async fn still_holds(&self) -> bool {
        let query = Request { line: "GET /lease", body: None };
        let response = client::send(&self.path, query, OUTER_RUN_TIMEOUT).await;
        response.is_ok_and(|response| response["state"] == "held" || response["state"] == "endangered")
    }
}

/// Formats `LEASE_TOKENS`: each name with its token.
pub(crate) fn tokens<'a>(each: impl Iterator<Item = (&'a str, String)>) -> String {
    each.map(|(name, token)| format!("{name}={token}")).collect::<Vec<_>>().join(",")
}

/// Returns a canonical identity for a store, so that different spellings of the same store compare equal.
pub(crate) fn store_identity(choice: &StoreChoice) -> String {
    url_identity(&choice.url).unwrap_or_else(|| choice.to_string())
}

/// Builds the identity from address, database and prefix, ignoring credentials and connection options.
/// Returns `None` if the URL cannot be normalized.
fn url_identity(url: &StoreUrl) -> Option<String> {
    // Destructure fully, so that a new URL field has to be considered here.
    let StoreUrl { scheme, user, password: _, hosts, path, options } = url;
    let socket = *scheme == Scheme::RedisUnix;
    let quorum = matches!(scheme, Scheme::RedlockRedis | Scheme::RedlockRediss);
    let cluster = matches!(scheme, Scheme::RedisCluster | Scheme::RedissCluster);
    let sentinel = matches!(scheme, Scheme::RedisSentinel | Scheme::RedissSentinel);
    // Host order is irrelevant.
    let members = |kind: &str, port: u16, default_path: &str| {
        let mut all: Vec<_> =
            hosts.iter().map(|at| format!("{}:{}", at.host, at.port.unwrap_or(port))).collect();
        all.sort_unstable();
        let prefix_path =
            Some(path.trim_matches('/')).filter(|path| !path.is_empty()).unwrap_or(default_path);
        format!("{kind}:{}/{prefix_path}", all.join(","))
    };
    match scheme {
        Scheme::Sqlite => {
            let path = std::fs::canonicalize(path).ok()?;
            return Some(format!("sqlite:{}", path.display()));
        }
        Scheme::Etcd | Scheme::Etcds => return Some(members("etcd", ETCD_PORT, ETCD_PREFIX)),
        Scheme::Postgres => {
            // The database name defaults to the user name.
            let schema = options.get("schema").map_or(POSTGRES_SCHEMA, |schema| schema);
            let database = members("postgres", POSTGRES_PORT, user.as_deref().unwrap_or(""));
            return Some(format!("{database}/{schema}"));
        }
        Scheme::Zookeeper | Scheme::Zookeepers => {
            return Some(members("zookeeper", ZOOKEEPER_PORT, ZOOKEEPER_ROOT));
        }
        Scheme::Mongodb | Scheme::MongodbSrv => {
            let collection = options.get("collection").map_or(MONGODB_NAME, |name| name);
            return Some(format!("{}/{collection}", members(scheme.as_str(), MONGODB_PORT, MONGODB_NAME)));
        }
        Scheme::Kubernetes => {
            let file = options.get("kubeconfig").map_or("", |value| value);
            let context = options.get("context").map_or("", |value| value);
            return Some(format!("kubernetes:{}/{file}/{context}", hosts.first()?.host));
        }
        // With a socket, the host does not identify the server.
        Scheme::Mysql | Scheme::Mariadb if !options.contains_key("socket") => {
            return Some(members("mysql", MYSQL_PORT, ""));
        }
        Scheme::Redis
        | Scheme::Rediss
        | Scheme::RedisUnix
        | Scheme::RedlockRedis
        | Scheme::RedlockRediss
        | Scheme::RedisCluster
        | Scheme::RedissCluster
        | Scheme::RedisSentinel
        | Scheme::RedissSentinel
        | Scheme::Valkey
        | Scheme::Valkeys
        | Scheme::Tair
        | Scheme::Tairs => {}
        _ => return None,
    }
    // A Sentinel URL's path starts with the master name.
    let (master, path) =
        if sentinel { path.split_once('/').unwrap_or((path, "")) } else { ("", path.as_str()) };
    let database = || if path.is_empty() { Some(0) } else { path.parse::<u16>().ok() };
    let address = |host: &str, port: Option<u16>| format!("{host}:{}", port.unwrap_or(REDIS_PORT));
    let (server, database) = match &hosts[..] {
        // Host order is irrelevant: each Redlock node has one vote, and each cluster node knows the others.
        all if quorum || cluster => {
            let mut all: Vec<_> = all.iter().map(|at| address(&at.host, at.port)).collect();
            all.sort_unstable();
            (all.join(","), database()?)
        }
        all if sentinel => {
            let address = |host: &str, port: Option<u16>| format!("{host}:{}", port.unwrap_or(SENTINEL_PORT));
            let mut all: Vec<_> = all.iter().map(|at| address(&at.host, at.port)).collect();
            all.sort_unstable();
            (format!("{} {master}", all.join(",")), database()?)
        }
        [] if socket => {
            let database = options.get("db").map_or(Some(0), |number| number.parse().ok())?;
            (std::fs::canonicalize(path).ok()?.display().to_string(), database)
        }
        [at] => (address(&at.host, at.port), database()?),
        _ => return None,
    };
    // Both of Redisson's layouts use the same keys.
    let (kind, prefix) =
        if options.contains_key("layout") { ("redisson", "") } else { ("redis", REDIS_PREFIX) };
    let prefix = options.get("prefix").map_or(prefix, String::as_str);
    Some(format!("{kind} {server} {database} {prefix}"))
}

/// Appends a lease to the chain, for a child's environment.
pub(crate) fn extend_chain(chain: Option<&str>, token: u64, path: &Path) -> Option<String> {
    let path = path.to_str().filter(|path| !path.contains(';'))?;
    let mut links = parse(chain.unwrap_or(""));
    let first = links.len().saturating_sub(MAX_LINKS - 1);
    links.drain(..first);
    let mut text = VERSION.to_owned();
    for Link { token, path } in &links {
        text.push_str(&format!(";{token}@{}", path.display()));
    }
    text.push_str(&format!(";{token}@{path}"));
    Some(text)
}

/// Parses the chain, outermost first. Returns no links for an unknown version.
fn parse(text: &str) -> Vec<Link> {
    let mut parts = text.split(';');
    if parts.next() != Some(VERSION) {
        return Vec::new();
    }
    let link = |text: &str| {
        let (token, path) = text.split_once('@')?;
        let path = PathBuf::from(path);
        Some(Link { token: token.parse().ok()?, path: path.is_absolute().then_some(path)? })
    };
    let links: Vec<_> = parts.filter_map(link).collect();
    links.into_iter().rev().take(MAX_LINKS).rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_urls_have_the_same_identity() {
        let store_identity = |text: &str| url_identity(&text.parse().unwrap());
        let plain = store_identity("redis://cache");
        assert!(plain.is_some());
        for same in [
            "redis://cache:6379/0",
            "valkey://me:pw@cache?timeout=2s",
            "rediss://cache:6379?prefix=lock:&min_replicas=1",
        ] {
            assert_eq!(store_identity(same), plain, "{same}");
        }
        for other in ["redis://cache:6380", "redis://cache/1", "redis://other", "redis://cache?prefix=app:"] {
            assert_ne!(store_identity(other), plain, "{other}");
        }
        let redisson = store_identity("redis://cache?layout=redisson");
        assert_eq!(store_identity("redis://cache?layout=redisson-fenced&prefix="), redisson);
        assert!(redisson != plain && redisson != store_identity("redis://cache?prefix="));
        assert_eq!(store_identity("memory:"), None);
        let etcd = store_identity("etcd://a,b,c:2379/app");
        assert_eq!(store_identity("etcds://c,b,a/app/?ca=/x"), etcd);
        assert!(etcd.is_some() && store_identity("etcd://a,b,c") != etcd);
        assert_eq!(store_identity("etcd://a/lock?timeout=2s"), store_identity("etcd://a"));
        assert_eq!(store_identity("zookeeper://b,a:2181/leasehold"), store_identity("zookeeper://a,b"));
        let database = store_identity("mysql://me@a/app?timeout=2s");
        assert_eq!(store_identity("mariadb://you:pw@a:3306/app"), database);
        assert!(database.is_some() && store_identity("mysql://me@a/other") != database);
        let quorum = store_identity("redlock+redis://a,b,c?node_timeout=1s");
        assert_eq!(store_identity("redlock+rediss://c:6379,a,b/0"), quorum);
        assert!(quorum.is_some() && store_identity("redlock+redis://a,b,d") != quorum);
        let cluster = store_identity("redis+cluster://a,b?timeout=1s");
        assert_eq!(store_identity("rediss+cluster://b:6379,a/0"), cluster);
        assert!(cluster.is_some() && store_identity("redis+cluster://a,c") != cluster);
        let sentinel = store_identity("redis+sentinel://a,b/main?min_replicas=1");
        assert_eq!(store_identity("rediss+sentinel://b:26379,a/main/0"), sentinel);
        for other in
            ["redis+sentinel://a,b/other", "redis+sentinel://a,b/main/1", "redis+sentinel://a,c/main"]
        {
            assert!(store_identity(other).is_some() && store_identity(other) != sentinel, "{other}");
        }
    }

    #[test]
    fn chain_round_trips_and_rejects_invalid_links() {
        let one = extend_chain(None, 7, Path::new("/run/a.sock")).unwrap();
        let two = extend_chain(Some(&one), 9, Path::new("/run/b@c.sock")).unwrap();
        let link = |token, path: &str| Link { token, path: path.into() };
        assert_eq!(parse(&two), [link(7, "/run/a.sock"), link(9, "/run/b@c.sock")]);
        for invalid in ["", "v2;7@/a", "v1;x@/a", "v1;7@relative", "v1;7", "7@/a"] {
            assert_eq!(parse(invalid), [], "{invalid}");
        }
        assert_eq!(extend_chain(None, 7, Path::new("/run/a;b")), None);
        let many = (1..100)
            .fold(String::new(), |chain, token| extend_chain(Some(&chain), token, Path::new("/a")).unwrap());
        assert_eq!(parse(&many).len(), MAX_LINKS);
        assert_eq!(parse(&many).last().unwrap().token, 99);
    }
}
