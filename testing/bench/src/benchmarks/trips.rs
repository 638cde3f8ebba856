//! Counts the sequential round trips of `leasehold run --once daily`, on servers that demand a login.

use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::database::Database;
use leasehold_harness::servers::etcd::{self, Etcd};
use leasehold_harness::servers::redis::{self, Redis};
use leasehold_harness::servers::zookeeper::{self, ZooKeeper};
use leasehold_harness::servers::{Server, mysql, postgres};

use super::Rows;
use crate::delay::DelayProxy;
use crate::process::leasehold;
use crate::report::Row;
use crate::runner::Budget;

/// Long enough that the client sends all that it can before a reply arrives.
const DELAY: Duration = Duration::from_millis(40);
/// A count can vary by one with the order of concurrent requests, so it is the median of several jobs.
const MAX_JOBS: usize = 3;

pub(super) fn redis(budget: Budget) -> Rows {
    measure("Redis", &Redis::default().start()?, redis::url, budget)
}

pub(super) fn postgres(budget: Budget) -> Rows {
    measure("PostgreSQL", &Database::Postgres.start(&[], false)?, postgres::url, budget)
}

pub(super) fn mysql(budget: Budget) -> Rows {
    let mut rows = measure("MySQL", &Database::MySql.start(&[], false)?, mysql::url, budget)?;
    rows.extend(measure("MariaDB", &Database::MariaDb.start(&[], false)?, mysql::url, budget)?);
    Ok(rows)
}

pub(super) fn etcd(budget: Budget) -> Rows {
    measure("etcd", &Etcd::default().start()?, etcd::url, budget)
}

pub(super) fn zookeeper(budget: Budget) -> Rows {
    measure("ZooKeeper", &ZooKeeper::default().line("tickTime=2000").start()?, zookeeper::url, budget)
}

fn measure(store: &str, server: &Server, url: fn(&Server) -> String, budget: Budget) -> Rows {
    let url = url(server);
    // Another job has created the tables and loaded the scripts.
    run(&url, "earlier", true)?;
    let count = |job: &str, is_due| -> Result<u32, BoxError> {
        let proxy = DelayProxy::start(server.address(), DELAY)?;
        run(&proxy.reroute(&url), job, is_due)?;
        Ok(proxy.stop()?.trips)
    };
    let [mut first, mut daily, mut done] = [const { Vec::new() }; 3];
    for job in (0..budget.rounds.min(MAX_JOBS)).map(|number| format!("job-{number}")) {
        first.push(count(&format!("new-{job}"), true)?);
        for _day in 0..2 {
            run(&url, &job, true)?;
            leasehold(&url, &["forget", &job, "--once", "daily"])?;
        }
        // A literal key stands for the marker of the day before, which is still stored.
        leasehold(&url, &["run", &job, "--once", "yesterday", "--", "/bin/true"])?;
        daily.push(count(&job, true)?);
        done.push(count(&job, false)?);
    }
    println!("{store}: daily {daily:?}, first {first:?}, already done {done:?}");
    let median = |mut counts: Vec<u32>| {
        counts.sort_unstable();
        counts[counts.len() / 2]
    };
    Ok(vec![Row::trips(store, [daily, first, done].map(median))])
}

/// Runs a job, and checks that its command ran if and only if it was due.
fn run(url: &str, job: &str, is_due: bool) -> Result<(), BoxError> {
    let printed = leasehold(url, &["run", job, "--once", "daily", "--", "/bin/sh", "-c", "echo ran"])?;
    if (printed == "ran\n") == is_due {
        Ok(())
    } else {
        Err(format!("`run {job}` printed {printed:?}").into())
    }
}
