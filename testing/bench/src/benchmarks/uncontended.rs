//! Benchmarks uncontended acquire and release on Redis, with one task and with many on one client.

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;

use super::{Chart, Results, Table, bars, of, rows, with_ratio};
use crate::metrics::{Metrics, Target, format_number};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    DISTRIBUTED_LOCK, HANDWRITTEN, HANDWRITTEN_SINGLE_THREAD, LEASEHOLD, LEASEHOLD_ATTEMPT,
    LEASEHOLD_SINGLE_THREAD, RAW, RAW_REENTRANT, RAW_REPLAY, REDIS_LOCK, REDIS_PY, REDLOCK, RSLOCK, Subject,
};

const ALL: &[Subject] = &[
    RAW,
    RAW_REENTRANT,
    RAW_REPLAY,
    LEASEHOLD,
    LEASEHOLD_ATTEMPT,
    LEASEHOLD_SINGLE_THREAD,
    HANDWRITTEN,
    HANDWRITTEN_SINGLE_THREAD,
    RSLOCK,
    DISTRIBUTED_LOCK,
    REDLOCK,
    REDIS_PY,
    REDIS_LOCK,
];
/// Subjects that are measured twice, to estimate noise.
const REPEATED: &[Subject] = &[LEASEHOLD, HANDWRITTEN, RSLOCK];
/// Enough tasks to saturate a connection.
const MANY: usize = 256;

pub(super) fn measure(budget: Budget) -> Result<Vec<Table>, BoxError> {
    let (server, second) = (Redis::default().start()?, Redis::default().start()?);
    let mut runner = Runner::at(&server, ALL, 1)?;
    let sliced = Budget { parts: 4, ..budget };
    let one = runner.measure(&RoundRequest::uncontended(1), sliced)?;
    let [many, again] = Runner::measure_all(
        [&mut runner, &mut Runner::at(&second, REPEATED, 1)?],
        &RoundRequest::uncontended(MANY),
        sliced,
    )?;
    let counted = runner.measure(
        &RoundRequest { counts: true, ..RoundRequest::uncontended(MANY) },
        Budget { rounds: 1, ..budget },
    )?;
    Ok(vec![rates(&one, &many), costs(&many, &counted), repeated(&many, &again)])
}

fn rates(one: &Results, many: &Results) -> Table {
    let times = |subject| of(many, LEASEHOLD).rate / of(many, subject).rate;
    let single = of(one, LEASEHOLD);
    Table {
        file: "pairs",
        title: "Redis: uncontended locks",
        text: "Each task repeatedly acquires and releases its own lock. All tasks share one client. Brackets \
             show the ratio to the raw socket in the first row, which pipelines one command per task. Only \
             Leasehold and the rows with our scripts issue fencing tokens.",
        columns: vec!["1 task: p50, µs", "wake-ups", "256 tasks: locks/s", "p99, ms"],
        rows: rows(many, |subject, metrics| {
            vec![
                with_ratio(of(one, subject).p50, of(one, RAW).p50),
                format_number(of(one, subject).wake_ups),
                with_ratio(metrics.rate, of(many, RAW).rate),
                format_number(metrics.p99 / 1000.0),
            ]
        }),
        chart: Chart::Bars("locks per second, 256 tasks on one client", bars(many, |metrics| metrics.rate)),
        targets: vec![
            Target::max(
                1.2,
                "one task: p50 relative to a raw socket with the same commands",
                single.p50 / of(one, RAW_REPLAY).p50,
            ),
            Target::min(
                0.97,
                "one task: throughput of `acquire()` relative to `attempt()`, which skips the local queue",
                single.rate / of(one, LEASEHOLD_ATTEMPT).rate,
            ),
            Target::min(
                1.3,
                "256 tasks: throughput relative to hand-written `redis` code with our scripts",
                times(HANDWRITTEN),
            ),
            Target::min(
                0.75,
                "256 tasks: throughput relative to a raw socket with our scripts",
                times(RAW_REPLAY),
            ),
            Target::min(1.5, "256 tasks: throughput relative to rslock, which has no tokens", times(RSLOCK)),
            Target::min(
                3.0,
                "256 tasks: throughput relative to distributed-lock-redis",
                times(DISTRIBUTED_LOCK),
            ),
            Target::min(4.0, "256 tasks: throughput relative to node redlock", times(REDLOCK)),
            Target::min(30.0, "256 tasks: throughput relative to redis-py", times(REDIS_PY)),
            Target::min(
                1.2,
                "256 tasks: throughput relative to redsync and Redisson, which are not run yet",
                f64::NAN,
            ),
        ],
    }
}

fn costs(many: &Results, counted: &Results) -> Table {
    let server = |subject| of(many, LEASEHOLD).server / of(many, subject).server;
    let single = of(many, RAW_REPLAY).server / of(many, RAW).server;
    Table {
        file: "costs",
        title: "Redis: cost per uncontended lock",
        text: "Per acquire and release, with 256 tasks. Allocations are counted only for clients that are \
             linked into the benchmark binary.",
        columns: vec!["client CPU, µs", "server, µs", "scripts", "bytes sent", "wake-ups", "allocations"],
        rows: rows(many, |subject, metrics| {
            let allocations = Some(of(counted, subject).allocations).filter(|counted| *counted > 0.0);
            let Metrics { client, server, scripts, bytes, wake_ups, .. } = *metrics;
            [client, server, scripts, bytes, wake_ups, allocations.unwrap_or(f64::NAN)]
                .map(format_number)
                .to_vec()
        }),
        chart: Chart::Bars("server CPU per lock, µs", bars(many, |metrics| metrics.server)),
        targets: vec![
            Target::max(
                0.6,
                "client CPU time relative to rslock",
                of(many, LEASEHOLD).client / of(many, RSLOCK).client,
            ),
            Target::max(12.0, "allocations per acquire and release", of(counted, LEASEHOLD).allocations),
            Target::max(1.75, "server CPU time relative to `SET NX` and compare-and-delete", server(RAW)),
            Target::max(1.75, ".. without batching", single),
            Target::max(0.75, "server CPU time relative to Redisson's commands", server(RAW_REENTRANT)),
        ],
    }
}

fn repeated(first: &Results, second: &Results) -> Table {
    let differences = second.iter().flat_map(|(subject, now)| {
        let then = of(first, *subject);
        [now.client / then.client, now.server / then.server].map(|ratio| (ratio - 1.0).abs() * 100.0)
    });
    Table {
        file: "again",
        title: "Redis: repeatability",
        text: "The same benchmark with a second server and new processes. Each round directly follows its \
             counterpart, and brackets show the ratio to it. Over minutes, the speed of a shared machine \
             can vary by a third.",
        columns: vec!["client CPU, µs", "server, µs"],
        rows: rows(second, |subject, now| {
            vec![
                with_ratio(now.client, of(first, subject).client),
                with_ratio(now.server, of(first, subject).server),
            ]
        }),
        chart: Chart::Bars("client CPU per lock, µs", bars(second, |metrics| metrics.client)),
        targets: vec![Target::max(
            15.0,
            "repeatability: largest difference in CPU time, %",
            differences.fold(0.0, f64::max),
        )],
    }
}
