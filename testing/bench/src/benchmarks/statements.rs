//! Counts the statements of idempotent calls and of scheduled jobs on PostgreSQL.

use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, postgres};

use super::Rows;
use super::cron::Crontab;
use crate::builds::Build;
use crate::delay::DelayProxy;
use crate::durable;
use crate::metrics::{format_number, median};
use crate::postgres_counts::statements;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::LEASEHOLD_CALLS;

const CALLERS: usize = 64;
/// Long enough for all callers to begin before the first has ended, also on a busy machine.
const ROUND_TRIP_MILLIS: u64 = 100;
/// These open the connections, whose own statements do not count.
const WARM_UP_BURSTS: usize = 5;

pub(super) fn calls(budget: Budget) -> Rows {
    in_each_build("Statements of 64 simultaneous first calls", |build, server| {
        let proxy = DelayProxy::start(server.address(), Duration::from_millis(ROUND_TRIP_MILLIS))?;
        let mut runner = Runner::new(proxy.reroute(&postgres::url(server)), budget);
        // The round is over before a call's two round trips are, so each caller makes one call.
        let burst = RoundRequest { millis: 2 * ROUND_TRIP_MILLIS, ..RoundRequest::new_names(CALLERS) };
        let mut counts = Vec::new();
        let mut before = 0.0;
        for index in 0..WARM_UP_BURSTS + 2 * budget.rounds {
            let calls = runner.run_once(LEASEHOLD_CALLS.of(build), &burst)?.pairs;
            let after = statements(server)?;
            // On a busy machine, a caller can miss the round.
            if index >= WARM_UP_BURSTS && calls as usize == CALLERS {
                counts.push(after - before);
            }
            before = after;
        }
        println!("{build:?}: statements {counts:?}");
        if counts.is_empty() {
            return Err("the machine is too busy to start all calls at once".into());
        }
        Ok(median(counts))
    })
}

pub(super) fn cron(budget: Budget) -> Rows {
    in_each_build("Statements of a `cron` firing, with those of its one scheduler", |build, server| {
        let crontab = Crontab::frequent()?;
        let _scheduler = crontab.start(1, &build.file("leasehold")?, server)?;
        let [count] = crontab.per_firing(budget.rounds, || Ok([statements(server)?]))?;
        Ok(count)
    })
}

/// Counts for this build and for the baseline, each on a new server.
fn in_each_build(what: &str, count: impl Fn(Build, &Server) -> Result<f64, BoxError>) -> Rows {
    let on_new_server = |build| {
        let server = durable::postgres_with(&["shared_preload_libraries = 'pg_stat_statements'"])?;
        postgres::query(&server, "CREATE EXTENSION pg_stat_statements")?;
        count(build, &server).map(format_number)
    };
    let mut counts = vec![on_new_server(Build::Current)?];
    if Build::has_baseline() {
        counts.push(on_new_server(Build::Baseline)?);
    }
    Ok(vec![Row::count(what, counts.join("; the baseline: "))])
}
