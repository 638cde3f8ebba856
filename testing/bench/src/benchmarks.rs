//! The parts of the benchmark: what each runs, and the columns of its table.

mod aged;
mod dashboard;
mod http;
mod instructions;
mod java;
mod python;
mod redis;
mod semaphore;
mod stores;

use leasehold::Clock;
use leasehold_harness::BoxError;

use crate::figures::Load::{Aged, Held, Many, MoreTasks, NewRedis, One, Processes, Tasks};
use crate::figures::{Column, Figures};
use crate::metrics::Metrics;
use crate::report::{Outcome, Report, Table};
pub use crate::runner::Budget;

/// One part of the benchmark.
struct Part {
    name: &'static str,
    table: &'static Table,
    measure: Measure,
}

/// Runs a part. The figures that it has added before an error are kept.
type Measure = fn(Budget, &mut Figures) -> Result<(), BoxError>;

const PARTS: &[Part] = &[
    Part { name: "pairs", table: &PAIRS, measure: redis::pairs },
    Part { name: "peers", table: &PEERS, measure: redis::peers },
    Part { name: "delay", table: &DELAY, measure: redis::delay },
    Part { name: "hand-on", table: &HANDOFF, measure: redis::handoff },
    Part { name: "semaphore", table: &SEMAPHORE, measure: semaphore::redis },
    Part { name: "held", table: &HELD, measure: redis::held },
    Part { name: "instructions", table: &INSTRUCTIONS, measure: instructions::measure },
    Part { name: "python", table: &PYTHON, measure: python::measure },
    Part { name: "java", table: &JAVA, measure: java::measure },
    Part { name: "http", table: &HTTP, measure: http::measure },
    Part { name: "dashboard", table: &DASHBOARD, measure: dashboard::measure },
    Part { name: "sqlite", table: &store("SQLite"), measure: stores::sqlite },
    Part { name: "etcd", table: &store("etcd"), measure: stores::etcd },
    Part { name: "zookeeper", table: &store("ZooKeeper"), measure: stores::zookeeper },
    Part { name: "postgres", table: &store("PostgreSQL"), measure: stores::postgres },
    Part { name: "mariadb", table: &store("MariaDB"), measure: stores::mariadb },
    Part { name: "semaphore-stores", table: &STORE_SEMAPHORES, measure: semaphore::other_stores },
    Part { name: "aged", table: &AGED, measure: aged::measure },
];

/// Enough tasks to saturate a connection.
const MANY: usize = 256;

const LATENCY: Column = ("1 task: p50, µs", One, |it| it.p50);
const RATE: Column = ("256 tasks: locks/s", Many, |it| it.rate);
const TAIL: Column = ("p99, ms", Many, |it| it.p99 / 1000.0);
const CLIENT: Column = ("client CPU, µs", Many, |it| it.client);
const SERVER: Column = ("server CPU, µs", Many, |it| it.server);
const UNFAIRNESS: Column = ("unfairness", Processes, |it| it.unfairness);

const PAIRS: Table = Table {
    title: "Redis: each task reuses its own lock",
    columns: &[LATENCY, ("wake-ups", One, |it| it.wake_ups), RATE, TAIL, CLIENT, SERVER],
};
const PEERS: Table =
    Table { title: "Redis: a new name for each lock", columns: &[LATENCY, RATE, TAIL, CLIENT, SERVER] };
const DELAY: Table = Table {
    title: "Redis: new names, with 1 ms added to each round trip",
    columns: &[LATENCY, RATE, TAIL, ("proxy, cores", Many, |it| it.cores(it.driver))],
};
const HANDOFF: Table = Table {
    title: "Redis: one contended lock",
    columns: &[
        ("16 processes: handoffs/s", Processes, |it| it.changes),
        ("locks/s", Processes, |it| it.rate),
        ("wait p99, ms", Processes, |it| it.p99 / 1000.0),
        UNFAIRNESS,
        ("server CPU, µs", Processes, |it| it.server),
        ("16 tasks of one process: locks/s", Tasks, |it| it.rate),
    ],
};
const HELD: Table = Table {
    title: "Redis: held leases, renewed every 10 s",
    columns: &[
        ("leases", Held, |it| it.pairs),
        ("bytes per lease", Held, |it| it.memory),
        ("client, cores", Held, |it| it.cores(it.client)),
        ("server, cores", Held, |it| it.cores(it.server)),
    ],
};
const INSTRUCTIONS: Table = Table {
    title: "Redis: server instructions per lock, 256 tasks",
    columns: &[("Redis 7.0", Many, |it| it.instructions), ("Redis 8.8", NewRedis, |it| it.instructions)],
};
const PYTHON: Table = Table {
    title: "Python on Redis: a new name for each lock",
    columns: &[("1 thread: locks/s", One, |it| it.rate), ("p50, µs", One, |it| it.p50), RATE, TAIL, CLIENT],
};
const JAVA: Table = Table {
    title: "Java on Redis: a new name for each lock",
    columns: &[
        ("1 thread: locks/s", One, |it| it.rate),
        ("p50, µs", One, |it| it.p50),
        ("64 threads: locks/s", Many, |it| it.rate),
        TAIL,
        CLIENT,
    ],
};
const HTTP: Table = Table {
    title: "`leasehold serve` on Redis",
    columns: &[
        ("64 connections: requests/s", Many, |it| it.rate * 2.0),
        ("p99 of two requests, ms", Many, |it| it.p99 / 1000.0),
        ("10,000 waiting requests: MB", Held, |it| it.memory / 1e6),
    ],
};
const DASHBOARD: Table = Table {
    title: "The dashboard, on a Redis with a million other keys and 1,000 locks",
    columns: &[
        ("1 viewer: Redis CPU, % of a core", One, |it| it.cores(it.server) * 100.0),
        ("50 viewers", Many, |it| it.cores(it.server) * 100.0),
    ],
};
const SEMAPHORE: Table = Table {
    title: "Redis: a semaphore with 5 permits, and 10 ms of work per task",
    columns: &[
        ("1,000 tasks: s", Tasks, Metrics::seconds),
        ("client CPU, µs", Tasks, |it| it.client),
        ("10,000 tasks: s", MoreTasks, Metrics::seconds),
    ],
};
const STORE_SEMAPHORES: Table = Table {
    title: "Other stores: a semaphore with 5 permits, and 10 ms of work per task",
    columns: &[("300 tasks: s", Tasks, Metrics::seconds)],
};

const AGED: Table = Table {
    title: "Aged stores: 4 tasks, and a new name for each lock",
    columns: &[
        ("empty: locks/s", Many, |it| it.rate),
        TAIL,
        ("aged: locks/s", Aged, |it| it.rate),
        ("p99, ms", Aged, |it| it.p99 / 1000.0),
    ],
};

const fn store(title: &'static str) -> Table {
    const COLUMNS: &[Column] = &[
        ("uncontended: locks/s", Many, |it| it.rate),
        TAIL,
        CLIENT,
        ("contended: handoffs/s", Processes, |it| it.changes),
        ("locks/s", Processes, |it| it.rate),
        UNFAIRNESS,
    ];
    Table { title, columns: COLUMNS }
}

/// Runs all parts, or those in `only`, and prints the results of each as it ends. A part that fails does not
/// stop the others.
///
/// # Errors
///
/// Returns an error if a name is unknown.
pub fn measure(budget: Budget, only: &[String]) -> Result<Report, BoxError> {
    let names: Vec<_> = PARTS.iter().map(|part| part.name).collect();
    if let Some(unknown) = only.iter().find(|name| !names.contains(&name.as_str())) {
        return Err(format!("unknown part {unknown}; expected one of {}", names.join(", ")).into());
    }
    let (mut outcomes, clock) = (Vec::new(), Clock::system());
    for &Part { name, table, measure } in PARTS {
        if !only.is_empty() && !only.iter().any(|wanted| wanted == name) {
            continue;
        }
        let (mut figures, begun) = (Figures::default(), clock.now());
        if let Err(error) = measure(budget, &mut figures) {
            println!("error: {name}: {error}");
        }
        let outcome = Outcome { part: name, table, rows: figures.rows(table.columns), figures };
        println!(
            "## {}\n\n{}\n{name} took {} s\n",
            table.title,
            outcome.markdown(),
            clock.now().since(begun).as_secs()
        );
        outcomes.push(outcome);
    }
    Ok(Report { budget, outcomes, titles: PARTS.iter().map(|part| part.table.title).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::TARGETS;

    #[test]
    fn every_target_belongs_to_a_part() {
        assert!(TARGETS.iter().all(|target| PARTS.iter().any(|part| part.name == target.part)));
    }
}
