//! Benchmarks the other stores, each against the usual alternatives on that store.

use leasehold_harness::BoxError;
use leasehold_harness::servers::standalone::{Kind, Standalone};

use super::{Chart, Results, Table, bars, of, rows};
use crate::metrics::{Target, format_number};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    BASELINE, ETCD_LOCK, ETCD_PUT, LEASEHOLD, LEASEHOLD_FAIR, POLLING, SQL_REPLAY, Subject, ZOOKEEPER_NODE,
    ZOOKEEPER_RECIPE,
};

/// The benchmark of one store.
struct StoreBenchmark {
    kind: Kind,
    file: &'static str,
    title: &'static str,
    text: &'static str,
    /// The subjects and task count of the uncontended benchmark.
    uncontended: (&'static [Subject], usize),
    /// The subjects and process count of the contended benchmark.
    contended: (&'static [Subject], usize),
    targets: fn(&Results) -> Vec<Target>,
}

pub(super) fn sqlite(budget: Budget) -> Result<Vec<Table>, BoxError> {
    StoreBenchmark {
        kind: Kind::Sqlite,
        file: "sqlite",
        title: "SQLite",
        text: "First 16 tasks with a lock each, then 4 processes that contend for one lock. The baseline \
             uses one statement to acquire and one to release.",
        uncontended: (&[LEASEHOLD, BASELINE], 16),
        contended: (&[LEASEHOLD_FAIR], 4),
        targets: |all| {
            vec![
                Target::min(
                    0.9,
                    "SQLite, 16 tasks: throughput relative to two hand-written statements",
                    rate_over(all, BASELINE),
                ),
                Target::max(1.2, ".. unfairness among 4 processes", of(all, LEASEHOLD_FAIR).unfairness),
                Target::max(2.0, ".. handoff latency, p50 in ms", of(all, LEASEHOLD_FAIR).handoff / 1000.0),
            ]
        },
    }
    .measure(budget)
}

pub(super) fn etcd(budget: Budget) -> Result<Vec<Table>, BoxError> {
    StoreBenchmark {
        kind: Kind::Etcd,
        file: "etcd",
        title: "etcd",
        text: "First 16 tasks with a lock each, then 16 processes that contend for one lock. The cheapest \
             lock grants a lease, puts a key and removes both.",
        uncontended: (&[LEASEHOLD, BASELINE, ETCD_PUT], 16),
        contended: (&[LEASEHOLD_FAIR, ETCD_LOCK], 16),
        targets: |all| {
            vec![
                Target::min(0.65, "etcd: throughput relative to put and delete", rate_over(all, ETCD_PUT)),
                Target::min(6.0, ".. handoffs relative to the built-in lock", changes_over(all, ETCD_LOCK)),
            ]
        },
    }
    .measure(budget)
}

pub(super) fn zookeeper(budget: Budget) -> Result<Vec<Table>, BoxError> {
    StoreBenchmark {
        kind: Kind::Zookeeper,
        file: "zookeeper",
        title: "ZooKeeper",
        text: "First 16 tasks with a lock each, then 16 processes that contend for one lock. The cheapest \
             lock creates a node, lists the queue and deletes the node.",
        uncontended: (&[LEASEHOLD, BASELINE, ZOOKEEPER_NODE], 16),
        contended: (&[LEASEHOLD_FAIR, ZOOKEEPER_RECIPE], 16),
        targets: |all| {
            vec![
                Target::min(
                    0.63,
                    "ZooKeeper: throughput relative to create and delete",
                    rate_over(all, ZOOKEEPER_NODE),
                ),
                Target::min(
                    1.1,
                    ".. handoffs relative to zookeeper-client",
                    changes_over(all, ZOOKEEPER_RECIPE),
                ),
            ]
        },
    }
    .measure(budget)
}

pub(super) fn postgres(budget: Budget) -> Result<Vec<Table>, BoxError> {
    StoreBenchmark {
        kind: Kind::Postgres,
        file: "postgres",
        title: "PostgreSQL",
        text: "First 64 tasks with a lock each, then 16 processes that contend for one lock. The cheapest \
             lock is an advisory lock, and the polled row is tried every 10 ms.",
        uncontended: (&[LEASEHOLD, BASELINE], 64),
        contended: (&[LEASEHOLD_FAIR, POLLING], 16),
        targets: |all| {
            vec![
                Target::min(
                    0.4,
                    "PostgreSQL: throughput relative to advisory locks",
                    rate_over(all, BASELINE),
                ),
                Target::min(10.0, ".. handoffs relative to polling every 10 ms", changes_over(all, POLLING)),
                Target::max(1.1, ".. unfairness", of(all, LEASEHOLD_FAIR).unfairness),
            ]
        },
    }
    .measure(budget)
}

pub(super) fn mariadb(budget: Budget) -> Result<Vec<Table>, BoxError> {
    StoreBenchmark {
        kind: Kind::Mariadb,
        file: "mariadb",
        title: "MariaDB",
        text: "First 16 tasks with a lock each, then 16 processes that contend for one lock. The polled row \
             is tried every 50 ms.",
        uncontended: (&[LEASEHOLD, SQL_REPLAY], 16),
        contended: (&[LEASEHOLD_FAIR, POLLING], 16),
        targets: |all| {
            vec![
                Target::min(
                    0.9,
                    "MariaDB: throughput relative to the same statements, unbatched",
                    rate_over(all, SQL_REPLAY),
                ),
                Target::min(10.0, ".. handoffs relative to polling every 50 ms", changes_over(all, POLLING)),
            ]
        },
    }
    .measure(budget)
}

fn rate_over(all: &Results, other: Subject) -> f64 {
    of(all, LEASEHOLD).rate / of(all, other).rate
}

fn changes_over(all: &Results, other: Subject) -> f64 {
    of(all, LEASEHOLD_FAIR).changes / of(all, other).changes
}

impl StoreBenchmark {
    fn measure(self, budget: Budget) -> Result<Vec<Table>, BoxError> {
        let Self {
            kind,
            file,
            title,
            text,
            uncontended: (uncontended_subjects, tasks),
            contended: (contended_subjects, processes),
            targets,
        } = self;
        let (site, baton) = (Standalone::open(kind, 32)?, tempfile::NamedTempFile::new()?);
        let mut all = Runner::open(uncontended_subjects, 1, &site.url())?
            .measure(&RoundRequest::uncontended(tasks), budget)?;
        let chart = Chart::Bars("uncontended locks per second", bars(&all, |metrics| metrics.rate));
        // A normal round has only about ten acquisitions per process, so a difference of one would look
        // unfair.
        let budget = Budget { millis: 3 * budget.millis, ..budget };
        all.extend(
            Runner::open(contended_subjects, processes, &site.url())?
                .measure(&RoundRequest::handoff(baton.path()), budget)?,
        );
        let columns = vec!["locks/s", "p99, ms", "client, µs", "handoffs/s", "handoff p50, ms", "unfairness"];
        let rows = rows(&all, |subject, row| {
            let waited = if contended_subjects.contains(&subject) {
                [row.changes, row.handoff / 1000.0, row.unfairness]
            } else {
                [f64::NAN; 3]
            };
            [row.rate, row.p99 / 1000.0, row.client].into_iter().chain(waited).map(format_number).collect()
        });
        Ok(vec![Table { file, title, text, columns, rows, chart, targets: targets(&all) }])
    }
}
