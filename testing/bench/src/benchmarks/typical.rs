//! What one caller waits for in a typical application: its store is across a network, or it seldom takes a lock.

use std::collections::BTreeMap;
use std::slice;
use std::thread::sleep;
use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::{self, Redis};
use leasehold_harness::servers::{Server, postgres};

use super::Rows;
use crate::delay::DelayProxy;
use crate::metrics::{Measured, Metrics};
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    ADVISORY_LOCK, FLOCK, JAVA, LEASEHOLD, LEASEHOLD_RUN, NODE, PYTHON_BLOCKING, REDIS_PY, REDIS_SEMAPHORE,
    REDISSON_THREADS, SQL_WRITES, Subject,
};
use crate::usage::scheduled;
use crate::{durable, schedule};

const ROUND_TRIP: Duration = Duration::from_millis(1);
/// The time between two locks of a client that seldom takes one.
const PERIOD: Duration = Duration::from_secs(1);
const LOCKS_PER_ROUND: usize = 10;

pub(super) fn python(budget: Budget) -> Rows {
    one_caller("Python", [PYTHON_BLOCKING, REDIS_PY], budget)
}

pub(super) fn java(budget: Budget) -> Rows {
    one_caller("Java", [JAVA, REDISSON_THREADS], budget)
}

pub(super) fn node(budget: Budget) -> Rows {
    one_caller("Node.js", [NODE, REDIS_SEMAPHORE], budget)
}

fn one_caller(language: &str, subjects: [Subject; 2], budget: Budget) -> Rows {
    let server = super::redis::open().start()?;
    let proxy = DelayProxy::start(server.address(), ROUND_TRIP)?;
    let [ours, theirs] = Runner::new(proxy.reroute(&redis::url(&server)), budget)
        .on_redis(slice::from_ref(&server))
        .measure_latency(subjects)?;
    proxy.stop()?;
    Ok(vec![Row::latency(&format!("{language}, Redis, 1 ms round trip"), &ours, &theirs)])
}

/// `leasehold run` against `flock`. Each run connects and logs in, so the servers demand a password.
pub(super) fn run(budget: Budget) -> Rows {
    durable::require_disk()?;
    let folder = tempfile::tempdir()?;
    let against_flock = |store: &str, url: String| -> Result<Row, BoxError> {
        let [ours, flock] = Runner::new(url, budget)
            .with_url(FLOCK, folder.path().display().to_string())
            .measure([LEASEHOLD_RUN, FLOCK], &RoundRequest::uncontended(1))?;
        Ok(Row::latency(&format!("`run`, {store}"), &ours, &flock))
    };
    let across_network = |store: &str, server: Server, url: fn(&Server) -> String| -> Result<Row, BoxError> {
        let proxy = DelayProxy::start(server.address(), ROUND_TRIP)?;
        let row = against_flock(&format!("{store}, 1 ms round trip"), proxy.reroute(&url(&server)))?;
        proxy.stop()?;
        Ok(row)
    };
    Ok(vec![
        against_flock("SQLite", format!("sqlite:{}", folder.path().join("locks.db").display()))?,
        across_network("Redis", Redis::default().start()?, redis::url)?,
        across_network("PostgreSQL", durable::default_postgres()?, postgres::url)?,
    ])
}

/// One lock a second, for which a client may find it not worth keeping a connection or a prepared statement.
pub(super) fn postgres(budget: Budget) -> Rows {
    let subjects = [LEASEHOLD, ADVISORY_LOCK, SQL_WRITES];
    let mut results = subjects.map(|_| Vec::new());
    for rounds in schedule::starts(budget.rounds) {
        let mut clients = Vec::new();
        for subject in subjects {
            clients.push(PacedClient::new(subject, budget)?);
        }
        // This round warms up at the same pace, because a faster one would make the statements frequent.
        paced_round(&mut clients)?;
        for _ in rounds {
            for (earlier, round) in results.iter_mut().zip(paced_round(&mut clients)?) {
                earlier.push(round);
            }
        }
    }
    let sides: Vec<_> =
        subjects.iter().zip(results).map(|(subject, rounds)| Measured::new(subject.name, rounds)).collect();
    let workload = "PostgreSQL, one lock a second";
    let mut rows = Row::against(Row::latency, workload, &sides[0], &sides[1..]);
    rows.extend(Row::against(Row::server_time, workload, &sides[0], &sides[1..]));
    Ok(rows)
}

/// A subject with a server of its own, so that its background work also counts in the server's CPU time.
struct PacedClient {
    subject: Subject,
    runner: Runner<'static>,
    server: Server,
}

/// The CPU time of each backend in microseconds, by process id.
type BackendTimes = BTreeMap<u32, f64>;

impl PacedClient {
    fn new(subject: Subject, budget: Budget) -> Result<Self, BoxError> {
        let server = durable::default_postgres()?;
        Ok(Self { subject, runner: Runner::new(postgres::url(&server), budget), server })
    }

    fn lock_once(&mut self) -> Result<Metrics, BoxError> {
        self.runner.run_once(self.subject, &RoundRequest { millis: 0, ..RoundRequest::new_names(1) })
    }

    fn backend_times(&self) -> Result<BackendTimes, BoxError> {
        let pids = postgres::query(&self.server, "SELECT pid FROM pg_stat_activity WHERE usename = 'locks'")?;
        let mut times = BackendTimes::new();
        for pid in pids.lines() {
            let pid = pid.parse()?;
            times.insert(pid, scheduled(pid)?.0);
        }
        Ok(times)
    }

    /// Returns the CPU time that the open backends have used since an earlier reading.
    fn server_time_since(&self, before: &BackendTimes) -> Result<f64, BoxError> {
        Ok(self.backend_times()?.iter().map(|(pid, time)| time - before.get(pid).unwrap_or(&0.0)).sum())
    }
}

/// Returns each client's results. Their locks are spread evenly over each period, so that all find the machine idle.
fn paced_round(clients: &mut [PacedClient]) -> Result<Vec<Metrics>, BoxError> {
    let pause = PERIOD / clients.len() as u32;
    let before = clients.iter().map(PacedClient::backend_times).collect::<Result<Vec<_>, _>>()?;
    let mut locks = vec![Vec::new(); clients.len()];
    for _ in 0..LOCKS_PER_ROUND {
        for (client, earlier) in clients.iter_mut().zip(&mut locks) {
            sleep(pause);
            earlier.push(client.lock_once()?);
        }
    }
    let mut results = Vec::new();
    for (index, client) in clients.iter().enumerate() {
        let server = client.server_time_since(&before[index])? / LOCKS_PER_ROUND as f64;
        results.push(Metrics { server, ..Metrics::median(&locks[index]) });
    }
    Ok(results)
}
