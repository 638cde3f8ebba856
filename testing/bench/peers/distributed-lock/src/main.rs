//! Benchmarks `distributed-lock-redis`, with one lock per task. See `order.rs` for the protocol.

use std::error::Error;
use std::time::{Duration, Instant};

use distributed_lock_core::traits::{DistributedLock as _, LockHandle as _, LockProvider as _};
use distributed_lock_redis::{RedisDistributedLock, RedisLockProvider};
use serde_json::{Value, json};

type Trouble = Box<dyn Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Trouble> {
    let locks = RedisLockProvider::new(std::env::args().nth(1).ok_or("name a server")?).await?;
    println!("ready");
    for line in std::io::stdin().lines() {
        let order: Value = serde_json::from_str(&line?)?;
        let (tasks, millis) = order["tasks"].as_u64().zip(order["millis"].as_u64()).ok_or("no order")?;
        let begun = Instant::now();
        let until = begun + Duration::from_millis(millis);
        let start = |number| tokio::spawn(task(locks.create_lock(&format!("bench-{number:06}")), until));
        let mut took = Vec::new();
        for task in (0..tasks).map(start).collect::<Vec<_>>() {
            took.extend(task.await??);
        }
        let spent = begun.elapsed().as_micros();
        took.sort_unstable();
        let [p50, p99] = [50, 99].map(|share| took[took.len() * share / 100].as_secs_f64() * 1e6);
        println!("{}", json!({"pairs": took.len(), "spent_us": spent, "p50_us": p50, "p99_us": p99}));
    }
    Ok(())
}

async fn task(lock: RedisDistributedLock, until: Instant) -> Result<Vec<Duration>, Trouble> {
    let mut took = Vec::new();
    while let Some(since) = Some(Instant::now()).filter(|now| *now < until) {
        lock.acquire(None).await?.release().await?;
        took.push(since.elapsed());
    }
    Ok(took)
}
