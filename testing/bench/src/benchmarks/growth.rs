//! Measures how the cost of one operation grows with the holders or records that the store already has.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::{Clock, Lease, Leasehold, Lock, blocking};
use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, postgres, redis};

use super::Rows;
use crate::delay::DelayProxy;
use crate::metrics::median;
use crate::report::Row;
use crate::runner::Budget;
use crate::{durable, postgres_counts, schedule, usage};

/// Long enough that no renewal adds to a figure.
const TTL: Duration = Duration::from_mins(30);
const REDIS_HOLDERS: u32 = 1000;
const LOCKS_PER_ROUND: u32 = 1000;
const POSTGRES_READERS: u32 = 300;
/// Long enough that the client sends all that it can before a reply arrives.
const DELAY: Duration = Duration::from_millis(20);
/// PostgreSQL's client spends round trips on preparing its frequent statements.
const WARM_UP_LOCKS: usize = 30;
/// A history is trimmed once in this many runs.
const RUNS: u32 = 100;
const FULL_HISTORY: u32 = 1000;

/// Returns the shared lock of a name.
type Kind = fn(&Leasehold, &str) -> Lock;

fn permit(client: &Leasehold, name: &str) -> Lock {
    client.semaphore(name, 2 * REDIS_HOLDERS).ttl(TTL)
}

fn read_lock(client: &Leasehold, name: &str) -> Lock {
    client.rwlock(name).read().ttl(TTL)
}

fn block_on<T>(work: impl Future<Output = Result<T, BoxError>>) -> Result<T, BoxError> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Takes `count` leases, with this many different TTLs.
async fn hold(lock: &Lock, count: u32, ttls: u32) -> Result<Vec<Lease>, BoxError> {
    let locks: Vec<_> = (0..count).map(|index| lock.clone().ttl(TTL * (1 + index % ttls))).collect();
    let mut leases = Vec::new();
    for group in locks.chunks(10) {
        leases.extend(try_join_all(group.iter().map(Lock::acquire)).await?);
    }
    Ok(leases)
}

pub(super) fn redis(budget: Budget) -> Rows {
    let cases: [(&str, Kind, u32); 3] = [
        ("a permit, alone and beside 1,000 holders", permit, 1),
        ("a permit, alone and beside 1,000 holders with three TTLs", permit, 3),
        ("a read lock, alone and beside 1,000 readers", read_lock, 1),
    ];
    let mut rows = Vec::new();
    for (what, kind, ttls) in cases {
        let server = super::redis::open().start()?;
        let times = block_on(redis_times(&server, kind, ttls, budget))?;
        rows.push(Row::growth(&format!("Redis's CPU time in µs for {what}"), times));
    }
    Ok(rows)
}

async fn redis_times(server: &Server, kind: Kind, ttls: u32, budget: Budget) -> Result<[f64; 2], BoxError> {
    let client = Leasehold::connect(&redis::url(server)).await?;
    let locks = ["idle", "busy"].map(|name| kind(&client, name));
    let _holders = hold(&locks[1], REDIS_HOLDERS, ttls).await?;
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..budget.rounds {
        for side in schedule::order(round, locks.len()) {
            let before = usage::server_time(server)?;
            for _ in 0..LOCKS_PER_ROUND {
                locks[side].acquire().await?.release().await?;
            }
            times[side].push((usage::server_time(server)? - before) / f64::from(LOCKS_PER_ROUND));
        }
    }
    Ok(times.map(median))
}

pub(super) fn readers(budget: Budget) -> Rows {
    let server = durable::postgres()?;
    let what = "Round trips of a read lock on PostgreSQL, alone and beside 300 readers";
    Ok(vec![Row::growth(what, block_on(reader_trips(&server, budget))?)])
}

async fn reader_trips(server: &Server, budget: Budget) -> Result<[f64; 2], BoxError> {
    let clock = Clock::system();
    let url = postgres::url(server);
    let others = Leasehold::connect(&url).await?;
    let _readers = hold(&read_lock(&others, "busy"), POSTGRES_READERS, 1).await?;
    let proxy = DelayProxy::start(server.address(), DELAY)?;
    let client = Leasehold::connect(&proxy.reroute(&url)).await?;
    let mut trips = [Vec::new(), Vec::new()];
    for (name, counts) in ["idle", "busy"].into_iter().zip(&mut trips) {
        let lock = read_lock(&client, name);
        for _ in 0..WARM_UP_LOCKS {
            lock.acquire().await?.release().await?;
        }
        for _ in 0..budget.rounds {
            // What the previous lock left running must not count for this one.
            clock.sleep_until(clock.now().after(3 * DELAY)).await;
            let before = proxy.depth();
            lock.acquire().await?.release().await?;
            counts.push(f64::from(proxy.depth() - before));
        }
    }
    Ok(trips.map(median))
}

/// The short history has 50 records on average, because its job is new.
pub(super) fn history(_budget: Budget) -> Rows {
    let server = durable::postgres_with(&["shared_preload_libraries = 'pg_stat_statements'"])?;
    let client = blocking::Leasehold::connect(&postgres::url(&server))?;
    run_job(&client, "old", FULL_HISTORY + RUNS)?;
    postgres::query(&server, "VACUUM ANALYZE")?;
    let pages_per_run = |job| -> Result<f64, BoxError> {
        Ok(postgres_counts::pages(&server, || run_job(&client, job, RUNS))? / f64::from(RUNS))
    };
    let what = "Pages that a recorded run reads on PostgreSQL, with 50 records and with 1,000";
    Ok(vec![Row::growth(what, [pages_per_run("new")?, pages_per_run("old")?])])
}

fn run_job(client: &blocking::Leasehold, job: &str, runs: u32) -> Result<(), BoxError> {
    for _ in 0..runs {
        let outcome = client.job(job).run(|_| Ok::<_, Infallible>(()))?;
        outcome.into_result()?.ok_or("a job was skipped")?;
    }
    Ok(())
}
