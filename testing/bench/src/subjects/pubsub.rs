//! The common Redis pub/sub lock: each release notifies all waiters, and they all retry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use leasehold_harness::BoxError;
use redis::aio::MultiplexedConnection;
use redis::{Script, Value};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::round::LockClient;

const CHANNEL: &str = "bench-released";
const RELEASE: &str = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
    redis.call('DEL', KEYS[1]) return redis.call('PUBLISH', ARGV[2], '1')";
/// The fallback poll interval, in case a release happens between an attempt and the wait.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct PubSub {
    connection: MultiplexedConnection,
    release: Script,
    released: Arc<Notify>,
    claims: AtomicU64,
}

impl PubSub {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let client = redis::Client::open(url)?;
        let mut channel = client.get_async_pubsub().await?;
        channel.subscribe(CHANNEL).await?;
        let released = Arc::new(Notify::new());
        let notify = released.clone();
        tokio::spawn(async move {
            let mut messages = channel.on_message();
            // Wake only one local task: the others would find the lock held.
            while messages.next().await.is_some() {
                notify.notify_one();
            }
        });
        Ok(Self {
            connection: client.get_multiplexed_async_connection().await?,
            release: Script::new(RELEASE),
            released,
            claims: AtomicU64::new(u64::from(std::process::id()) << 32),
        })
    }
}

impl LockClient for PubSub {
    type Lock = String;
    type Held = u64;

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn acquire(&self, lock: &String) -> Result<u64, BoxError> {
        let claim = self.claims.fetch_add(1, Ordering::Relaxed);
        let mut set = redis::cmd("SET");
        set.arg(lock).arg(claim).arg("NX").arg("PX").arg(30_000);
        loop {
            if let Value::Okay = set.query_async(&mut self.connection.clone()).await? {
                return Ok(claim);
            }
            drop(timeout(POLL_INTERVAL, self.released.notified()).await);
        }
    }

    async fn release(&self, lock: &String, claim: u64) -> Result<(), BoxError> {
        let mut release = self.release.key(lock);
        let reply: Result<i64, _> =
            release.arg(claim).arg(CHANNEL).invoke_async(&mut self.connection.clone()).await;
        Ok(reply.map(drop)?)
    }
}
