//! The benchmark subjects, one module per kind.

mod baseline;
mod etcd;
mod handwritten;
mod holder;
mod http;
mod library;
mod peers;
mod plain;
mod polling;
mod raw;
mod replay;
mod semaphore;
mod third_party;
mod zookeeper;

use std::io::{BufRead as _, Write as _};
use std::process::Command;
use std::sync::Arc;

use leasehold_core::{QueuePolicy, StoreUrl};
use leasehold_harness::BoxError;
use leasehold_harness::interop::clients::Language;
use leasehold_harness::servers::standalone::Kind;
use tokio::runtime::{Builder, Runtime};

use crate::protocol::{RoundRequest, RoundResult};
use crate::recording;
use crate::round::{LockClient, run_round};

/// A lock implementation to benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject {
    /// The label in result tables.
    pub name: &'static str,
    /// The program that runs it.
    program: Program,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Program {
    /// This executable, on a multi-threaded runtime.
    MultiThread(&'static str),
    /// This executable, on a single-threaded runtime.
    OneThread(&'static str),
    /// A script in the `peers` directory.
    Script(Language, &'static str),
    /// A subject of the script that can import the Python package.
    Python(&'static str),
    /// A library of the Go program in `peers`.
    Go(&'static str),
    /// The Java program in `peers` for Redisson's asynchronous API.
    Redisson,
    /// A library of the Java program in `peers` that blocks threads.
    JavaThreads(&'static str),
}

const fn multi_thread(name: &'static str, what: &'static str) -> Subject {
    Subject { name, program: Program::MultiThread(what) }
}

const fn one_thread(name: &'static str, what: &'static str) -> Subject {
    Subject { name, program: Program::OneThread(what) }
}

/// A raw socket that sends `SET NX PX` and a compare-and-delete script.
pub const RAW: Subject = multi_thread("raw socket, `SET NX` and compare-and-delete", "raw");
/// A raw socket that replays Leasehold's commands.
pub const RAW_REPLAY: Subject = multi_thread("raw socket, our scripts", "raw-speaking");
/// Leasehold.
pub const LEASEHOLD: Subject = multi_thread("**Leasehold**", "ours");
/// Leasehold with strict FIFO order.
pub const LEASEHOLD_FAIR: Subject = multi_thread("**Leasehold**, `fair()`", "ours-fair");
/// Leasehold with `attempt()`, which bypasses the local wait queue.
pub const LEASEHOLD_ATTEMPT: Subject = multi_thread("**Leasehold**, `attempt()`", "ours-trying");
/// Leasehold's blocking API, on one thread.
pub const LEASEHOLD_BLOCKING: Subject = one_thread("**Leasehold**, blocking", "ours-blocking");
/// A loop on the `redis` crate that replays Leasehold's commands.
pub const HANDWRITTEN: Subject = multi_thread("`redis` crate, our scripts", "by-hand");
/// The store's cheapest lock, without tokens or a queue.
pub const BASELINE: Subject = one_thread("the store's cheapest lock", "bare");
/// Two etcd writes, without locking.
pub const ETCD_PUT: Subject = one_thread("put and delete", "etcd-put");
/// etcd's built-in lock.
pub const ETCD_LOCK: Subject = one_thread("etcd's built-in lock", "etcd-lock");
/// Two ZooKeeper writes. Multi-threaded, so that the session stays alive between rounds.
pub const ZOOKEEPER_NODE: Subject = multi_thread("create and delete", "zookeeper-node");
/// The lock of the crate `zookeeper-client`.
pub const ZOOKEEPER_RECIPE: Subject = multi_thread("the lock of zookeeper-client", "zookeeper-recipe");
/// A row that is polled every 10 ms in PostgreSQL, and every 50 ms in MariaDB.
pub const POLLING: Subject = one_thread("a polled row", "polling");
/// A replay of Leasehold's MySQL or MariaDB statements for one lock.
pub const SQL_REPLAY: Subject = one_thread("the same statements, unbatched", "repeating");
/// Leasehold, holding many locks.
pub const HOLDER: Subject = one_thread("**Leasehold**", "holder");
/// Leasehold's semaphore.
pub const SEMAPHORE: Subject = multi_thread("**Leasehold**", "semaphore");
/// The same on each store but Redis. The in-memory store has no server.
pub const STORE_SEMAPHORES: [(Option<Kind>, Subject); 7] = [
    (None, Subject { name: "memory", ..SEMAPHORE }),
    (Some(Kind::Sqlite), Subject { name: "SQLite", ..SEMAPHORE }),
    (Some(Kind::Etcd), Subject { name: "etcd", ..SEMAPHORE }),
    (Some(Kind::Zookeeper), Subject { name: "ZooKeeper", ..SEMAPHORE }),
    (Some(Kind::Postgres), Subject { name: "PostgreSQL", ..SEMAPHORE }),
    (Some(Kind::Mariadb), Subject { name: "MariaDB", ..SEMAPHORE }),
    (Some(Kind::Mysql), Subject { name: "MySQL", ..SEMAPHORE }),
];
/// Leasehold on each store that is aged.
pub const AGED_STORES: [(Kind, Subject); 7] = [
    (Kind::Sqlite, Subject { name: "SQLite", ..LEASEHOLD }),
    (Kind::Redis, Subject { name: "Redis", ..LEASEHOLD }),
    (Kind::Etcd, Subject { name: "etcd", ..LEASEHOLD }),
    (Kind::Zookeeper, Subject { name: "ZooKeeper", ..LEASEHOLD }),
    (Kind::Postgres, Subject { name: "PostgreSQL", ..LEASEHOLD }),
    (Kind::Mariadb, Subject { name: "MariaDB", ..LEASEHOLD }),
    (Kind::Mysql, Subject { name: "MySQL", ..LEASEHOLD }),
];
/// A semaphore within the process.
pub const TOKIO_SEMAPHORE: Subject = multi_thread("tokio, in-process", "tokio-semaphore");
/// Acquire and release requests to `leasehold serve`.
pub const HTTP_LOCKS: Subject = one_thread("acquire and release", "http-locks");
/// Health checks of the same server.
pub const HTTP_HEALTH: Subject = one_thread("`/healthz`", "http-health");
/// Viewers of the same server's dashboard. The driver sends their requests itself.
pub const DASHBOARD: Subject = one_thread("**Leasehold**", "dashboard");
/// The crate `rslock`.
pub const RSLOCK: Subject = multi_thread("rslock", "rslock");
/// The lock of redis-py, with asyncio.
pub const REDIS_PY: Subject =
    Subject { name: "redis-py, asyncio", program: Program::Script(Language::Python, "redis_py.py") };
/// The lock of redis-py, on one thread.
pub const REDIS_PY_BLOCKING: Subject = Subject { name: "redis-py", program: Program::Python("redis-py") };
/// The Python package, on one thread.
pub const PYTHON_BLOCKING: Subject = Subject { name: "**Leasehold**", program: Program::Python("blocking") };
/// The Python package, with asyncio.
pub const PYTHON_ASYNCIO: Subject =
    Subject { name: "**Leasehold**, asyncio", program: Program::Python("asyncio") };
/// The Python package's replacement for the lock of redis-py, on one thread.
pub const PYTHON_REDIS_LOCK: Subject =
    Subject { name: "**Leasehold**, `leasehold.redis.Lock`", program: Program::Python("replacement") };
/// The package python-redis-lock, with a thread for each task.
pub const REDIS_LOCK: Subject = Subject {
    name: "python-redis-lock, threads",
    program: Program::Script(Language::Python, "python_redis_lock.py"),
};
/// The Go module redsync, on go-redis.
pub const REDSYNC: Subject = Subject { name: "redsync", program: Program::Go("redsync") };
/// The lock of the Go module rueidis.
pub const RUEIDISLOCK: Subject = Subject { name: "rueidislock", program: Program::Go("rueidislock") };
/// Redisson's lock, through its asynchronous API.
pub const REDISSON: Subject = Subject { name: "Redisson, async", program: Program::Redisson };
/// Redisson's lock, on blocking threads.
pub const REDISSON_THREADS: Subject = Subject { name: "Redisson", program: Program::JavaThreads("redisson") };
/// The Java binding's reentrant lock.
pub const JAVA: Subject = Subject { name: "**Leasehold**", program: Program::JavaThreads("leasehold") };
/// The same, with Redisson's keys.
pub const JAVA_REDISSON_LAYOUT: Subject =
    Subject { name: "**Leasehold**, `layout=redisson`", program: Program::JavaThreads("layout") };
/// The npm package redlock.
pub const REDLOCK: Subject =
    Subject { name: "node redlock", program: Program::Script(Language::Node, "redlock.js") };

impl Subject {
    /// Returns the command that starts the subject, after building its program if necessary.
    pub(crate) fn command(&self, url: &str) -> Result<Command, BoxError> {
        match self.program {
            Program::MultiThread(what) => current_exe_command(&["play", what, url]),
            Program::OneThread(what) => current_exe_command(&["play", what, url, "--one-thread"]),
            Program::Script(language, file) => peers::script(language, file, url),
            Program::Python(subject) => peers::python(subject, url),
            Program::Go(library) => peers::go(library, url),
            Program::Redisson => peers::redisson(url),
            Program::JavaThreads(library) => peers::java_threads(library, url),
        }
    }
}

/// Runs a subject: prints `ready`, runs one round per input line, and exits at end of input or an empty line.
///
/// # Errors
///
/// Returns an error if the server does not respond, or the input is not an [`RoundRequest`].
pub fn run_subject(what: &str, url: &str, one_thread: bool) -> Result<(), BoxError> {
    let mut runtime = if one_thread { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    let runtime = runtime.enable_all().build()?;
    let replay = |commands| {
        let mut raw = raw::Raw::open(url, commands)?;
        serve(|request| raw.run_round(&request))
    };
    match what {
        "raw" => replay(plain::commands(url)?),
        "raw-speaking" => replay(runtime.block_on(recording::record(url))?),
        "bare" => {
            let bare = runtime.block_on(baseline::Baseline::open(url))?;
            serve(|request| bare.run_round(&request, &runtime))
        }
        "holder" => {
            let mut holder = runtime.block_on(holder::Holder::open(url))?;
            serve(|request| runtime.block_on(holder.run_round(&request)))
        }
        "ours-blocking" => {
            let client = leasehold::blocking::Leasehold::connect(url)?;
            serve(|request| library::run_blocking_round(&client, &request))
        }
        "semaphore" => {
            let client = runtime.block_on(leasehold::Leasehold::connect(url))?;
            serve(|request| runtime.block_on(semaphore::run_round(Some(&client), request.tasks)))
        }
        "tokio-semaphore" => serve(|request| runtime.block_on(semaphore::run_round(None, request.tasks))),
        "ours" => run(&runtime, runtime.block_on(library::Library::open(url, QueuePolicy::Any))?),
        "ours-fair" => run(&runtime, runtime.block_on(library::Library::open(url, QueuePolicy::Fifo))?),
        "ours-trying" => run(&runtime, runtime.block_on(library::Library::open(url, QueuePolicy::Now))?),
        "etcd-put" => run(&runtime, runtime.block_on(etcd::Etcd::putting(url))?),
        "etcd-lock" => run(&runtime, runtime.block_on(etcd::Etcd::locking(url))?),
        "zookeeper-node" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url, false))?),
        "zookeeper-recipe" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url, true))?),
        "polling" => run(&runtime, runtime.block_on(polling::Polling::open(url))?),
        "by-hand" => run(&runtime, runtime.block_on(handwritten::Handwritten::open(url))?),
        "repeating" => run(&runtime, runtime.block_on(replay::Replay::open(url))?),
        "http-locks" => run(&runtime, http::Http { address: url.to_owned(), locks: true }),
        "http-health" => run(&runtime, http::Http { address: url.to_owned(), locks: false }),
        "rslock" => run(&runtime, third_party::Rslock::open(url)),
        other => Err(format!("unknown subject {other}").into()),
    }
}

fn run<L: LockClient>(runtime: &Runtime, client: L) -> Result<(), BoxError> {
    let client = Arc::new(client);
    // Spawn the round, so that all its tasks are scheduled alike.
    serve(|request| runtime.block_on(async { tokio::spawn(run_round(client.clone(), request)).await? }))
}

fn serve(mut run_round: impl FnMut(RoundRequest) -> Result<RoundResult, BoxError>) -> Result<(), BoxError> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "ready")?;
    for line in std::io::stdin().lock().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty))
    {
        let result = run_round(serde_json::from_str(&line?)?)?;
        writeln!(out, "{}", serde_json::to_string(&result)?)?;
    }
    Ok(())
}

/// Returns the `host:port` of a store URL.
fn address(url: &str) -> Result<String, BoxError> {
    let url: StoreUrl = url.parse()?;
    let server = url.hosts.first().ok_or("the URL names no server")?;
    Ok(format!("{}:{}", server.host, server.port.ok_or("the URL names no port")?))
}

/// Returns a command that runs this executable with these arguments.
fn current_exe_command(args: &[&str]) -> Result<Command, BoxError> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(args);
    Ok(command)
}
