//! A listing finds held and waited-for locks, and leaves the keys of stored results on the server.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{
    Claim, ClaimKind, Clock, Ledger as _, LockName, Marker, MarkerKind, QueuePolicy, Store,
};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::redis::query;
use leasehold_testbed::servers::{Server, or_skip, patient, require};

use crate::support::claims::claim;
use crate::support::host::Host;
use crate::support::setup::Setup;

const RESULTS: usize = 600;
/// The padding of a result's name, so that its key outweighs all other replies.
const PADDING: usize = 100;

fn bytes_sent(host: &Host) -> usize {
    let servers = match host {
        Host::Server(server) | Host::Proxied(server, _) => vec![server.running()],
        Host::Cluster(cluster, _) => Vec::from_iter(&cluster.servers),
    };
    let sent = |server: &&Server| {
        let info = query(server, &["INFO", "stats"]).unwrap();
        let count = info.lines().find_map(|line| line.strip_prefix("total_net_output_bytes:"));
        count.unwrap().trim().parse::<usize>().unwrap()
    };
    servers.iter().map(sent).sum()
}

async fn lists_without_results(setup: Setup, option: &str) {
    let Some(_) = or_skip(require("redis-server")) else { return };
    let host = setup.start().unwrap();
    let now = Clock::system().wall_micros();
    host.set_time(now);
    let url = host.url(setup);
    let url = if url.contains("timeout=") { url } else { patient(&url) } + option;
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    let result = |at| Marker {
        kind: MarkerKind::Once,
        name: LockName::parse(&format!("charge:{at:0PADDING$}")).unwrap(),
        key: "done".to_owned(),
        by: String::new(),
        text: String::new(),
        lasting: Duration::from_secs(3600),
        age: Duration::ZERO,
    };
    let results: Vec<_> = (0..RESULTS).map(result).collect();
    try_join_all(results.iter().map(|result| store.mark(result))).await.unwrap();
    // It ends like a marker's key.
    let held = claim("charge:m:once", QueuePolicy::Any);
    store.claim(&held, ClaimKind::Ordinary).await.unwrap();
    let mut expected = vec![held.name];
    if !url.contains("redisson") {
        // Only its queue shows a lock that has a waiter and no holder.
        let first = Claim { ttl: Duration::from_secs(1), ..claim("charge:{queued}", QueuePolicy::Fifo) };
        store.claim(&first, ClaimKind::Ordinary).await.unwrap();
        store.claim(&claim("charge:{queued}", QueuePolicy::Fifo), ClaimKind::Ordinary).await.unwrap();
        host.set_time(now + 1_500_000);
        expected.push(first.name);
    }
    for prefix in ["", "charge:"] {
        let before = bytes_sent(&host);
        assert_eq!(store.list(prefix, None).await.unwrap(), expected, "{url}");
        let sent = bytes_sent(&host) - before;
        // The replies to INFO count too.
        assert!(sent < RESULTS * PADDING / 3, "{url}: the servers sent {sent} bytes");
    }
}

#[tokio::test]
async fn on_one_server() {
    lists_without_results(Setup::MinPermissions, "").await;
    lists_without_results(Setup::Plain, "&prefix=").await;
    lists_without_results(Setup::Redisson, "").await;
}

#[tokio::test]
async fn in_a_cluster() {
    lists_without_results(Setup::RedissonCluster, "").await;
    lists_without_results(Setup::Cluster, "").await;
}

/// The first proxy refuses `SCAN` in a script, and the second may hide several shards.
#[tokio::test]
async fn behind_a_proxy() {
    lists_without_results(Setup::DeclaredKeys, "").await;
    lists_without_results(Setup::TairProxy, "").await;
}
