//! The benchmark subjects, one module per kind.

mod advisory;
pub(crate) mod calls;
pub(crate) mod contenders;
mod etcd;
mod holder;
pub(crate) mod http;
mod library;
mod peers;
mod polling;
mod replay;
mod semaphore;
mod sql_writes;
mod sqlite;
mod third_party;
mod two_writes;
mod wrapper;
mod zookeeper;

use std::io::{BufRead as _, Write as _};
use std::process::Command;
use std::sync::Arc;

use leasehold_core::StoreUrl;
use leasehold_harness::BoxError;
use tokio::runtime::{Builder, Runtime};

use self::library::{Library, Style};
use self::wrapper::Wrapper;
use crate::builds::Build;
use crate::protocol::{RoundRequest, RoundResult};
use crate::round::{LockClient, keep, run_round, skip_names_before};

const PYTHON_SCRIPT: &str = "python_locks.py";
const NODE_SCRIPT: &str = "locks.mjs";

/// A lock implementation to benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subject {
    /// The label in result tables.
    pub(crate) name: &'static str,
    /// The program that runs it.
    program: Program,
    /// The build of Leasehold that the program uses.
    pub(crate) build: Build,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Program {
    /// This executable, on a multi-threaded runtime.
    MultiThread(&'static str),
    /// This executable, on a single-threaded runtime.
    OneThread(&'static str),
    /// A script that can import the Python package, and one of its subjects.
    Python(&'static str, &'static str),
    /// A script that can import the Node.js package, and one of its subjects.
    Node(&'static str, &'static str),
    /// A library of the Go program in `peers`.
    Go(&'static str),
    /// A class in `peers`, and its arguments before the URL.
    Java(&'static [&'static str]),
    /// A library of `ContendedPeer`, whose contenders are separate clients in one JVM.
    JavaContenders(&'static str),
    /// The Java binding's locks or jobs.
    JavaBinding(&'static str),
    /// Like `JavaContenders`, with the Java binding.
    JavaBindingContenders,
}

const fn subject(name: &'static str, program: Program) -> Subject {
    Subject { name, program, build: Build::Current }
}

const fn multi_thread(name: &'static str, what: &'static str) -> Subject {
    subject(name, Program::MultiThread(what))
}

const fn one_thread(name: &'static str, what: &'static str) -> Subject {
    subject(name, Program::OneThread(what))
}

/// Leasehold.
pub(crate) const LEASEHOLD: Subject = multi_thread("Leasehold", "ours");
/// The commands of one Leasehold lock on Redis, sent for every lock without batching.
pub(crate) const LEASEHOLD_UNBATCHED: Subject = multi_thread("Leasehold, not batched", "replay");
/// Leasehold with strict FIFO order.
pub(crate) const LEASEHOLD_FAIR: Subject = multi_thread("Leasehold, fair", "ours-fair");
/// Leasehold, without waiting for the reply to a release.
pub(crate) const LEASEHOLD_NOT_AWAITING: Subject =
    multi_thread("Leasehold, release not awaited", "ours-not-awaiting");
/// Leasehold's blocking API, on one thread.
pub(crate) const LEASEHOLD_BLOCKING: Subject = one_thread("Leasehold, blocking", "ours-blocking");
/// Leasehold on an aged store.
pub(crate) const LEASEHOLD_AGED: Subject = multi_thread("Leasehold, aged", "ours");
/// Leasehold's first idempotent calls.
pub(crate) const LEASEHOLD_CALLS: Subject = multi_thread("Leasehold", "calls");
/// Leasehold's locks, as a measure for its calls.
pub(crate) const LEASEHOLD_LOCKS: Subject = multi_thread("our locks", "ours");
/// Leasehold, holding many locks.
pub(crate) const HOLDER: Subject = one_thread("Leasehold", "holder");
/// Leasehold's semaphore.
pub(crate) const SEMAPHORE: Subject = multi_thread("Leasehold", "semaphore");
/// Acquire and release requests to `leasehold serve`.
pub(crate) const HTTP: Subject = one_thread("HTTP client", "http");
/// The command `leasehold run`.
pub(crate) const LEASEHOLD_RUN: Subject = one_thread("Leasehold", "run");
/// The Python package, on one thread.
pub(crate) const PYTHON_BLOCKING: Subject = subject("Leasehold", Program::Python(PYTHON_SCRIPT, "blocking"));
/// The Python package, with asyncio.
pub(crate) const PYTHON_ASYNCIO: Subject = subject("Leasehold", Program::Python(PYTHON_SCRIPT, "asyncio"));
/// The Python package's first idempotent calls.
pub(crate) const PYTHON_CALLS: Subject = subject("Leasehold", Program::Python(PYTHON_SCRIPT, "calls"));
/// The Python package's first idempotent calls, whose large result is converted according to its declared type.
pub(crate) const PYTHON_TYPED_CALLS: Subject = subject("Leasehold", Program::Python(PYTHON_SCRIPT, "typed"));
/// The same calls, with a pair of functions that convert the result.
pub(crate) const PYTHON_CODEC_CALLS: Subject =
    subject("a hand-written codec", Program::Python(PYTHON_SCRIPT, "codec"));
/// The Python package's first idempotent calls, which insert a row with `db`.
pub(crate) const PYTHON_INSERTS_WITH_DB: Subject =
    subject("Leasehold", Program::Python(PYTHON_SCRIPT, "inserts-db"));
/// The same calls, with a transaction of their own.
pub(crate) const PYTHON_INSERTS: Subject = subject("without db", Program::Python(PYTHON_SCRIPT, "inserts"));
/// The Python package's replacement for the lock of redis-py, on one thread.
pub(crate) const PYTHON_REDIS_LOCK: Subject =
    subject("leasehold.redis.Lock", Program::Python(PYTHON_SCRIPT, "replacement"));
/// The replacement that also has the meaning of redis-py's lock, on one thread.
pub(crate) const PYTHON_COMPAT_LOCK: Subject =
    subject("CompatLock", Program::Python(PYTHON_SCRIPT, "compat"));
/// The Java binding's reentrant lock.
pub(crate) const JAVA: Subject = subject("Leasehold", Program::JavaBinding("locks"));
/// The same, for a URL with Redisson's layout.
pub(crate) const JAVA_REDISSON_LAYOUT: Subject =
    subject("Leasehold, layout=redisson", Program::JavaBinding("locks"));
/// Firings of the Java binding's jobs, or under its ShedLock provider.
pub(crate) const JAVA_FIRINGS: Subject = subject("Leasehold", Program::JavaBinding("jobs"));
/// The Node.js package.
pub(crate) const NODE: Subject = subject("Leasehold", Program::Node(NODE_SCRIPT, "leasehold"));
/// The Node.js package's semaphore.
pub(crate) const NODE_PERMITS: Subject =
    subject("Leasehold", Program::Node(NODE_SCRIPT, "leasehold-permits"));

/// The crate `rslock`.
pub(crate) const RSLOCK: Subject = multi_thread("rslock", "rslock");
/// The Go module redsync, on go-redis.
pub(crate) const REDSYNC: Subject = subject("redsync", Program::Go("redsync"));
/// The lock of the Go module rueidis.
pub(crate) const RUEIDISLOCK: Subject = subject("rueidislock", Program::Go("rueidislock"));
/// The lock of redis-py, on one thread.
pub(crate) const REDIS_PY: Subject = subject("redis-py", Program::Python(PYTHON_SCRIPT, "redis-py"));
/// The lock of redis-py, with asyncio.
pub(crate) const REDIS_PY_ASYNCIO: Subject =
    subject("redis-py", Program::Python(PYTHON_SCRIPT, "redis-py-asyncio"));
/// First calls of an idempotent function of Powertools for AWS Lambda.
pub(crate) const POWERTOOLS: Subject = subject("Powertools", Program::Python(PYTHON_SCRIPT, "powertools"));
/// The npm package `redlock`.
pub(crate) const NODE_REDLOCK: Subject = subject("node-redlock", Program::Node(NODE_SCRIPT, "redlock"));
/// The mutex of the npm package `redis-semaphore`.
pub(crate) const REDIS_SEMAPHORE: Subject =
    subject("redis-semaphore", Program::Node(NODE_SCRIPT, "redis-semaphore"));
/// The semaphore of the npm package `redis-semaphore`.
pub(crate) const REDIS_SEMAPHORE_PERMITS: Subject =
    subject(REDIS_SEMAPHORE.name, Program::Node(NODE_SCRIPT, "redis-semaphore-permits"));
/// Redisson's lock, through its asynchronous API.
pub(crate) const REDISSON: Subject = subject("Redisson", Program::Java(&["RedissonPeer", "async"]));
/// Redisson's lock, on blocking threads.
pub(crate) const REDISSON_THREADS: Subject = subject("Redisson", Program::Java(&["RedissonPeer", "threads"]));
/// Redisson's lock with fencing tokens, through its asynchronous API.
pub(crate) const REDISSON_FENCED: Subject =
    subject("Redisson's `RFencedLock`", Program::Java(&["RedissonPeer", "fenced"]));
/// Redisson's lock, under contention.
pub(crate) const REDISSON_CONTENDERS: Subject = subject(REDISSON.name, Program::JavaContenders("redisson"));
/// Redisson's lock with fencing tokens, under contention.
pub(crate) const REDISSON_FENCED_CONTENDERS: Subject =
    subject(REDISSON_FENCED.name, Program::JavaContenders("redisson-fenced"));
/// The command `flock`. In place of a URL, it takes the directory of its lock files.
pub(crate) const FLOCK: Subject = one_thread("`flock`", "flock");
/// PostgreSQL's advisory lock.
pub(crate) const ADVISORY_LOCK: Subject = multi_thread("`pg_advisory_lock`", "advisory");
/// The advisory lock of MySQL and MariaDB.
pub(crate) const GET_LOCK: Subject = multi_thread("`GET_LOCK`", "advisory");
/// Firings under ShedLock's JDBC provider.
pub(crate) const SHEDLOCK: Subject = subject("ShedLock", Program::Java(&["ShedLockPeer"]));
/// A row that is polled every 10 ms.
pub(crate) const POLLING: Subject = one_thread("a polled row", "polling");
/// An insert and a delete in SQLite.
pub(crate) const SQLITE_STATEMENTS: Subject = one_thread("two statements", "sqlite");
/// A create and a delete in Kubernetes or MongoDB.
pub(crate) const TWO_WRITES: Subject = one_thread("two writes", "two-writes");
/// An insert and a delete in PostgreSQL or MariaDB.
pub(crate) const SQL_WRITES: Subject = multi_thread(TWO_WRITES.name, "sql-writes");
/// An insert from Python that only a unique constraint makes idempotent.
pub(crate) const UNIQUE_CONSTRAINT: Subject =
    subject("a unique constraint", Program::Python(PYTHON_SCRIPT, "unique"));
/// etcd's built-in lock.
pub(crate) const ETCD_LOCK: Subject = one_thread("etcd's Lock API", "etcd-lock");
/// Curator's `InterProcessMutex`.
pub(crate) const CURATOR: Subject = subject("Curator", Program::Java(&["CuratorPeer"]));
/// The same, under contention.
pub(crate) const CURATOR_CONTENDERS: Subject = subject(CURATOR.name, Program::JavaContenders("curator"));
/// The lock of the crate `zookeeper-client`. Multi-threaded, so that the session stays alive between rounds.
pub(crate) const ZOOKEEPER_RECIPE: Subject = multi_thread("zookeeper-client", "zookeeper-recipe");

impl Subject {
    /// Returns the same subject in a given build.
    pub(crate) fn of(self, build: Build) -> Self {
        match build {
            Build::Current => self,
            Build::Baseline => Self { name: "the baseline", build, ..self },
        }
    }

    /// Returns the command that starts the subject, after building its program if necessary.
    pub(crate) fn command(&self, url: &str, jvm_warm_up: u32) -> Result<Command, BoxError> {
        match self.program {
            Program::MultiThread(what) => bench_command(self.build, &["play", what, url]),
            Program::OneThread(what) => bench_command(self.build, &["play", what, url, "--one-thread"]),
            Program::Python(script, subject) => peers::python(self.build, script, subject, url),
            Program::Node(script, subject) => peers::node(self.build, script, subject, url),
            Program::Go(library) => peers::go(library, &addresses(url)?),
            Program::Java(main) => peers::java(main, url, jvm_warm_up),
            Program::JavaContenders(library) => peers::java(&["ContendedPeer", library], url, jvm_warm_up),
            Program::JavaBinding(what) => peers::java_binding(self.build, what, url, jvm_warm_up),
            Program::JavaBindingContenders => peers::java_binding(self.build, "contenders", url, jvm_warm_up),
        }
    }

    /// Returns whether one process runs all contenders.
    pub(crate) fn shares_a_process(&self) -> bool {
        matches!(self.program, Program::JavaContenders(_) | Program::JavaBindingContenders)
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
    match what {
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
            serve(|request| runtime.block_on(semaphore::run_round(&client, request.tasks)))
        }
        "ours" => run(&runtime, runtime.block_on(Library::open(url, Style::Default))?),
        "ours-fair" => run(&runtime, runtime.block_on(Library::open(url, Style::Fair))?),
        "ours-not-awaiting" => run(&runtime, runtime.block_on(Library::open(url, Style::NotAwaiting))?),
        "calls" => run(&runtime, calls::Calls(runtime.block_on(leasehold::Leasehold::connect(url))?)),
        "replay" => run(&runtime, runtime.block_on(replay::Replay::open(url))?),
        "advisory" => run(&runtime, advisory::Advisory::new(url)),
        "etcd-lock" => run(&runtime, runtime.block_on(etcd::Etcd::open(url))?),
        "zookeeper-recipe" => run(&runtime, runtime.block_on(zookeeper::ZooKeeper::open(url))?),
        "polling" => run(&runtime, runtime.block_on(polling::Polling::open(url))?),
        "sqlite" => run(&runtime, sqlite::Statements::open(url)?),
        "sql-writes" => run(&runtime, runtime.block_on(sql_writes::SqlWrites::open(url))?),
        "two-writes" => run(&runtime, two_writes::TwoWrites::open(url)?),
        "http" => run(&runtime, http::Http { address: url.to_owned() }),
        "run" => run(&runtime, Wrapper::Leasehold { url: url.to_owned() }),
        "flock" => run(&runtime, Wrapper::flock(url)?),
        "rslock" => run(&runtime, third_party::Rslock::open(url)?),
        other => Err(format!("unknown subject {other}").into()),
    }
}

fn run<L: LockClient>(runtime: &Runtime, client: L) -> Result<(), BoxError> {
    let client = Arc::new(client);
    serve(|request| {
        if request.keep {
            return runtime.block_on(keep(&*client, &request));
        }
        // Spawn the round, so that all its tasks are scheduled alike.
        runtime.block_on(async { tokio::spawn(run_round(client.clone(), request)).await? })
    })
}

fn serve(mut run_round: impl FnMut(RoundRequest) -> Result<RoundResult, BoxError>) -> Result<(), BoxError> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "ready")?;
    for line in std::io::stdin().lock().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty))
    {
        let request: RoundRequest = serde_json::from_str(&line?)?;
        skip_names_before(request.first_id);
        let result = run_round(request)?;
        writeln!(out, "{}", serde_json::to_string(&result)?)?;
    }
    Ok(())
}

/// Returns each `host:port` of a store URL.
fn addresses(url: &str) -> Result<Vec<String>, BoxError> {
    let hosts = url.parse::<StoreUrl>()?.hosts.into_iter();
    hosts
        .map(|server| Ok(format!("{}:{}", server.host, server.port.ok_or("the URL names no port")?)))
        .collect()
}

/// Returns a command that runs a build's `leasehold-bench` with these arguments.
fn bench_command(build: Build, args: &[&str]) -> Result<Command, BoxError> {
    let mut command = Command::new(build.bench()?);
    command.args(args);
    Ok(command)
}
