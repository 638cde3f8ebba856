//! The stores that write to disk, each against the usual lock on that store.

use leasehold_harness::servers::kubernetes::Kubernetes;
use leasehold_harness::servers::mongodb::MongoDb;
use leasehold_harness::servers::{etcd, mysql, postgres, zookeeper};

use super::{CONTENDERS, Rows};
use crate::durable;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    ADVISORY_LOCK, CURATOR, ETCD_LOCK, GET_LOCK, LEASEHOLD, LEASEHOLD_FAIR, POLLING, SQL_WRITES,
    SQLITE_STATEMENTS, Subject, TWO_WRITES, ZOOKEEPER_RECIPE,
};

pub(super) fn advisory(budget: Budget) -> Rows {
    let server = durable::postgres()?;
    uncontended("PostgreSQL", postgres::url(&server), &[ADVISORY_LOCK, SQL_WRITES], 64, budget)
}

pub(super) fn mariadb(budget: Budget) -> Rows {
    let server = durable::mariadb()?;
    uncontended("MariaDB", mysql::url(&server), &[GET_LOCK, SQL_WRITES], 64, budget)
}

pub(super) fn etcd(budget: Budget) -> Rows {
    let server = durable::etcd()?;
    uncontended("etcd", etcd::url(&server), &[ETCD_LOCK], 16, budget)
}

pub(super) fn zookeeper(budget: Budget) -> Rows {
    let server = durable::zookeeper()?;
    uncontended("ZooKeeper", zookeeper::url(&server), &[CURATOR], 16, for_a_jvm(budget))
}

pub(super) fn sqlite(budget: Budget) -> Rows {
    durable::require_disk()?;
    let folder = tempfile::tempdir()?;
    let url = format!("sqlite:{}", folder.path().join("locks.db").display());
    uncontended("SQLite", url, &[SQLITE_STATEMENTS], 16, budget)
}

/// A new name costs one more write than a name that has its Lease.
pub(super) fn kubernetes(budget: Budget) -> Rows {
    durable::require_disk()?;
    let cluster = Kubernetes::start()?;
    let [ours, theirs] =
        Runner::new(cluster.url(), budget).measure([LEASEHOLD, TWO_WRITES], &RoundRequest::uncontended(8))?;
    let mut rows = uncontended("Kubernetes", cluster.url(), &[TWO_WRITES], 8, budget)?;
    rows.push(Row::rate("Kubernetes, 8 callers that reuse their names", &ours, &theirs));
    Ok(rows)
}

pub(super) fn mongodb(budget: Budget) -> Rows {
    durable::require_disk()?;
    let set = MongoDb::one_member()?;
    uncontended("MongoDB", set.url(), &[TWO_WRITES], 8, budget)
}

pub(super) fn contended_postgres(budget: Budget) -> Rows {
    let server = durable::postgres()?;
    contended("PostgreSQL", postgres::url(&server), [LEASEHOLD, POLLING], budget)
}

pub(super) fn contended_mariadb(budget: Budget) -> Rows {
    let server = durable::mariadb()?;
    contended("MariaDB", mysql::url(&server), [LEASEHOLD, POLLING], budget)
}

pub(super) fn contended_etcd(budget: Budget) -> Rows {
    let server = durable::etcd()?;
    contended("etcd, `fair()`", etcd::url(&server), [LEASEHOLD_FAIR, ETCD_LOCK], budget)
}

pub(super) fn contended_zookeeper(budget: Budget) -> Rows {
    let server = durable::zookeeper()?;
    let subjects = [LEASEHOLD_FAIR, ZOOKEEPER_RECIPE];
    contended("ZooKeeper, `fair()`", zookeeper::url(&server), subjects, for_a_jvm(budget))
}

/// Gives the server's JIT compiler time.
pub(super) fn for_a_jvm(budget: Budget) -> Budget {
    Budget { warm_up: 8 * budget.warm_up, ..budget }
}

fn uncontended(store: &str, url: String, peers: &[Subject], callers: usize, budget: Budget) -> Rows {
    let subjects = [&[LEASEHOLD], peers].concat();
    let sides = Runner::new(url, budget).measure_all(&subjects, &RoundRequest::new_names(callers))?;
    Ok(Row::against(Row::rate, &format!("{store}, {callers} callers"), &sides[0], &sides[1..]))
}

fn contended(store: &str, url: String, subjects: [Subject; 2], budget: Budget) -> Rows {
    let baton = tempfile::NamedTempFile::new()?;
    let mut runner = Runner::new(url, budget).processes(CONTENDERS);
    let [ours, theirs] = runner.measure(subjects, &RoundRequest::handoff(baton.path()))?;
    Ok(vec![Row::contended(store, &ours, &theirs)])
}
