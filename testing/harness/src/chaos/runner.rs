//! Chaos tests: injects one fault repeatedly while clients contend for a few locks, then checks their
//! history.
//!
//! Each [`Fault`] states whether mutual exclusion is guaranteed under it. Under every fault, tokens must
//! increase in grant order, a fenced resource must lose no write, a lost lease must be reported in time, and
//! every client must acquire a lock again afterwards. The seed fixes the clients' choices and the fault
//! schedule but not thread scheduling, so a rerun is not an exact replay.

mod adapters;
mod catalog;
mod cluster;
mod consensus;
mod environment;
mod partition;
mod redlock;
mod sentinel;
mod sql;
mod verdict;

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use leasehold::Leasehold;
use leasehold_conformance::{Check, Failure};
use leasehold_core::Clock;
use leasehold_testbed::wait;
use leasehold_witness::{MemoryRecorder, Worker, Workload};

use adapters::AdapterEnv;
use catalog::Injection;
pub use catalog::{
    CLUSTER, ETCD, Fault, KUBERNETES, MARIADB, MONGODB, MYSQL, PARTITIONS, POSTGRES, QUORUM, REDIS, SENTINEL,
    ZOOKEEPER,
};
use cluster::ClusterEnv;
use consensus::ConsensusEnv;
use environment::{Environment, FaultLog, RedisEnv};
use partition::PartitionEnv;
use redlock::RedlockEnv;
use sentinel::SentinelEnv;
use sql::SqlEnv;
pub use verdict::{RoundResult, Tally};

use crate::servers::StartError;
use crate::servers::net::Host;
use crate::starvation::Starvation;

/// The TTL of every lease in Redis.
pub const TTL: Duration = Duration::from_secs(1);
/// The default number of clients.
pub const DEFAULT_CLIENTS: usize = 8;
/// The number of clients for multi-node Redis and SQL stores.
pub const MANY_CLIENTS: usize = 16;
/// The lock names.
const NAMES: [&str; 4] = ["orders", "stock", "ledger:{7}", "report"];
/// The number of clients that each hold one lock for a long time.
const LONG_HOLDERS: usize = 2;
/// The recovery deadline in TTLs after the last fault: one for dead holders' leases to expire, two for
/// abandoned queue entries, two for leases granted to those entries, and the rest for detection and other
/// clients' turns.
pub const RECOVERY: u32 = 8;
/// The maximum number of rounds per chaos test.
const MAX_ROUNDS: u64 = 5;
/// Between a loss and its report, threads of the client, a proxy and the server wake up to this many times.
const WAKE_UPS_PER_NOTIFICATION: u32 = 10;

/// How a chaos test applies its deadlines. The safety checks are the same either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deadlines {
    /// As stated. The machine must be otherwise idle.
    Strict,
    /// For a busy machine. Notifications may be late in proportion to the measured scheduling delay, and recovery must
    /// only happen at all.
    Lenient,
}

/// The reason a chaos test did not pass.
#[derive(Debug, thiserror::Error)]
pub enum ChaosError {
    /// The server is not installed.
    #[error("missing {0}")]
    Missing(&'static str),
    /// The test ran and failed.
    #[error("{0}")]
    Broken(Failure),
}

impl From<StartError> for ChaosError {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Missing(tool) => Self::Missing(tool),
            error => Self::Broken(error.into()),
        }
    }
}

/// Runs rounds of this length under one fault until their summed counts are conclusive, and checks each
/// round. The first failure is final.
///
/// # Errors
///
/// Fails if a guarantee is violated, the rounds are inconclusive, or the server is missing.
pub fn run_chaos_test(
    fault: &'static Fault,
    duration: Duration,
    seed: u64,
    deadlines: Deadlines,
) -> Result<Vec<RoundResult>, ChaosError> {
    let few = Plan { fault, duration, seed, clients: DEFAULT_CLIENTS, deadlines };
    let many = Plan { clients: MANY_CLIENTS, ..few };
    match fault.injection {
        Injection::Nodes => run_rounds(many, || RedlockEnv::open(MANY_CLIENTS, seed)),
        Injection::Partition(kind) => run_rounds(many, || PartitionEnv::open(kind, fault.ttl, seed)),
        Injection::ClusterEnv(turn) => run_rounds(many, || ClusterEnv::open(turn, seed)),
        Injection::FailOver { behind } => run_rounds(many, || SentinelEnv::open(behind, seed)),
        Injection::Consensus(kind, failure) => {
            run_rounds(few, || ConsensusEnv::open(fault, kind, failure, seed))
        }
        Injection::Database(database, failure) => {
            run_rounds(many, || SqlEnv::open(fault, database, failure, seed))
        }
        Injection::Adapter(kind, failure) => run_rounds(few, || AdapterEnv::open(fault, kind, failure, seed)),
        _ => run_rounds(few, || RedisEnv::open(fault, seed)),
    }
}

/// The parameters of a round.
#[derive(Clone, Copy)]
struct Plan {
    fault: &'static Fault,
    duration: Duration,
    seed: u64,
    clients: usize,
    deadlines: Deadlines,
}

fn run_rounds<S: Environment>(
    plan: Plan,
    open: impl Fn() -> Result<S, StartError>,
) -> Result<Vec<RoundResult>, ChaosError> {
    let mut rounds = Vec::new();
    let mut failure = Failure::new("no round was run");
    for round in 0..MAX_ROUNDS {
        let seed = plan.seed.wrapping_add(round);
        let (result, injection_check) = run_round(Plan { seed, ..plan }, open()?)?;
        let from = format!("{} from seed {seed}", plan.fault.name);
        // A violation is reported before a fault that could not be injected.
        let verdict =
            if result.is_safe() { injection_check.and_then(|()| result.verify()) } else { result.verify() };
        if let Err(failure) = verdict {
            let context = format!("{from}, while threads woke up to {:.0?} late", result.starved);
            return Err(ChaosError::Broken(failure.during(context)));
        }
        rounds.push(result);
        match RoundResult::conclusive(&rounds) {
            Ok(()) => return Ok(rounds),
            Err(inconclusive) => failure = inconclusive.during(from),
        }
    }
    Err(ChaosError::Broken(failure))
}

/// Runs one round. Also returns whether the fault could be injected: the history is worth checking either way.
fn run_round(plan: Plan, mut env: impl Environment) -> Result<(RoundResult, Check), ChaosError> {
    let Plan { fault, duration, seed, clients, deadlines } = plan;
    let to_error = |failure: Failure| ChaosError::Broken(failure);
    let starvation = Starvation::watch();
    let clock = Clock::system();
    let workload = Workload::new(&NAMES, LONG_HOLDERS, fault.ttl);
    let workers: Vec<Arc<Worker>> = (0..clients)
        .map(|number| {
            let rng = seed.wrapping_mul(0x9E37_79B9).wrapping_add(number as u64);
            let recorder = MemoryRecorder::new(u32::try_from(number).unwrap_or(u32::MAX) + 1);
            let worker = Worker::new(number, workload.clone(), rng, recorder);
            worker.set_blocking(number % 3 == 0);
            worker.set_stalling(true);
            worker
        })
        .collect();
    let (connecting, all_connected) = channel();
    let running: Vec<_> = workers
        .iter()
        .enumerate()
        .map(|(number, worker)| {
            spawn_client(worker.clone(), env.url(number), plan, env.client_host(number), connecting.clone())
        })
        .collect();
    drop(connecting);
    // Nothing is sent: this returns when the last client has dropped its sender.
    all_connected.iter().for_each(|()| {});
    let injected = env.inject(&clock, duration, &workers);
    // The fault is over, so every client must acquire a lock again.
    let healed = clock.now();
    for worker in &workers {
        worker.hold_briefly();
        worker.set_stalling(false);
    }
    let timeout = match deadlines {
        Deadlines::Strict => fault.ttl * fault.recovery(),
        Deadlines::Lenient => fault.ttl * fault.recovery() + wait::TIMEOUT,
    };
    let mut recovered: Vec<Option<Duration>> = Vec::new();
    wait::within(timeout, || {
        recovered = workers.iter().map(|worker| worker.recorder.granted_after(healed)).collect();
        recovered.iter().all(Option::is_some)
    });
    workload.stop.send_replace(true);
    for thread in running {
        // Hold and wait times are bounded, so each thread ends.
        thread.join().unwrap_or_else(|_| Err(Failure::new("a client panicked"))).map_err(to_error)?;
    }
    let (mut injected, injection_check) = match injected {
        Ok(injected) => (injected, Ok(())),
        Err(failure) => (FaultLog::default(), Err(failure)),
    };
    injected.starved = injected.starved.max(starvation.worst());
    if deadlines == Deadlines::Lenient {
        injected.allowance = injected.starved * WAKE_UPS_PER_NOTIFICATION;
    }
    let leaked = if injection_check.is_ok() { env.leaked().map_err(to_error)? } else { Vec::new() };
    let history = workers.iter().flat_map(|worker| worker.recorder.take()).collect();
    Ok((
        RoundResult::new(fault, seed, injected, history, workload.fence.totals(), recovered, leaked),
        injection_check,
    ))
}

/// Runs a client on its own thread and runtime, so that a stalled client does not delay the others. Drops
/// `connecting` once it has connected or failed.
fn spawn_client(
    worker: Arc<Worker>,
    url: String,
    plan: Plan,
    client_host: Option<Host>,
    connecting: Sender<()>,
) -> std::thread::JoinHandle<Check> {
    let ttl = plan.fault.ttl;
    std::thread::spawn(move || {
        client_host.map_or(Ok(()), |client_host| client_host.enter())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let clock = Clock::system();
            // All clients log in at once. On a busy machine, that can take longer than their short timeout.
            let end = clock.now().after(match plan.deadlines {
                Deadlines::Strict => Duration::ZERO,
                Deadlines::Lenient => wait::TIMEOUT,
            });
            let client = loop {
                let builder = Leasehold::builder().observer(worker.recorder.clone()).timeout(ttl);
                match builder.connect(&url).await {
                    Err(error) if error.is_retryable() && clock.now() < end => {
                        tokio::time::sleep(ttl / 10).await;
                    }
                    connected => break connected?,
                }
            };
            drop(connecting);
            let result = worker.contend(&client).await;
            // Ignore errors on close: the server may be down.
            drop(client.close().await);
            result
        })
    })
}
