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
        title: "Locks that nobody else wants, in Redis",
        text: "Each task takes a lock of its own and gives it back, again and again, all over one client. In \
               brackets: over the bare socket of the first row, which has as many commands under way as others have \
               tasks. Only Leasehold and what says the same gives fencing tokens.",
        columns: vec!["1 task: p50, µs", "wake-ups", "256 tasks: locks/s", "p99, ms"],
        rows: rows(many, |subject, figures| {
            vec![
                beside(of(one, subject).p50, of(one, RAW).p50),
                short(of(one, subject).wake_ups),
                beside(figures.rate, of(many, RAW).rate),
                short(figures.p99 / 1000.0),
            ]
        }),
        picture: Picture::Bars("locks a second, 256 tasks on one client", bars(many, |figures| figures.rate)),
        aims: vec![
            Aim::most(
                1.2,
                "one task: p50 over that of a bare socket that says the same",
                alone.p50 / of(one, RAW_SPEAKING).p50,
            ),
            Aim::least(
                0.97,
                "one task: rate in the line of its process over that of tries, which stand in none",
                alone.rate / of(one, OURS_TRYING).rate,
            ),
            Aim::least(1.3, "256 tasks: rate over that of `redis` by hand with our scripts", times(BY_HAND)),
            Aim::least(
                0.75,
                "256 tasks: rate over that of a bare socket with our scripts",
                times(RAW_SPEAKING),
            ),
            Aim::least(1.5, "256 tasks: rate over that of rslock, which has no tokens", times(RSLOCK)),
            Aim::least(3.0, "256 tasks: rate over that of distributed-lock-redis", times(DISTRIBUTED_LOCK)),
            Aim::least(4.0, "256 tasks: rate over that of node redlock", times(REDLOCK)),
            Aim::least(30.0, "256 tasks: rate over that of redis-py", times(REDIS_PY)),
            Aim::least(
                1.2,
                "256 tasks: rate over that of redsync and of Redisson, which take no part yet",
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
        title: "What such a lock costs",
        text: "For each lock of those 256 tasks. Allocations are counted where the client is a part of the program that \
               measures.",
        columns: vec![
            "client, µs of processor",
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
        picture: Picture::Bars("microseconds of the server for a lock", bars(many, |figures| figures.server)),
        aims: vec![
            Aim::most(
                0.6,
                "processor time of the client over that of rslock",
                of(many, OURS).client / of(many, RSLOCK).client,
            ),
            Aim::most(12.0, "allocations for a lock, taken and given back", of(counted, OURS).allocations),
            Aim::most(
                1.75,
                "processor time of the server over that of `SET NX` and compare-and-delete",
                server(RAW),
            ),
            Aim::most(1.75, ".. for a lock that shares its scripts with no other", alone),
            Aim::most(
                0.75,
                "processor time of the server over that of Redisson's commands",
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
        title: "The same a second time",
        text: "With another server and other processes, each lap right after that of the first time, over which it stands in \
               brackets. Minutes apart, a shared machine may be a third faster or slower for everybody.",
        columns: vec!["client, µs of processor", "server, µs"],
        rows: rows(second, |subject, now| {
            vec![beside(now.client, of(first, subject).client), beside(now.server, of(first, subject).server)]
        }),
        picture: Picture::Bars(
            "microseconds of the client for a lock",
            bars(second, |figures| figures.client),
        ),
        aims: vec![Aim::most(
            15.0,
            "a second time: the greatest difference in processor time, %",
            differences.fold(0.0, f64::max),
        )],
    }
}
