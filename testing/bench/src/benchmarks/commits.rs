//! Counts the commits of idempotent calls and of scheduled jobs on PostgreSQL.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::{Clock, Lease, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, postgres};
use tokio::sync::Notify;

use super::Rows;
use super::cron::Crontab;
use crate::durable;
use crate::metrics::{format_number, median};
use crate::postgres_counts::{Commits, logins};
use crate::process::leasehold_path;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::LEASEHOLD_CALLS;
use crate::subjects::calls::token;

const DUPLICATES: usize = 19;
/// Long enough for all duplicates to begin their wait.
const WORK: Duration = Duration::from_millis(500);

pub(super) fn calls(budget: Budget) -> Rows {
    let alone = per_call(&durable::counted_postgres()?, 1, budget)?;
    let server = durable::counted_postgres()?;
    durable::slow_down_flushes(&server)?;
    let together = per_call(&server, 64, budget)?;
    Ok(vec![
        Row::count("Commits of a first call, alone", format_number(alone)),
        Row::count("Commits of a first call, with 64 callers and a 2 ms flush", format_number(together)),
    ])
}

/// Counts in one long round, because the client's first sweep begins after 2 s.
fn per_call(server: &Server, callers: usize, budget: Budget) -> Result<f64, BoxError> {
    let request = |millis| RoundRequest { millis, ..RoundRequest::new_names(callers) };
    let mut runner = Runner::new(postgres::url(server), budget);
    runner.run_once(LEASEHOLD_CALLS, &request(budget.warm_up))?;
    let commits = Commits::start(server)?;
    let round = runner.run_once(LEASEHOLD_CALLS, &request(budget.millis * budget.rounds as u64))?;
    let commits = commits.count()?;
    println!("{callers} callers: {commits} commits for {} calls", round.pairs);
    Ok(commits / round.pairs)
}

pub(super) fn duplicates(budget: Budget) -> Rows {
    let server = durable::counted_postgres()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = runtime.block_on(Leasehold::connect(&postgres::url(&server)))?;
    let serve = |key| runtime.block_on(Box::pin(serve_duplicates(&client, &server, key)));
    let counts = (0..budget.rounds).map(serve).collect::<Result<Vec<_>, _>>()?;
    println!("commits {counts:?}");
    let what = "Commits to serve 19 waiting duplicates of one client, including the first caller's own";
    Ok(vec![Row::count(what, median(counts).to_string())])
}

/// Returns the commits from the end of the first caller's work until every caller has its result.
async fn serve_duplicates(client: &Leasehold, server: &Server, key: usize) -> Result<f64, BoxError> {
    let clock = Clock::system();
    let call = client.idempotent(format!("order:{key}"));
    let begun = Notify::new();
    let mut commits = None;
    let work = async |lease: &Lease| {
        begun.notify_one();
        clock.sleep_until(clock.now().after(WORK)).await;
        commits = Some(Commits::start(server));
        token(lease).await
    };
    let duplicates = async {
        begun.notified().await;
        try_join_all((0..DUPLICATES).map(|_| call.run(token))).await
    };
    let (first, others) = tokio::try_join!(Box::pin(call.run(work)), duplicates)?;
    if others.iter().any(|other| *other != first) {
        return Err("a duplicate did the work again".into());
    }
    commits.ok_or("the first caller did no work")??.count()
}

/// Three schedulers have the same job.
pub(super) fn cron(budget: Budget) -> Rows {
    let server = durable::counted_postgres()?;
    let crontab = Crontab::frequent()?;
    let _copies = crontab.start(3, &leasehold_path()?, &server)?;
    let commits = Commits::start(&server)?;
    let counters = || Ok([commits.count()?, logins(&server)]);
    let [commits, logins] = crontab.per_firing(2 * budget.rounds, counters)?.map(format_number);
    Ok(vec![
        Row::count("Commits of a firing under three `cron`s", commits),
        Row::count("Logins of a firing under three `cron`s", logins),
    ])
}
