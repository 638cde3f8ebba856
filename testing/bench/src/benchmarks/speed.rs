//! First idempotent calls and firings per second, also with a network's round trip and a slower disk's flush.

use std::slice;
use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, postgres, redis};

use super::Rows;
use crate::delay::DelayProxy;
use crate::durable;
use crate::metrics::format_number;
use crate::postgres_counts::Commits;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    JAVA_FIRINGS, LEASEHOLD_CALLS, LEASEHOLD_LOCKS, POWERTOOLS, PYTHON_CALLS, PYTHON_CODEC_CALLS,
    PYTHON_INSERTS, PYTHON_INSERTS_WITH_DB, PYTHON_TYPED_CALLS, SHEDLOCK, UNIQUE_CONSTRAINT,
};

const CALLERS: usize = 64;
const ROUND_TRIP: Duration = Duration::from_millis(1);

pub(super) fn powertools(budget: Budget) -> Rows {
    let server = super::redis::open().start()?;
    let proxy = DelayProxy::start(server.address(), ROUND_TRIP)?;
    let direct = redis::url(&server);
    let delayed = proxy.reroute(&direct);
    let subjects = [PYTHON_CALLS, POWERTOOLS];
    let mut rows = Vec::new();
    for (url, setting) in [(direct, ""), (delayed, ", 1 ms round trip")] {
        let mut runner =
            Runner::new(url, budget).on_redis(slice::from_ref(&server)).with_baseline(&[PYTHON_CALLS]);
        let [one, many] = runner.measure_one_and_many(subjects, CALLERS)?;
        for (threads, [ours, theirs]) in [("1 thread", one), ("64 threads", many)] {
            let workload = format!("Python calls, Redis, {threads}{setting}");
            rows.extend(Row::against(Row::work, &workload, &ours, [&theirs]));
        }
    }
    proxy.stop()?;
    Ok(rows)
}

/// Against the same call without `db`, and against a unique constraint. The locks are in Redis, and the rows in
/// PostgreSQL.
pub(super) fn db(budget: Budget) -> Rows {
    let locks = super::redis::open().start()?;
    let data = durable::postgres()?;
    let done = leasehold_fence::postgres::DONE_TABLE;
    postgres::query(&data, &format!("SET ROLE locks; CREATE TABLE payment (key text PRIMARY KEY); {done}"))?;
    let to_locks = DelayProxy::start(locks.address(), ROUND_TRIP)?;
    let to_data = DelayProxy::start(data.address(), ROUND_TRIP)?;
    let direct = [redis::url(&locks), postgres::url(&data)];
    let delayed = [to_locks.reroute(&direct[0]), to_data.reroute(&direct[1])];
    let mut rows = Vec::new();
    for (urls, setting) in [(direct, ""), (delayed, ", 1 ms round trip")] {
        let [ours, peers @ ..] = Runner::new(urls.join(" "), budget)
            .on_redis(slice::from_ref(&locks))
            .with_baseline(&[PYTHON_INSERTS_WITH_DB])
            .measure_latency([PYTHON_INSERTS_WITH_DB, PYTHON_INSERTS, UNIQUE_CONSTRAINT])?;
        let workload = format!("Python calls with db, 1 thread{setting}");
        rows.extend(Row::against(Row::work, &workload, &ours, &peers));
    }
    to_locks.stop()?;
    to_data.stop()?;
    Ok(rows)
}

/// The cost of converting a result according to its declared type.
pub(super) fn typed(budget: Budget) -> Rows {
    let server = super::redis::open().start()?;
    let [ours, codec] = Runner::new(redis::url(&server), budget)
        .on_redis(slice::from_ref(&server))
        .with_baseline(&[PYTHON_TYPED_CALLS])
        .measure_latency([PYTHON_TYPED_CALLS, PYTHON_CODEC_CALLS])?;
    Ok(Row::against(Row::work, "Python calls, typed result of 60 kB", &ours, [&codec]))
}

/// Against Leasehold's own locks, which a call cannot beat.
pub(super) fn calls(budget: Budget) -> Rows {
    let mut rows = Vec::new();
    for setting in Setting::ALL {
        let server = durable::postgres()?;
        let proxy = DelayProxy::start(server.address(), ROUND_TRIP)?;
        let [ours, locks] = Runner::new(setting.apply(&server, &proxy)?, budget)
            .in_own_databases(&server)
            .with_baseline(&[LEASEHOLD_CALLS])
            .measure([LEASEHOLD_CALLS, LEASEHOLD_LOCKS], &RoundRequest::new_names(CALLERS))?;
        let workload = format!("64 Rust callers, PostgreSQL{}", setting.label());
        rows.extend(Row::against(Row::work, &workload, &ours, [&locks]));
        proxy.stop()?;
    }
    Ok(rows)
}

pub(super) fn shedlock(budget: Budget) -> Rows {
    firings(Setting::Nothing, budget)
}

pub(super) fn shedlock_slow(budget: Budget) -> Rows {
    Ok([firings(Setting::RoundTrip, budget)?, firings(Setting::Flush, budget)?].concat())
}

/// Compares Leasehold's jobs, and its ShedLock provider, with ShedLock's JDBC provider.
fn firings(setting: Setting, budget: Budget) -> Rows {
    let server = durable::postgres()?;
    let proxy = DelayProxy::start(server.address(), ROUND_TRIP)?;
    let mut runner = Runner::new(setting.apply(&server, &proxy)?, budget)
        .in_own_databases(&server)
        .with_baseline(&[JAVA_FIRINGS]);
    let subjects = [JAVA_FIRINGS, SHEDLOCK];
    let request = RoundRequest { millis: budget.millis, ..RoundRequest::new_names(CALLERS) };
    let of_providers = RoundRequest { providers: true, ..request.clone() };
    let [jobs, providers] = runner.measure_both(subjects, [&request, &of_providers])?;
    let mut rows = Vec::new();
    for (what, [ours, theirs]) in [("64 Java jobs", jobs), ("Our ShedLock provider", providers)] {
        let workload = format!("{what}, PostgreSQL{}", setting.label());
        rows.extend(Row::against(Row::work, &workload, &ours, [&theirs]));
    }
    if matches!(setting, Setting::Flush) {
        let mut counts = Vec::new();
        for subject in subjects {
            let commits = Commits::start(&server)?;
            let firings = runner.run_once(subject, &request)?.pairs;
            counts.push(format_number(commits.count()? / firings));
        }
        let what = "Commits of a firing from Java, with 64 jobs and a 2 ms flush";
        rows.push(Row::count(what, counts.join("; ShedLock: ")));
    }
    drop(runner);
    proxy.stop()?;
    Ok(rows)
}

/// What slows PostgreSQL down.
#[derive(Clone, Copy)]
enum Setting {
    Nothing,
    RoundTrip,
    Flush,
}

impl Setting {
    const ALL: [Self; 3] = [Self::Nothing, Self::RoundTrip, Self::Flush];

    fn label(self) -> &'static str {
        match self {
            Self::Nothing => "",
            Self::RoundTrip => ", 1 ms round trip",
            Self::Flush => ", 2 ms flush",
        }
    }

    /// Returns the URL to use.
    fn apply(self, server: &Server, proxy: &DelayProxy) -> Result<String, BoxError> {
        let url = postgres::url(server);
        match self {
            Self::Nothing => Ok(url),
            Self::RoundTrip => Ok(proxy.reroute(&url)),
            Self::Flush => durable::slow_down_flushes(server).map(|()| url),
        }
    }
}
