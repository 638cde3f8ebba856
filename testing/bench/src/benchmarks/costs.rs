//! Single figures that have no peer.

use std::os::unix::fs::FileExt as _;
use std::slice;

use leasehold::Clock;
use leasehold_harness::servers::aged::age;
use leasehold_harness::servers::database::Database;
use leasehold_harness::servers::redis::url;
use leasehold_harness::servers::standalone::Standalone;

use super::{Rows, redis};
use crate::durable;
use crate::metrics::format_number;
use crate::process::serve;
use crate::protocol::{RoundRequest, RoundResult};
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{HOLDER, HTTP, LEASEHOLD, LEASEHOLD_AGED, SEMAPHORE};

const LEASES: usize = 1_000_000;

pub(super) fn http(budget: Budget) -> Rows {
    let redis = redis::open().start()?;
    let (_server, address) = serve(&url(&redis))?;
    let [http] = Runner::new(address, budget).measure([HTTP], &RoundRequest::uncontended(64))?;
    let [rate, p99] = [http.metrics.rate, http.metrics.p99 / 1000.0].map(format_number);
    let what = "`leasehold serve` on Redis, 64 connections with a lock each";
    Ok(vec![Row::single(what, format!("{rate} locks/s, p99 {p99} ms"))])
}

/// One process keeps a million leases renewed. A trial with rounds shorter than a second holds fewer.
pub(super) fn held(budget: Budget) -> Rows {
    let leases = LEASES.min(LEASES / 1000 * budget.millis as usize);
    let request = |tasks, millis| RoundRequest { millis, ..RoundRequest::uncontended(tasks) };
    let server = redis::open().start()?;
    let mut runner = Runner::new(url(&server), budget).on_redis(slice::from_ref(&server));
    let before = runner.run_once(HOLDER, &request(1, 100))?.memory;
    // Measure one renewal of each lease, after its first.
    runner.run_once(HOLDER, &request(leases, 10 * budget.millis))?;
    let held = runner.run_once(HOLDER, &request(leases, 10 * budget.millis))?;
    let [count, bytes, client, server] =
        [held.pairs, held.memory - before / held.pairs, held.cores(held.client), held.cores(held.server)]
            .map(format_number);
    let result = format!("{bytes} bytes each; {client} cores in the client, {server} in Redis");
    Ok(vec![Row::single(&format!("{count} held leases, renewed every 10 s"), result)])
}

pub(super) fn semaphore(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let round = Runner::new(url(&server), budget).run_once(SEMAPHORE, &RoundRequest::contended(1000))?;
    let what = "1,000 tasks of 10 ms share 5 permits of a semaphore on Redis";
    Ok(vec![Row::single(what, format!("{} s, of which 2 s are work", format_number(round.seconds())))])
}

pub(super) fn aged(budget: Budget) -> Rows {
    let open = || durable::postgres().map(|server| Standalone::Database(Database::Postgres, server));
    let empty = open()?;
    let aged = open()?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(age(&aged))?;
    // The client's first sweep begins within this warm-up.
    let budget = Budget { warm_up: 4 * budget.millis, ..budget.halved() };
    let mut runner = Runner::new(empty.url(), budget).with_url(LEASEHOLD_AGED, aged.url());
    let sides = runner.measure([LEASEHOLD, LEASEHOLD_AGED], &RoundRequest::new_names(4))?;
    let [empty, aged] = sides.map(|side| format_number(side.metrics.rate));
    let what = "PostgreSQL with a million used names and 10,000 jobs, 4 tasks";
    Ok(vec![Row::single(what, format!("{aged} locks/s; {empty} when empty"))])
}

/// The time of a flush, on which the figures of durable servers depend.
pub(super) fn disk(_budget: Budget) -> Rows {
    durable::require_disk()?;
    let file = tempfile::tempfile()?;
    let clock = Clock::system();
    let mut nanos = Vec::new();
    for fill in 0..=u8::MAX {
        let begun = clock.now();
        file.write_all_at(&[fill; 4096], 0)?;
        file.sync_data()?;
        nanos.push(clock.now().since(begun).as_nanos() as u64);
    }
    let median = format_number(RoundResult::default().with_latencies(nanos).p50_us);
    Ok(vec![Row::single("This machine's disk: a 4 kB write and `fdatasync`", format!("{median} µs"))])
}
