//! Benchmarks handoff of one contended lock, between processes and within one.

use leasehold_harness::Trouble;
use leasehold_harness::servers::redis::Redis;

use super::{All, Picture, Table, bars, beside, of, rows};
use crate::runner::{Effort, Field};
use crate::metrics::{Aim, Figures, short};
use crate::protocol::Order;
use crate::subjects::{BY_WAKE, OURS, OURS_FAIR, OURS_ONE, RAW_SPEAKING, RSLOCK, Subject};

const WAITERS: &[Subject] = &[OURS_FAIR, OURS, BY_WAKE, RSLOCK];
const TASKS: &[Subject] = &[OURS, OURS_ONE, BY_WAKE, RSLOCK];
const PROCESSES: usize = 16;

pub(super) fn measure(effort: Effort) -> Result<Vec<Table>, Trouble> {
    let (server, baton) = (Redis::default().start()?, tempfile::NamedTempFile::new()?);
    let measure =
        |subjects, processes, order| Field::at(&server, subjects, processes)?.measure(&order, effort);
    let limit = of(&measure(&[RAW_SPEAKING], 1, Order::apart(1))?, RAW_SPEAKING);
    let apart = measure(WAITERS, PROCESSES, Order::passing(baton.path()))?;
    let together = measure(TASKS, 1, Order::together(PROCESSES))?;
    let halves = measure(TASKS, 2, Order::together(PROCESSES / 2))?;
    Ok(vec![between(&apart, limit), inside(&together, &halves, of(&apart, OURS_FAIR))])
}

fn between(all: &All, limit: Figures) -> Table {
    let ours = of(all, OURS_FAIR);
    // Round to one decimal, because the first and last acquisitions of a round are uncontended.
    let for_a_change = |count: f64| (count * ours.rate / ours.changes * 10.0).round() / 10.0;
    Table {
        file: "between",
        title: "Redis: 16 processes contend for one lock",
        text: "One task in each of 16 processes waits for the same lock, releases it at once, and waits again. A handoff is a change of holder. Brackets show the ratio to the sequential throughput of a raw socket. Without `fair()`, the last holder may reacquire the lock.",
        columns: vec![
            "handoffs/s",
            "locks/s",
            "wait p50, ms",
            "p99, ms",
            "unfairness",
            "clients, µs",
            "server, µs",
            "wake-ups",
        ],
        rows: rows(all, |_, figures| {
            let Figures { changes, rate, p50, p99, spread, client, server, wake_ups, .. } = *figures;
            let others = [rate, p50 / 1000.0, p99 / 1000.0, spread, client, server, wake_ups].map(short);
            [beside(changes, limit.rate)].into_iter().chain(others).collect()
        }),
        picture: Picture::Bars(
            "handoffs per second, 16 processes",
            bars(all, |figures| figures.changes),
        ),
        aims: vec![
            Aim::least(
                1.0,
                "between processes, `fair()`: handoffs relative to the throughput of a raw socket",
                ours.changes / limit.rate,
            ),
            Aim::least(4.0, ".. relative to pub/sub with retry", ours.changes / of(all, BY_WAKE).changes),
            Aim::most(2.0, ".. commands per handoff", for_a_change(ours.scripts)),
            Aim::most(1.0, ".. pushes per handoff", for_a_change(ours.pushes)),
            Aim::most(1.1, ".. unfairness", ours.spread),
            Aim::most(3.0, ".. wait p99 relative to p50", ours.p99 / ours.p50),
        ],
    }
}

fn inside(all: &All, halves: &All, between: Figures) -> Table {
    let ours = of(all, OURS);
    Table {
        file: "inside",
        title: "Redis: 16 tasks of one process contend for one lock",
        text: "Within one process, a lease passes from task to task without a request to the server. The last two columns use two processes with 8 tasks each.",
        columns: vec![
            "acquisitions/s",
            "wait p99, ms",
            "unfairness",
            "two processes: acquisitions/s",
            "unfairness",
        ],
        rows: rows(all, |subject, one| {
            let two = of(halves, subject);
            [one.rate, one.p99 / 1000.0, one.spread, two.rate, two.spread].map(short).to_vec()
        }),
        picture: Picture::Bars("acquisitions per second, 16 tasks", bars(all, |figures| figures.rate)),
        aims: vec![
            Aim::least(
                60.0,
                "within a process: local handoffs relative to handoffs between processes",
                ours.rate / between.changes,
            ),
            Aim::least(500_000.0, ".. acquisitions per second", ours.rate),
            Aim::most(0.05, ".. commands per acquisition", ours.scripts),
            Aim::most(
                1.2,
                ".. unfairness across two processes",
                of(halves, OURS).spread,
            ),
        ],
    }
}
