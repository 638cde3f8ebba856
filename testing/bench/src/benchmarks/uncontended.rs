//! Benchmarks uncontended acquire and release on Redis, with one task and with many on one client.

use leasehold_harness::Trouble;
use leasehold_harness::servers::redis::Redis;

use super::{All, Picture, Table, bars, beside, of, rows};
use crate::runner::{Effort, Field};
use crate::metrics::{Aim, Figures, short};
use crate::protocol::Order;
use crate::subjects::{
    BY_HAND, BY_HAND_ONE, DISTRIBUTED_LOCK, OURS, OURS_ONE, OURS_TRYING, RAW, RAW_REENTRANT, RAW_SPEAKING,
    REDIS_LOCK, REDIS_PY, REDLOCK, RSLOCK, Subject,
};

const ALL: &[Subject] = &[
    RAW,
    RAW_REENTRANT,
    RAW_SPEAKING,
    OURS,
    OURS_TRYING,
    OURS_ONE,
    BY_HAND,
    BY_HAND_ONE,
    RSLOCK,
    DISTRIBUTED_LOCK,
    REDLOCK,
    REDIS_PY,
    REDIS_LOCK,
];
/// Subjects that are measured twice, to estimate noise.
const AGAIN: &[Subject] = &[OURS, BY_HAND, RSLOCK];
/// Enough tasks to saturate a connection.
const MANY: usize = 256;

pub(super) fn measure(effort: Effort) -> Result<Vec<Table>, Trouble> {
    let (server, second) = (Redis::default().start()?, Redis::default().start()?);
    let mut field = Field::at(&server, ALL, 1)?;
    let finely = Effort { parts: 4, ..effort };
    let one = field.measure(&Order::apart(1), finely)?;
    let [many, again] =
        Field::measure_all([&mut field, &mut Field::at(&second, AGAIN, 1)?], &Order::apart(MANY), finely)?;
    let counted =
        field.measure(&Order { counts: true, ..Order::apart(MANY) }, Effort { rounds: 1, ..effort })?;
    Ok(vec![rates(&one, &many), costs(&many, &counted), repeated(&many, &again)])
}

fn rates(one: &All, many: &All) -> Table {
    let times = |subject| of(many, OURS).rate / of(many, subject).rate;
    let alone = of(one, OURS);
    Table {
        file: "pairs",
        title: "Redis: uncontended locks",
        text: "Each task repeatedly acquires and releases its own lock. All tasks share one client. Brackets show the ratio to the raw socket in the first row, which pipelines one command per task. Only Leasehold and the rows with our scripts issue fencing tokens.",
        columns: vec!["1 task: p50, µs", "wake-ups", "256 tasks: locks/s", "p99, ms"],
        rows: rows(many, |subject, figures| {
            vec![
                beside(of(one, subject).p50, of(one, RAW).p50),
                short(of(one, subject).wake_ups),
                beside(figures.rate, of(many, RAW).rate),
                short(figures.p99 / 1000.0),
            ]
        }),
        picture: Picture::Bars("locks per second, 256 tasks on one client", bars(many, |figures| figures.rate)),
        aims: vec![
            Aim::most(
                1.2,
                "one task: p50 relative to a raw socket with the same commands",
                alone.p50 / of(one, RAW_SPEAKING).p50,
            ),
            Aim::least(
                0.97,
                "one task: throughput of `acquire()` relative to `attempt()`, which skips the local queue",
                alone.rate / of(one, OURS_TRYING).rate,
            ),
            Aim::least(1.3, "256 tasks: throughput relative to hand-written `redis` code with our scripts", times(BY_HAND)),
            Aim::least(
                0.75,
                "256 tasks: throughput relative to a raw socket with our scripts",
                times(RAW_SPEAKING),
            ),
            Aim::least(1.5, "256 tasks: throughput relative to rslock, which has no tokens", times(RSLOCK)),
            Aim::least(3.0, "256 tasks: throughput relative to distributed-lock-redis", times(DISTRIBUTED_LOCK)),
            Aim::least(4.0, "256 tasks: throughput relative to node redlock", times(REDLOCK)),
            Aim::least(30.0, "256 tasks: throughput relative to redis-py", times(REDIS_PY)),
            Aim::least(
                1.2,
                "256 tasks: throughput relative to redsync and Redisson, which are not run yet",
                f64::NAN,
            ),
        ],
    }
}

fn costs(many: &All, counted: &All) -> Table {
    let server = |subject| of(many, OURS).server / of(many, subject).server;
    let alone = of(many, RAW_SPEAKING).server / of(many, RAW).server;
    Table {
        file: "costs",
        title: "Redis: cost per uncontended lock",
        text: "Per acquire and release, with 256 tasks. Allocations are counted only for clients that are linked into the benchmark binary.",
        columns: vec![
            "client CPU, µs",
            "server, µs",
            "scripts",
            "bytes sent",
            "wake-ups",
            "allocations",
        ],
        rows: rows(many, |subject, figures| {
            let allocations = Some(of(counted, subject).allocations).filter(|counted| *counted > 0.0);
            let Figures { client, server, scripts, bytes, wake_ups, .. } = *figures;
            [client, server, scripts, bytes, wake_ups, allocations.unwrap_or(f64::NAN)].map(short).to_vec()
        }),
        picture: Picture::Bars("server CPU per lock, µs", bars(many, |figures| figures.server)),
        aims: vec![
            Aim::most(
                0.6,
                "client CPU time relative to rslock",
                of(many, OURS).client / of(many, RSLOCK).client,
            ),
            Aim::most(12.0, "allocations per acquire and release", of(counted, OURS).allocations),
            Aim::most(
                1.75,
                "server CPU time relative to `SET NX` and compare-and-delete",
                server(RAW),
            ),
            Aim::most(1.75, ".. without batching", alone),
            Aim::most(
                0.75,
                "server CPU time relative to Redisson's commands",
                server(RAW_REENTRANT),
            ),
        ],
    }
}

fn repeated(first: &All, second: &All) -> Table {
    let differences = second.iter().flat_map(|(subject, now)| {
        let then = of(first, *subject);
        [now.client / then.client, now.server / then.server].map(|ratio| (ratio - 1.0).abs() * 100.0)
    });
    Table {
        file: "again",
        title: "Redis: repeatability",
        text: "The same benchmark with a second server and new processes. Each round directly follows its counterpart, and brackets show the ratio to it. Over minutes, the speed of a shared machine can vary by a third.",
        columns: vec!["client CPU, µs", "server, µs"],
        rows: rows(second, |subject, now| {
            vec![beside(now.client, of(first, subject).client), beside(now.server, of(first, subject).server)]
        }),
        picture: Picture::Bars(
            "client CPU per lock, µs",
            bars(second, |figures| figures.client),
        ),
        aims: vec![Aim::most(
            15.0,
            "repeatability: largest difference in CPU time, %",
            differences.fold(0.0, f64::max),
        )],
    }
}
