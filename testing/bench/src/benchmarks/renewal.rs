//! Measures the cost of keeping a million leases renewed in one process.

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;

use super::{Chart, Table};
use crate::metrics::{Target, format_number};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{HOLDER, RAW_PEXPIRE};

const LEASES: usize = 1_000_000;

pub(super) fn measure(budget: Budget) -> Result<Vec<Table>, BoxError> {
    // Each lease is renewed four times in this period. One of the renewals extends its tombstone.
    let millis = 40 * budget.millis;
    let request = |tasks, millis| RoundRequest { millis, ..RoundRequest::uncontended(tasks) };
    let mut rows = Vec::new();
    let mut metrics = Vec::new();
    for subject in [RAW_PEXPIRE, HOLDER] {
        // Give each subject its own server, so that the other's million keys do not affect it.
        let server = Redis::default().start()?;
        let mut runner = Runner::at(&server, &[subject], 1)?;
        let (_, before) = runner.run_once(subject, &request(1, 100))?;
        // Acquire first, and measure after each lease has been renewed once.
        runner.run_once(subject, &request(LEASES, millis / 4))?;
        let (held, memory) = runner.run_once(subject, &request(LEASES, millis))?;
        // Converts CPU microseconds per lease to the number of cores used.
        let cores = |each: f64| each * LEASES as f64 / (millis as f64 * 1000.0);
        let bytes = memory.saturating_sub(before) as f64 / LEASES as f64;
        let late = if subject == HOLDER { format_number(held.p99 / 1000.0) } else { "-".to_owned() };
        rows.push((
            subject.name,
            vec![
                format_number(cores(held.client)),
                format_number(cores(held.server)),
                format_number(bytes),
                late,
            ],
        ));
        metrics.push((cores(held.client), cores(held.server), bytes, held.p99 / 1000.0));
    }
    let [(_, floor, ..), (client, server, bytes, late)] = metrics[..] else {
        return Err("expected results for two subjects".into());
    };
    Ok(vec![Table {
        file: "held",
        title: "Redis: a million held locks",
        text: "One process holds all leases with a 30 s TTL and renews them every 10 s, for one round of 40 \
             s. The baseline is a raw socket that extends as many keys as often, without checking their \
             owner.",
        columns: vec!["client, cores", "server, cores", "bytes per lease", "renewal delay p99, ms"],
        chart: Chart::Bars("server cores", rows.iter().map(|(name, _)| *name).zip([floor, server]).collect()),
        rows,
        targets: vec![
            Target::max(1.9, "a million leases: server CPU time relative to `PEXPIRE` alone", server / floor),
            Target::max(0.03, ".. client cores", client),
            Target::max(250.0, ".. client memory per lease, in bytes", bytes),
            Target::max(20.0, ".. renewal delay, p99 in ms", late),
        ],
    }])
}
