//! Measures the cost of keeping a million leases renewed in one process.

use leasehold_harness::Trouble;
use leasehold_harness::servers::redis::Redis;

use super::{Picture, Table};
use crate::runner::{Effort, Field};
use crate::metrics::{Aim, short};
use crate::protocol::Order;
use crate::subjects::{HOLDER, PROLONGER};

const LEASES: usize = 1_000_000;

pub(super) fn measure(effort: Effort) -> Result<Vec<Table>, Trouble> {
    // Each lease is renewed four times in this period. One of the renewals extends its tombstone.
    let millis = 40 * effort.millis;
    let order = |tasks, millis| Order { millis, ..Order::apart(tasks) };
    let mut rows = Vec::new();
    let mut figures = Vec::new();
    for subject in [PROLONGER, HOLDER] {
        // Give each subject its own server, so that the other's million keys do not affect it.
        let server = Redis::default().start()?;
        let mut field = Field::at(&server, &[subject], 1)?;
        let (_, before) = field.once(subject, &order(1, 100))?;
        // Acquire first, and measure after each lease has been renewed once.
        field.once(subject, &order(LEASES, millis / 4))?;
        let (held, memory) = field.once(subject, &order(LEASES, millis))?;
        // Converts CPU microseconds per lease to the number of cores used.
        let cores = |each: f64| each * LEASES as f64 / (millis as f64 * 1000.0);
        let bytes = memory.saturating_sub(before) as f64 / LEASES as f64;
        let late = if subject == HOLDER { short(held.p99 / 1000.0) } else { "-".to_owned() };
        rows.push((
            subject.name,
            vec![short(cores(held.client)), short(cores(held.server)), short(bytes), late],
        ));
        figures.push((cores(held.client), cores(held.server), bytes, held.p99 / 1000.0));
    }
    let [(_, floor, ..), (client, server, bytes, late)] = figures[..] else {
        return Err("expected results for two subjects".into());
    };
    Ok(vec![Table {
        file: "held",
        title: "Redis: a million held locks",
        text: "One process holds all leases with a 30 s TTL and renews them every 10 s, for one round of 40 s. The baseline is a raw socket that extends as many keys as often, without checking their owner.",
        columns: vec!["client, cores", "server, cores", "bytes per lease", "renewal delay p99, ms"],
        picture: Picture::Bars(
            "server cores",
            rows.iter().map(|(name, _)| *name).zip([floor, server]).collect(),
        ),
        rows,
        aims: vec![
            Aim::most(
                1.9,
                "a million leases: server CPU time relative to `PEXPIRE` alone",
                server / floor,
            ),
            Aim::most(0.03, ".. client cores", client),
            Aim::most(250.0, ".. client memory per lease, in bytes", bytes),
            Aim::most(20.0, ".. renewal delay, p99 in ms", late),
        ],
    }])
}
