//! Who is measured: a file for each kind, and one table.

mod bare;
mod by_hand;
mod by_wake;
mod etcd;
mod holder;
mod ours;
mod peers;
mod polling;
mod raw;
mod recipes;
mod repeating;
mod zookeeper;

use std::io::{BufRead as _, Write as _};
use std::process::Command;
use std::sync::Arc;

use leasehold_core::{StoreUrl, Turn};
use leasehold_harness::foreign::clients::{Tongue, interpreter};
use leasehold_harness::puppet::Trouble;
use tokio::runtime::{Builder, Runtime};

use crate::field::myself;
use crate::lap::{Locks, lap};
use crate::order::{Order, Told};
use crate::spoken;

/// Somebody who can be measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject {
    /// As the tables call it.
    pub name: &'static str,
    /// The program that plays it.
    by: By,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    /// This one, with its tasks on as many threads as there are cores.
    Us(&'static str),
    /// .. on one thread.
    OneThread(&'static str),
    /// A script, in the folder `peers`.
    Script(Tongue, &'static str),
    /// A program of its own there, so that what it needs is not built with all that is ours.
    Crate(&'static str),
}

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/");

const fn us(name: &'static str, what: &'static str) -> Subject {
    Subject { name, by: By::Us(what) }
}

const fn one_thread(name: &'static str, what: &'static str) -> Subject {
    Subject { name, by: By::OneThread(what) }
}

/// A bare socket that says `SET NX PX`, and compares and deletes.
pub const RAW: Subject = us("bare socket, `SET NX` and compare-and-delete", "raw");
/// .. with a token from a counter.
pub const RAW_COUNTING: Subject = us("bare socket, the same with a token by `INCR`", "raw-counting");
/// .. with the commands of Redisson's scripts.
pub const RAW_REENTRANT: Subject = us("bare socket, the commands of Redisson", "raw-reentrant");
/// .. with the commands of ours, and nothing around them.
pub const RAW_LEAST: Subject = us("bare socket, only the commands of our scripts", "raw-least");
/// A bare socket that says what our client says.
pub const RAW_SPEAKING: Subject = us("bare socket, our scripts", "raw-speaking");
/// Ourselves.
pub const OURS: Subject = us("**Leasehold**", "ours");
/// .. in strict order.
pub const OURS_FAIR: Subject = us("**Leasehold**, `fair()`", "ours-fair");
/// .. by tries, which stand in no line of their process.
pub const OURS_TRYING: Subject = us("**Leasehold**, `attempt()`", "ours-trying");
/// .. in a program with one thread.
pub const OURS_ONE: Subject = one_thread("**Leasehold**, one thread", "ours");
/// A loop on the crate `redis` that says what our client says.
pub const BY_HAND: Subject = us("`redis` by hand, our scripts", "by-hand");
/// .. in a program with one thread.
pub const BY_HAND_ONE: Subject = one_thread("`redis` by hand, our scripts, one thread", "by-hand");
/// The cheapest way that a store has, without tokens or a line.
pub const BARE: Subject = one_thread("the store's cheapest lock", "bare");
/// Two writes to an etcd, which are no lock.
pub const ETCD_PUT: Subject = one_thread("put and delete", "etcd-put");
/// The lock that an etcd has itself.
pub const ETCD_LOCK: Subject = one_thread("etcd's own lock", "etcd-lock");
/// Two writes to a ZooKeeper. On one thread nobody would keep its session alive between laps.
pub const ZOOKEEPER_NODE: Subject = us("create and delete", "zookeeper-node");
/// The lock of the crate `zookeeper-client`.
pub const ZOOKEEPER_RECIPE: Subject = us("the lock of zookeeper-client", "zookeeper-recipe");
/// A row that is tried every 10 ms in PostgreSQL, and every 50 ms in MariaDB.
pub const POLLING: Subject = one_thread("a row that is polled", "polling");
/// What our client says to a MySQL or MariaDB for one lock, without our client.
pub const REPEATING: Subject = one_thread("the same statements, lock by lock", "repeating");
/// Ourselves, holding many locks.
pub const HOLDER: Subject = one_thread("**Leasehold**", "holder");
/// A bare socket that prolongs as many keys, whoever's they are.
pub const PROLONGER: Subject = one_thread("bare socket, `PEXPIRE`", "prolonger");
/// The crate `rslock`.
pub const RSLOCK: Subject = us("rslock", "rslock");
/// Whoever gives a lock back tells everybody, and everybody tries.
pub const BY_WAKE: Subject = us("wake and try again, as Redisson does", "by-wake");
/// The lock of redis-py, with asyncio.
pub const REDIS_PY: Subject =
    Subject { name: "redis-py, asyncio", by: By::Script(Tongue::Python, "redis_py.py") };
/// The package python-redis-lock, with a thread for each task.
pub const REDIS_LOCK: Subject =
    Subject { name: "python-redis-lock, threads", by: By::Script(Tongue::Python, "python_redis_lock.py") };
/// The crate `distributed-lock-redis`.
pub const DISTRIBUTED_LOCK: Subject =
    Subject { name: "distributed-lock-redis", by: By::Crate("distributed-lock") };
/// The package redlock of npm.
pub const REDLOCK: Subject = Subject { name: "node redlock", by: By::Script(Tongue::Node, "redlock.js") };

impl Subject {
    /// What starts it, if it is on this machine.
    pub(crate) fn command(&self, url: &str) -> Result<Option<Command>, Trouble> {
        match self.by {
            By::Us(what) => myself(&["play", what, url]).map(Some),
            By::OneThread(what) => myself(&["play", what, url, "--one-thread"]).map(Some),
            By::Crate(folder) => {
                // Cargo becomes the program, so it is that whose process is measured.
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

/// Plays a subject: says that it is ready, runs a lap for each line that it reads, and ends with the input or an empty line.
///
/// # Errors
///
/// When the server does not answer, or the input is not an [`Order`].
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
        "raw-speaking" => say(runtime.block_on(spoken::listen(url))?),
        "bare" => {
            let bare = runtime.block_on(bare::Bare::open(url))?;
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
        "ours" => run(&runtime, runtime.block_on(ours::Ours::open(url, Turn::Any))?),
        "ours-fair" => run(&runtime, runtime.block_on(ours::Ours::open(url, Turn::Fifo))?),
        "ours-trying" => run(&runtime, runtime.block_on(ours::Ours::open(url, Turn::Now))?),
        "etcd-put" => run(&runtime, runtime.block_on(etcd::Etcd::putting(url))?),
        "etcd-lock" => run(&runtime, runtime.block_on(etcd::Etcd::locking(url))?),
        "zookeeper-node" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url, false))?),
        "zookeeper-recipe" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url, true))?),
        "polling" => run(&runtime, runtime.block_on(polling::Polling::open(url))?),
        "by-hand" => run(&runtime, runtime.block_on(by_hand::ByHand::open(url))?),
        "repeating" => run(&runtime, runtime.block_on(repeating::Repeating::open(url))?),
        "by-wake" => run(&runtime, runtime.block_on(by_wake::ByWake::open(url))?),
        "rslock" => run(&runtime, peers::Rslock::open(url)),
        other => Err(format!("there is no {other} here").into()),
    }
}

fn run<L: Locks>(runtime: &Runtime, locks: L) -> Result<(), Trouble> {
    let locks = Arc::new(locks);
    // Spawned, so that no task is better off than others.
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

/// `host:port` of the server of a store.
fn address(url: &str) -> Result<String, Trouble> {
    let url: StoreUrl = url.parse()?;
    let server = url.hosts.first().ok_or("the URL names no server")?;
    Ok(format!("{}:{}", server.host, server.port.ok_or("the URL names no port")?))
}
