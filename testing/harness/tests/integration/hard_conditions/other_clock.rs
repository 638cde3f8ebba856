//! A member's clock is two minutes wrong. No lease, cooldown or marker ends early.
//!
//! The stores here are those whose clients use several clocks at once. On the others only the primary's counts, and a new
//! primary that is ahead is a documented failure.

use std::convert::Infallible;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use leasehold::{Clock, Lease, Leasehold};
use leasehold_harness::servers::clock::{self, FakeClock};
use leasehold_harness::servers::cluster::{Cluster, ClusterConfig};
use leasehold_harness::servers::kubernetes::{Kubernetes, NAMESPACE, OtherClocks};
use leasehold_harness::servers::mongodb::Sharded;
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::{Server, or_skip};
use serde_json::{Value, json};

/// In seconds.
const ERROR: i64 = 120;
/// It is less than the error, and far more than a case takes.
const LIFETIME: Duration = Duration::from_secs(90);

/// A held lock, a lock in its cooldown and a finished call.
struct Written {
    name: String,
    client: Leasehold,
    lease: Lease,
}

impl Written {
    async fn through(url: &str, name: String) -> Self {
        let client = Leasehold::connect(url).await.unwrap();
        let cooling = client.lock(format!("cooling-{name}")).acquire().await.unwrap();
        cooling.release_with_cooldown(LIFETIME, "").await.unwrap();
        assert_eq!(call(&client, &name, 1).await, 1);
        let lease = client.lock(format!("held-{name}")).acquire().await.unwrap();
        Self { name, client, lease }
    }

    /// Checks that a new client respects all three, and gets the lock after its release.
    async fn check_through(self, url: &str) {
        let Self { name, client, lease } = self;
        let rival = Leasehold::connect(url).await.unwrap();
        let held = rival.lock(format!("held-{name}"));
        assert!(held.try_acquire().await.unwrap().is_none(), "{name}: two holders");
        let cooling = rival.lock(format!("cooling-{name}")).try_acquire().await.unwrap();
        assert!(cooling.is_none(), "{name}: the cooldown has ended");
        assert_eq!(call(&rival, &name, 2).await, 1, "{name}: the work was repeated");
        let token = lease.check().unwrap();
        lease.release().await.unwrap();
        assert!(held.acquire_within(LIFETIME).await.unwrap().token() > token, "{name}");
        client.close().await.unwrap();
        rival.close().await.unwrap();
    }
}

async fn call(client: &Leasehold, key: &str, result: u8) -> u8 {
    let call = client.idempotent(key).remember(LIFETIME);
    call.run(async |_| Ok::<_, Infallible>(result)).await.unwrap().unwrap()
}

fn set_error(server: &Server, seconds: i64) {
    FakeClock::of(server).unwrap().step(seconds * 1_000_000_000).unwrap();
}

fn redis_with_clock() -> Option<Redis> {
    or_skip(clock::library()).map(|library| Redis { clock: Some(library), ..Redis::default() })
}

#[tokio::test]
async fn kubernetes() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let servers = OtherClocks::start(&cluster).unwrap();
    let wrong = &servers.urls[0];
    let right = &servers.urls[1];
    for (error, case) in [(-ERROR, "slow"), (ERROR, "fast")] {
        servers.set(0, error);
        Written::through(wrong, format!("{case}-writer")).await.check_through(right).await;
        Written::through(right, format!("{case}-reader")).await.check_through(wrong).await;
        let written = Written::through(wrong, format!("{case}-corrected")).await;
        servers.set(0, 0);
        written.check_through(wrong).await;
    }

    // The proxies do change both times: a holder that is as slow as its server loses its lock, as documented.
    servers.set(0, -ERROR);
    let now = Timestamp::from_microsecond(Clock::system().wall_micros().cast_signed()).unwrap();
    let renewed = format!("{:.6}", now - SignedDuration::from_secs(ERROR));
    let spec = json!({"holderIdentity": "pod-1", "leaseDurationSeconds": 30, "renewTime": renewed});
    create_lease(wrong, &json!({"metadata": {"name": "both-slow"}, "spec": spec}));
    let rival = Leasehold::connect(right).await.unwrap();
    assert!(rival.lock("both-slow").try_acquire().await.unwrap().is_some());
}

/// Creates a Lease as another program, through the proxy of a store URL.
fn create_lease(url: &str, lease: &Value) {
    let config = std::fs::read(url.split_once("kubeconfig=").unwrap().1).unwrap();
    let config: Value = serde_json::from_slice(&config).unwrap();
    let server = config["clusters"][0]["cluster"]["server"].as_str().unwrap();
    let mut socket = TcpStream::connect(server.trim_start_matches("http://")).unwrap();
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases");
    let body = lease.to_string();
    write!(socket, "POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let reply = std::io::read_to_string(socket).unwrap();
    assert!(reply.starts_with("HTTP/1.0 201"), "{reply}");
}

#[tokio::test]
async fn mongodb_sharded() {
    let Some(cluster) = or_skip(Sharded::start()) else { return };
    let [wrong, right] = [0, 1].map(|index| Sharded::url_at(cluster.routers[index].address()));
    for (error, case) in [(-ERROR, "slow"), (ERROR, "fast")] {
        set_error(&cluster.routers[0], error);
        Written::through(&wrong, format!("{case}-writer")).await.check_through(&right).await;
        Written::through(&right, format!("{case}-reader")).await.check_through(&wrong).await;
    }
}

/// Each name lives on one primary, whose clock does not step.
#[tokio::test]
async fn redis_cluster() {
    let Some(redis) = redis_with_clock() else { return };
    // The nodes time each other by their wall clocks.
    let node_timeout = Duration::from_secs(3600);
    let config = ClusterConfig { replicas: 0, node_timeout, redis, ..ClusterConfig::default() };
    let Some(cluster) = or_skip(Cluster::start(&config)) else { return };
    let url = cluster.url("");
    for (error, case) in [(-ERROR, "slow"), (ERROR, "fast")] {
        set_error(&cluster.servers[0], error);
        for number in 0..6 {
            Written::through(&url, format!("{case}-{number}")).await.check_through(&url).await;
        }
    }
}

/// All nodes are reachable, so a majority keeps each grant.
#[tokio::test]
async fn redlock() {
    let Some(redis) = redis_with_clock() else { return };
    let Some(nodes) = or_skip(Nodes::start(5, &redis)) else { return };
    let url = nodes.url("?restart_delay=0s&node_timeout=10s");
    for (before, after) in [(0, ERROR), (ERROR, ERROR), (ERROR, -ERROR), (-ERROR, 0)] {
        set_error(&nodes.servers[0], before);
        let written = Written::through(&url, format!("from{before}to{after}")).await;
        set_error(&nodes.servers[0], after);
        written.check_through(&url).await;
    }
}
