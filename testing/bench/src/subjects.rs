//! The benchmark subjects, one module per kind.

mod baseline;
mod handwritten;
mod pubsub;
mod etcd;
mod holder;
mod library;
mod third_party;
mod polling;
mod raw;
mod recipes;
mod replay;
mod zookeeper;

use std::io::{BufRead as _, Write as _};
use std::process::Command;
use std::sync::Arc;

use leasehold_core::{QueuePolicy, StoreUrl};
use leasehold_harness::Trouble;
use leasehold_harness::interop::clients::{Tongue, interpreter};
use tokio::runtime::{Builder, Runtime};

use crate::runner::myself;
use crate::round::{Locks, lap};
use crate::protocol::{Order, Told};
use crate::recording;

/// A lock implementation to benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject {
    /// The label in result tables.
    pub name: &'static str,
    /// The program that runs it.
    by: By,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    /// This executable, on a multi-threaded runtime.
    Us(&'static str),
    /// This executable, on a single-threaded runtime.
    OneThread(&'static str),
    /// A script in the `peers` directory.
    Script(Tongue, &'static str),
    /// A separate crate in `peers`, so that its dependencies stay out of the workspace.
    Crate(&'static str),
}

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/");

const fn us(name: &'static str, what: &'static str) -> Subject {
    Subject { name, by: By::Us(what) }
}

const fn one_thread(name: &'static str, what: &'static str) -> Subject {
    Subject { name, by: By::OneThread(what) }
}

/// A raw socket that sends `SET NX PX` and a compare-and-delete script.
pub const RAW: Subject = us("raw socket, `SET NX` and compare-and-delete", "raw");
/// Like `RAW`, with a token from a counter.
pub const RAW_COUNTING: Subject = us("raw socket, the same with a token from `INCR`", "raw-counting");
/// A raw socket that runs the commands of Redisson's scripts.
pub const RAW_REENTRANT: Subject = us("raw socket, the commands of Redisson", "raw-reentrant");
/// A raw socket that runs only the commands of Leasehold's scripts, without their logic.
pub const RAW_LEAST: Subject = us("raw socket, only the commands of our scripts", "raw-least");
/// A raw socket that replays Leasehold's commands.
pub const RAW_SPEAKING: Subject = us("raw socket, our scripts", "raw-speaking");
/// Leasehold.
pub const OURS: Subject = us("**Leasehold**", "ours");
/// Leasehold with strict FIFO order.
pub const OURS_FAIR: Subject = us("**Leasehold**, `fair()`", "ours-fair");
/// Leasehold with `attempt()`, which bypasses the local wait queue.
pub const OURS_TRYING: Subject = us("**Leasehold**, `attempt()`", "ours-trying");
/// Leasehold on a single-threaded runtime.
pub const OURS_ONE: Subject = one_thread("**Leasehold**, one thread", "ours");
/// A loop on the `redis` crate that replays Leasehold's commands.
pub const BY_HAND: Subject = us("hand-written `redis` code, our scripts", "by-hand");
/// Like `BY_HAND`, on a single-threaded runtime.
pub const BY_HAND_ONE: Subject = one_thread("hand-written `redis` code, our scripts, one thread", "by-hand");
/// The store's cheapest lock, without tokens or a queue.
pub const BARE: Subject = one_thread("the store's cheapest lock", "bare");
/// Two etcd writes, without locking.
pub const ETCD_PUT: Subject = one_thread("put and delete", "etcd-put");
/// etcd's built-in lock.
pub const ETCD_LOCK: Subject = one_thread("etcd's built-in lock", "etcd-lock");
/// Two ZooKeeper writes. Multi-threaded, so that the session stays alive between rounds.
pub const ZOOKEEPER_NODE: Subject = us("create and delete", "zookeeper-node");
/// The lock of the crate `zookeeper-client`.
pub const ZOOKEEPER_RECIPE: Subject = us("the lock of zookeeper-client", "zookeeper-recipe");
/// A row that is polled every 10 ms in PostgreSQL, and every 50 ms in MariaDB.
pub const POLLING: Subject = one_thread("a polled row", "polling");
/// A replay of Leasehold's MySQL or MariaDB statements for one lock.
pub const REPEATING: Subject = one_thread("the same statements, unbatched", "repeating");
/// Leasehold, holding many locks.
pub const HOLDER: Subject = one_thread("**Leasehold**", "holder");
/// A raw socket that extends the same number of keys, without checking their owner.
pub const PROLONGER: Subject = one_thread("raw socket, `PEXPIRE`", "prolonger");
/// The crate `rslock`.
pub const RSLOCK: Subject = us("rslock", "rslock");
/// A pub/sub lock in which every release makes all waiters retry.
pub const BY_WAKE: Subject = us("pub/sub with retry, as in Redisson", "by-wake");
/// The lock of redis-py, with asyncio.
pub const REDIS_PY: Subject =
    Subject { name: "redis-py, asyncio", by: By::Script(Tongue::Python, "redis_py.py") };
/// The package python-redis-lock, with a thread for each task.
pub const REDIS_LOCK: Subject =
    Subject { name: "python-redis-lock, threads", by: By::Script(Tongue::Python, "python_redis_lock.py") };
/// The crate `distributed-lock-redis`.
pub const DISTRIBUTED_LOCK: Subject =
    Subject { name: "distributed-lock-redis", by: By::Crate("distributed-lock") };
/// The npm package redlock.
pub const REDLOCK: Subject = Subject { name: "node redlock", by: By::Script(Tongue::Node, "redlock.js") };

impl Subject {
    /// Returns the command that starts the subject, or `None` if it is not installed.
    pub(crate) fn command(&self, url: &str) -> Result<Option<Command>, Trouble> {
        match self.by {
            By::Us(what) => myself(&["play", what, url]).map(Some),
            By::OneThread(what) => myself(&["play", what, url, "--one-thread"]).map(Some),
            By::Crate(folder) => {
                // Cargo execs the program, so the measured pid is the program's.
                let mut cargo = Command::new("cargo");
                cargo.args(["run", "--quiet", "--locked", "--release", "--target-dir"]);
                cargo.arg(std::env::current_exe()?.with_file_name("peers")).arg(url);
                cargo.current_dir(format!("{PEERS}{folder}"));
                Ok(Some(cargo))
            }
            By::Script(tongue, script) => {
                let command = interpreter(tongue).map(|mut command| {
                    command.arg(format!("{PEERS}{script}")).arg(url);
                    command
                });
                Ok(command)
            }
        }
    }
}

/// Runs a subject: prints `ready`, runs one round per input line, and exits at end of input or an empty line.
///
/// # Errors
///
/// Returns an error if the server does not respond, or the input is not an [`Order`].
pub fn play(what: &str, url: &str, one_thread: bool) -> Result<(), Trouble> {
    let mut runtime = if one_thread { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    let runtime = runtime.enable_all().build()?;
    let say = |spoken| {
        let mut raw = raw::Raw::open(url, spoken)?;
        obey(|order| raw.lap(&order))
    };
    match what {
        "raw" => say(recipes::PLAIN.spoken(url)?),
        "raw-counting" => say(recipes::COUNTED.spoken(url)?),
        "raw-reentrant" => say(recipes::REENTRANT.spoken(url)?),
        "raw-least" => say(recipes::LEAST.spoken(url)?),
        "raw-speaking" => say(runtime.block_on(recording::listen(url))?),
        "bare" => {
            let bare = runtime.block_on(baseline::Bare::open(url))?;
            obey(|order| bare.lap(&order, &runtime))
        }
        "holder" => {
            let mut holder = runtime.block_on(holder::Holder::open(url))?;
            obey(|order| runtime.block_on(holder.lap(&order)))
        }
        "prolonger" => {
            let mut raw = raw::Raw::open(url, recipes::PLAIN.spoken(url)?)?;
            obey(|order| raw.prolong(&order))
        }
        "ours" => run(&runtime, runtime.block_on(library::Ours::open(url, QueuePolicy::Any))?),
        "ours-fair" => run(&runtime, runtime.block_on(library::Ours::open(url, QueuePolicy::Fifo))?),
        "ours-trying" => run(&runtime, runtime.block_on(library::Ours::open(url, QueuePolicy::Now))?),
        "etcd-put" => run(&runtime, runtime.block_on(etcd::Etcd::putting(url))?),
        "etcd-lock" => run(&runtime, runtime.block_on(etcd::Etcd::locking(url))?),
        "zookeeper-node" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url, false))?),
        "zookeeper-recipe" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url, true))?),
        "polling" => run(&runtime, runtime.block_on(polling::Polling::open(url))?),
        "by-hand" => run(&runtime, runtime.block_on(handwritten::ByHand::open(url))?),
        "repeating" => run(&runtime, runtime.block_on(replay::Repeating::open(url))?),
        "by-wake" => run(&runtime, runtime.block_on(pubsub::ByWake::open(url))?),
        "rslock" => run(&runtime, third_party::Rslock::open(url)),
        other => Err(format!("unknown subject {other}").into()),
    }
}

fn run<L: Locks>(runtime: &Runtime, locks: L) -> Result<(), Trouble> {
    let locks = Arc::new(locks);
    // Spawn the round, so that all its tasks are scheduled alike.
    obey(|order| runtime.block_on(async { tokio::spawn(lap(locks.clone(), order)).await? }))
}

fn obey(mut lap: impl FnMut(Order) -> Result<Told, Trouble>) -> Result<(), Trouble> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "ready")?;
    for line in std::io::stdin().lock().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty))
    {
        let told = lap(serde_json::from_str(&line?)?)?;
        writeln!(out, "{}", serde_json::to_string(&told)?)?;
    }
    Ok(())
}

/// Returns the `host:port` of a store URL.
fn address(url: &str) -> Result<String, Trouble> {
    let url: StoreUrl = url.parse()?;
    let server = url.hosts.first().ok_or("the URL names no server")?;
    Ok(format!("{}:{}", server.host, server.port.ok_or("the URL names no port")?))
}
