//! Redisson's layout. Redisson's side is played by the commands that it sends; the Java tests use the real client.

use std::time::Duration;

use leasehold_conformance::direct::{end, granted, renewed};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimKind, Clock, Cursor, LockDelay, LockName, Note, QueuePolicy, Release, ReleaseMode, Renewal,
    State, Store,
};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::cluster::{Cluster, ClusterConfig};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::{self as servers, Redis};
use leasehold_testbed::servers::sentinel::{SentinelConfig, SentinelDeployment};
use leasehold_testbed::wait;
use redis::FromRedisValue;

mod batches;
mod data;
mod keys;
mod permissions;
mod tokens;
mod waking;

/// The field of a Redisson client's hash: its id and a thread's.
const REDISSON_OWNER: &str = "8743c9c0-0795-4907-87fd-6c719a6b4586:1";
const MINUTE: Duration = Duration::from_secs(60);

/// One server or a cluster.
enum Deployment {
    Single(leasehold_testbed::servers::Server),
    Cluster(Cluster),
}

impl Deployment {
    /// Returns `None` if the test has to be skipped.
    fn single() -> Option<Self> {
        or_skip(Redis::default().start()).map(Self::Single)
    }

    fn cluster() -> Option<Self> {
        let config = ClusterConfig { replicas: 0, node_timeout: MINUTE, ..ClusterConfig::default() };
        or_skip(Cluster::start(&config)).map(Self::Cluster)
    }

    fn both() -> impl Iterator<Item = Self> {
        [Self::single, Self::cluster].into_iter().filter_map(|start| start())
    }

    fn url(&self, layout: &str) -> String {
        let options = format!("?timeout=10s&layout={layout}");
        match self {
            Self::Single(server) => format!("{}{options}", servers::url(server)),
            Self::Cluster(cluster) => cluster.url(&options),
        }
    }

    /// Opens a store whose subscribed waiters never poll, because its clock is frozen.
    fn store(&self, layout: &str) -> RedisStore {
        RedisStore::open_with(&self.url(layout).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES).unwrap()
    }

    /// Connects to the server that stores `key`.
    fn connect(&self, key: &str) -> redis::Connection {
        let server = match self {
            Self::Single(server) => server,
            Self::Cluster(cluster) => {
                &cluster.servers[cluster.master_of(cluster.slot_of(key).unwrap()).unwrap()]
            }
        };
        redis::Client::open(servers::url(server)).unwrap().get_connection().unwrap()
    }

    /// Sends a command, whose words are separated by spaces, to the server that stores `key`.
    fn send<T: FromRedisValue>(&self, key: &str, line: &str) -> T {
        let words: Vec<&str> = line.split(' ').collect();
        redis::cmd(words[0]).arg(&words[1..]).query(&mut self.connect(key)).unwrap()
    }

    /// Sends a command whose first argument is `key`.
    fn on<T: FromRedisValue>(&self, command: &str, key: &str, rest: &str) -> T {
        self.send(key, format!("{command} {key} {rest}").trim_end())
    }

    fn lock_as_redisson(&self, key: &str, millis: u32) {
        let () = self.on("HINCRBY", key, &format!("{REDISSON_OWNER} 1"));
        let () = self.on("PEXPIRE", key, &millis.to_string());
    }
}

fn name(text: &str) -> LockName {
    LockName::parse(text).unwrap()
}

fn claim(text: &str) -> Claim {
    Claim { ttl: MINUTE, ..crate::support::claims::claim(text, QueuePolicy::Any) }
}

/// Submits a claim that must be blocked, and returns its cursor.
async fn blocked(store: &RedisStore, claim: &Claim) -> Cursor {
    let status = store.claim(claim, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. } | State::Closed(_)), "{status:?}");
    status.cursor
}

async fn cool_down(store: &RedisStore, claim: &Claim, lasting: Duration) {
    let mode = ReleaseMode::Closed { lasting, note: Note::NONE };
    assert_eq!(store.release(&claim.name, claim.id, mode).await.unwrap(), Release::Released);
}

/// Starts sentinels that do not take a stall for a failure.
fn sentinels() -> Option<SentinelDeployment> {
    or_skip(SentinelDeployment::start(&SentinelConfig { down_after: MINUTE, ..SentinelConfig::default() }))
}
