//! Benchmarks the other stores, each against the usual alternatives on that store.

use leasehold_harness::Trouble;
use leasehold_harness::servers::standalone::{Kind, Site};

use super::{All, Picture, Table, bars, of, rows};
use crate::runner::{Effort, Field};
use crate::metrics::{Aim, short};
use crate::protocol::Order;
use crate::subjects::{
    BARE, ETCD_LOCK, ETCD_PUT, OURS, OURS_FAIR, POLLING, REPEATING, Subject, ZOOKEEPER_NODE, ZOOKEEPER_RECIPE,
};

/// The benchmark of one store.
struct Trial {
    kind: Kind,
    file: &'static str,
    title: &'static str,
    text: &'static str,
    /// The subjects and task count of the uncontended benchmark.
    apart: (&'static [Subject], usize),
    /// The subjects and process count of the contended benchmark.
    together: (&'static [Subject], usize),
    aims: fn(&All) -> Vec<Aim>,
}

pub(super) fn sqlite(effort: Effort) -> Result<Vec<Table>, Trouble> {
    Trial {
        kind: Kind::Sqlite,
        file: "sqlite",
        title: "SQLite",
        text: "First 16 tasks with a lock each, then 4 processes that contend for one lock. The baseline uses one statement to acquire and one to release.",
        apart: (&[OURS, BARE], 16),
        together: (&[OURS_FAIR], 4),
        aims: |all| vec![
            Aim::least(0.9, "SQLite, 16 tasks: throughput relative to two hand-written statements", rate_over(all, BARE)),
            Aim::most(1.2, ".. unfairness among 4 processes", of(all, OURS_FAIR).spread),
            Aim::most(2.0, ".. handoff latency, p50 in ms", of(all, OURS_FAIR).hand_off / 1000.0),
        ],
    }.measure(effort)
}

pub(super) fn etcd(effort: Effort) -> Result<Vec<Table>, Trouble> {
    Trial {
        kind: Kind::Etcd,
        file: "etcd",
        title: "etcd",
        text: "First 16 tasks with a lock each, then 16 processes that contend for one lock. The cheapest lock grants a lease, puts a key and removes both.",
        apart: (&[OURS, BARE, ETCD_PUT], 16),
        together: (&[OURS_FAIR, ETCD_LOCK], 16),
        aims: |all| vec![
            Aim::least(0.65, "etcd: throughput relative to put and delete", rate_over(all, ETCD_PUT)),
            Aim::least(6.0, ".. handoffs relative to the built-in lock", changes_over(all, ETCD_LOCK)),
        ],
    }.measure(effort)
}

pub(super) fn zookeeper(effort: Effort) -> Result<Vec<Table>, Trouble> {
    Trial {
        kind: Kind::Zookeeper,
        file: "zookeeper",
        title: "ZooKeeper",
        text: "First 16 tasks with a lock each, then 16 processes that contend for one lock. The cheapest lock creates a node, lists the queue and deletes the node.",
        apart: (&[OURS, BARE, ZOOKEEPER_NODE], 16),
        together: (&[OURS_FAIR, ZOOKEEPER_RECIPE], 16),
        aims: |all| vec![
            Aim::least(0.63, "ZooKeeper: throughput relative to create and delete", rate_over(all, ZOOKEEPER_NODE)),
            Aim::least(1.1, ".. handoffs relative to zookeeper-client", changes_over(all, ZOOKEEPER_RECIPE)),
        ],
    }.measure(effort)
}

pub(super) fn postgres(effort: Effort) -> Result<Vec<Table>, Trouble> {
    Trial {
        kind: Kind::Postgres,
        file: "postgres",
        title: "PostgreSQL",
        text: "First 64 tasks with a lock each, then 16 processes that contend for one lock. The cheapest lock is an advisory lock, and the polled row is tried every 10 ms.",
        apart: (&[OURS, BARE], 64),
        together: (&[OURS_FAIR, POLLING], 16),
        aims: |all| vec![
            Aim::least(0.4, "PostgreSQL: throughput relative to advisory locks", rate_over(all, BARE)),
            Aim::least(10.0, ".. handoffs relative to polling every 10 ms", changes_over(all, POLLING)),
            Aim::most(1.1, ".. unfairness", of(all, OURS_FAIR).spread),
        ],
    }.measure(effort)
}

pub(super) fn mariadb(effort: Effort) -> Result<Vec<Table>, Trouble> {
    Trial {
        kind: Kind::Mariadb,
        file: "mariadb",
        title: "MariaDB",
        text: "First 16 tasks with a lock each, then 16 processes that contend for one lock. The polled row is tried every 50 ms.",
        apart: (&[OURS, REPEATING], 16),
        together: (&[OURS_FAIR, POLLING], 16),
        aims: |all| vec![
            Aim::least(0.9, "MariaDB: throughput relative to the same statements, unbatched", rate_over(all, REPEATING)),
            Aim::least(10.0, ".. handoffs relative to polling every 50 ms", changes_over(all, POLLING)),
        ],
    }.measure(effort)
}

fn rate_over(all: &All, other: Subject) -> f64 {
    of(all, OURS).rate / of(all, other).rate
}

fn changes_over(all: &All, other: Subject) -> f64 {
    of(all, OURS_FAIR).changes / of(all, other).changes
}

impl Trial {
    fn measure(self, effort: Effort) -> Result<Vec<Table>, Trouble> {
        let Self { kind, file, title, text, apart: (takers, tasks), together: (waiters, processes), aims } =
            self;
        let (site, baton) = (Site::open(kind, 32)?, tempfile::NamedTempFile::new()?);
        let mut all = Field::open(takers, 1, &site.url())?.measure(&Order::apart(tasks), effort)?;
        let picture =
            Picture::Bars("uncontended locks per second", bars(&all, |figures| figures.rate));
        // A normal round has only about ten acquisitions per process, so a difference of one would look
        // unfair.
        let effort = Effort { millis: 3 * effort.millis, ..effort };
        all.extend(
            Field::open(waiters, processes, &site.url())?.measure(&Order::passing(baton.path()), effort)?,
        );
        let columns =
            vec!["locks/s", "p99, ms", "client, µs", "handoffs/s", "handoff p50, ms", "unfairness"];
        let rows = rows(&all, |subject, its| {
            let waited = if waiters.contains(&subject) {
                [its.changes, its.hand_off / 1000.0, its.spread]
            } else {
                [f64::NAN; 3]
            };
            [its.rate, its.p99 / 1000.0, its.client].into_iter().chain(waited).map(short).collect()
        });
        Ok(vec![Table { file, title, text, columns, rows, picture, aims: aims(&all) }])
    }
}
