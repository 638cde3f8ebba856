//! Counts what renewals write to etcd's Raft log.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::{Clock, Lease, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, etcd};

use super::Rows;
use crate::metrics::format_number;
use crate::report::Row;
use crate::runner::Budget;
use crate::{durable, recording};

const LEASES: u32 = 1000;
const TTL: Duration = Duration::from_secs(6);
/// The time between two renewals of a lease.
const PERIOD: Duration = Duration::from_secs(TTL.as_secs() / 3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn etcd(_budget: Budget) -> Rows {
    let server = durable::etcd()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let writes = runtime.block_on(writes_per_renewal(&server))?;
    let what = "etcd's Raft writes per renewal after the first, with 1,000 held leases";
    Ok(vec![Row::single(what, format_number(writes))])
}

async fn writes_per_renewal(server: &Server) -> Result<f64, BoxError> {
    let clock = &Clock::system();
    let client = &Leasehold::connect(&etcd::url(server)).await?;
    let begun = clock.now();
    // Leases that were acquired together would be due together, which is the easiest case.
    let acquire = |number: u32| async move {
        clock.sleep_until(begun.after(PERIOD * number / LEASES)).await;
        client.lock(recording::name(number as usize)).ttl(TTL).acquire().await
    };
    let leases = try_join_all((0..LEASES).map(acquire)).await?;
    // The first renewal also moves the key to an etcd lease of its own.
    clock.sleep_until(clock.now().after(PERIOD * 3 / 2)).await;
    let before = raft_index(server)?;
    let renewals = count_renewals(&leases, 2 * PERIOD).await;
    let writes = raft_index(server)? - before;
    leases.iter().try_for_each(|lease| lease.check().map(drop))?;
    println!("{writes} writes for {renewals} renewals");
    try_join_all(leases.into_iter().map(Lease::release)).await?;
    Ok(writes as f64 / f64::from(renewals))
}

/// Counts how often the deadlines of the leases move.
async fn count_renewals(leases: &[Lease], duration: Duration) -> u32 {
    let clock = Clock::system();
    let until = clock.now().after(duration);
    let deadline = |lease: &Lease| clock.now().after(lease.remaining());
    let mut deadlines: Vec<_> = leases.iter().map(deadline).collect();
    let mut renewals = 0;
    while clock.now() < until {
        clock.sleep_until(clock.now().after(POLL_INTERVAL)).await;
        for (lease, last) in leases.iter().zip(&mut deadlines) {
            let current = deadline(lease);
            renewals += u32::from(current.since(*last) > POLL_INTERVAL);
            *last = current;
        }
    }
    renewals
}

fn raft_index(server: &Server) -> Result<u64, BoxError> {
    let status = etcd::query(server, "/v3/maintenance/status", "{}")?;
    let digits = status.split_once(r#""raftIndex":""#).and_then(|(_, rest)| rest.split('"').next());
    Ok(digits.ok_or("etcd's status has no Raft index")?.parse()?)
}
