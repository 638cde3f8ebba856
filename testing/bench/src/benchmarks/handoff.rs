//! Benchmarks handoff of one contended lock, between processes and within one.

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;

use super::{Chart, Results, Table, bars, of, rows, with_ratio};
use crate::metrics::{Metrics, Target, format_number};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    LEASEHOLD, LEASEHOLD_FAIR, LEASEHOLD_SINGLE_THREAD, PUBSUB, RAW_REPLAY, RSLOCK, Subject,
};

const WAITERS: &[Subject] = &[LEASEHOLD_FAIR, LEASEHOLD, PUBSUB, RSLOCK];
const TASKS: &[Subject] = &[LEASEHOLD, LEASEHOLD_SINGLE_THREAD, PUBSUB, RSLOCK];
const PROCESSES: usize = 16;

pub(super) fn measure(budget: Budget) -> Result<Vec<Table>, BoxError> {
    let (server, baton) = (Redis::default().start()?, tempfile::NamedTempFile::new()?);
    let measure =
        |subjects, processes, request| Runner::at(&server, subjects, processes)?.measure(&request, budget);
    let limit = of(&measure(&[RAW_REPLAY], 1, RoundRequest::uncontended(1))?, RAW_REPLAY);
    let processes_result = measure(WAITERS, PROCESSES, RoundRequest::handoff(baton.path()))?;
    let tasks_result = measure(TASKS, 1, RoundRequest::contended(PROCESSES))?;
    let two_processes = measure(TASKS, 2, RoundRequest::contended(PROCESSES / 2))?;
    Ok(vec![
        process_table(&processes_result, limit),
        task_table(&tasks_result, &two_processes, of(&processes_result, LEASEHOLD_FAIR)),
    ])
}

fn process_table(all: &Results, limit: Metrics) -> Table {
    let ours = of(all, LEASEHOLD_FAIR);
    // Round to one decimal, because the first and last acquisitions of a round are uncontended.
    let per_handoff = |count: f64| (count * ours.rate / ours.changes * 10.0).round() / 10.0;
    Table {
        file: "between",
        title: "Redis: 16 processes contend for one lock",
        text: "One task in each of 16 processes waits for the same lock, releases it at once, and waits \
             again. A handoff is a change of holder. Brackets show the ratio to the sequential throughput \
             of a raw socket. Without `fair()`, the last holder may reacquire the lock.",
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
        rows: rows(all, |_, metrics| {
            let Metrics { changes, rate, p50, p99, unfairness, client, server, wake_ups, .. } = *metrics;
            let others =
                [rate, p50 / 1000.0, p99 / 1000.0, unfairness, client, server, wake_ups].map(format_number);
            [with_ratio(changes, limit.rate)].into_iter().chain(others).collect()
        }),
        chart: Chart::Bars("handoffs per second, 16 processes", bars(all, |metrics| metrics.changes)),
        targets: vec![
            Target::min(
                1.0,
                "between processes, `fair()`: handoffs relative to the throughput of a raw socket",
                ours.changes / limit.rate,
            ),
            Target::min(4.0, ".. relative to pub/sub with retry", ours.changes / of(all, PUBSUB).changes),
            Target::max(2.0, ".. commands per handoff", per_handoff(ours.scripts)),
            Target::max(1.0, ".. pushes per handoff", per_handoff(ours.pushes)),
            Target::max(1.1, ".. unfairness", ours.unfairness),
            Target::max(3.0, ".. wait p99 relative to p50", ours.p99 / ours.p50),
            Target::min(
                0.9,
                "default handoffs relative to `fair()`",
                of(all, LEASEHOLD).changes / ours.changes,
            ),
        ],
    }
}

fn task_table(all: &Results, two_processes: &Results, across_processes: Metrics) -> Table {
    let ours = of(all, LEASEHOLD);
    Table {
        file: "inside",
        title: "Redis: 16 tasks of one process contend for one lock",
        text: "Within one process, a lease passes from task to task without a request to the server. The \
             last two columns use two processes with 8 tasks each.",
        columns: vec![
            "acquisitions/s",
            "wait p99, ms",
            "unfairness",
            "two processes: acquisitions/s",
            "unfairness",
        ],
        rows: rows(all, |subject, one| {
            let two = of(two_processes, subject);
            [one.rate, one.p99 / 1000.0, one.unfairness, two.rate, two.unfairness].map(format_number).to_vec()
        }),
        chart: Chart::Bars("acquisitions per second, 16 tasks", bars(all, |metrics| metrics.rate)),
        targets: vec![
            Target::min(
                60.0,
                "within a process: local handoffs relative to handoffs between processes",
                ours.rate / across_processes.changes,
            ),
            Target::min(500_000.0, ".. acquisitions per second", ours.rate),
            Target::max(0.05, ".. commands per acquisition", ours.scripts),
            Target::max(1.2, ".. unfairness across two processes", of(two_processes, LEASEHOLD).unfairness),
        ],
    }
}
