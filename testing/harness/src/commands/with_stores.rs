//! Runs a command while the servers of several stores are up. The tests of the language bindings use it.

use std::fmt::Debug;
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::ValueEnum as _;
use leasehold_harness::BoxError;
use leasehold_harness::servers::cluster::{Cluster, ClusterConfig};
use leasehold_harness::servers::mongodb::{MongoDb, doc};
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::sentinel::{SentinelConfig, SentinelDeployment};
use leasehold_harness::servers::standalone::{Kind, Standalone};
use leasehold_harness::servers::zookeeper::{self, ZooKeeper};

const REDLOCK: &str = "redlock";
const USUAL_STORES: [&str; 8] =
    ["sqlite", "redis", "etcd", "zookeeper", "postgres", "mariadb", "mysql", REDLOCK];

/// Runs a command with the stores' URLs in LEASEHOLD_TEST_URLS, separated by spaces, and the path of this
/// program in LEASEHOLD_TEST_HARNESS. Redlock, which has only exclusive locks, is in LEASEHOLD_TEST_REDLOCK.
/// LEASEHOLD_TEST_NAMED_URLS has all of them, as NAME=URL. Kubernetes and MongoDB are started only if
/// LEASEHOLD_TEST_STORE names them.
///
/// If LEASEHOLD_TEST_STORES lists stores, separated by spaces, only those are started, and their servers have the
/// default timeouts. It may also name `sentinel` and `cluster`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    program: String,
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// A store whose servers run until it is dropped.
struct Running {
    url: String,
    _servers: Box<dyn Debug + Send>,
}

impl Running {
    fn new(url: String, servers: impl Debug + Send + 'static) -> Self {
        Self { url, _servers: Box::new(servers) }
    }
}

pub(super) fn run(Arguments { program, arguments }: Arguments) -> Result<ExitCode, BoxError> {
    let listed = std::env::var("LEASEHOLD_TEST_STORES").ok();
    let further = std::env::var("LEASEHOLD_TEST_STORE").ok();
    let further = further.as_deref().filter(|name| matches!(*name, "kubernetes" | "mongodb"));
    let names: Vec<&str> = match &listed {
        Some(listed) => listed.split_whitespace().collect(),
        None => USUAL_STORES.into_iter().chain(further).collect(),
    };
    let has_default_tick = listed.is_some();
    let stores: Vec<Running> =
        names.iter().map(|name| start(name, has_default_tick)).collect::<Result<_, _>>()?;
    let urls = || names.iter().zip(&stores).map(|(name, store)| (*name, store.url.as_str()));
    let named: Vec<_> = urls().map(|(name, url)| format!("{name}={url}")).collect();
    let others: Vec<_> = urls().filter(|(name, _)| *name != REDLOCK).map(|(_, url)| url).collect();
    let redlock = urls().find(|(name, _)| *name == REDLOCK).map_or("", |(_, url)| url);
    let status = Command::new(program)
        .args(arguments)
        .env("LEASEHOLD_TEST_URLS", others.join(" "))
        .env("LEASEHOLD_TEST_REDLOCK", redlock)
        .env("LEASEHOLD_TEST_NAMED_URLS", named.join(" "))
        .env("LEASEHOLD_TEST_HARNESS", std::env::current_exe()?)
        .status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Starts a store. ZooKeeper's tick is shorter than its default, unless `has_default_tick` is set.
fn start(name: &str, has_default_tick: bool) -> Result<Running, BoxError> {
    Ok(match name {
        REDLOCK => {
            let nodes = Nodes::start(3, &Redis::default())?;
            Running::new(nodes.url("?restart_delay=0s&node_timeout=10s"), nodes)
        }
        "sentinel" => {
            let down_after = Duration::from_secs(30);
            let config =
                SentinelConfig { replicas: 1, sentinels: 1, down_after, ..SentinelConfig::default() };
            let deployment = SentinelDeployment::start(&config)?;
            Running::new(deployment.url(""), deployment)
        }
        "cluster" => {
            let node_timeout = Duration::from_secs(15);
            let cluster =
                Cluster::start(&ClusterConfig { replicas: 0, node_timeout, ..ClusterConfig::default() })?;
            Running::new(cluster.url(""), cluster)
        }
        "zookeeper" if has_default_tick => {
            let server = ZooKeeper::default().for_many_hosts().line("tickTime=2000").start()?;
            Running::new(zookeeper::url(&server) + "?timeout=5s", server)
        }
        "mongodb" => {
            let set = MongoDb::one_member()?;
            // At the default of 15,000, each login of an unoptimised client takes most of a second of processor time.
            set.admin("admin", doc! {"setParameter": 1, "scramSHA256IterationCount": 5000})?;
            set.add_user("quick", "quick-secret", "readWrite")?;
            Running::new(set.url_as("quick:quick-secret", set.servers[0].address()), set)
        }
        _ => {
            let store = Standalone::open(Kind::from_str(name, false)?, 16)?;
            Running::new(store.url(), store)
        }
    })
}
