//! Benchmarks the other stores, each against the usual alternatives on that store.

use leasehold_harness::BoxError;
use leasehold_harness::servers::consensus::{Consensus, ConsensusKind};
use leasehold_harness::servers::standalone::{Kind, Standalone};

use crate::figures::{Figures, Load};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    BASELINE, ETCD_LOCK, ETCD_PUT, LEASEHOLD, LEASEHOLD_FAIR, POLLING, SQL_REPLAY, Subject, ZOOKEEPER_NODE,
    ZOOKEEPER_RECIPE,
};

pub(super) fn sqlite(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    measure(Kind::Sqlite, (&[LEASEHOLD, BASELINE], 16), (&[LEASEHOLD_FAIR], 4), budget, figures)
}

pub(super) fn etcd(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    measure(Kind::Etcd, (&[LEASEHOLD, ETCD_PUT], 16), (&[LEASEHOLD_FAIR, ETCD_LOCK], 16), budget, figures)
}

pub(super) fn zookeeper(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let contended = [LEASEHOLD_FAIR, ZOOKEEPER_RECIPE];
    // The server's JIT compiler needs time.
    let budget = Budget { warm_up: 4 * budget.warm_up, ..budget };
    measure(Kind::Zookeeper, (&[LEASEHOLD, ZOOKEEPER_NODE], 16), (&contended, 16), budget, figures)
}

pub(super) fn postgres(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    measure(Kind::Postgres, (&[LEASEHOLD, BASELINE], 64), (&[LEASEHOLD_FAIR, POLLING], 16), budget, figures)
}

pub(super) fn mariadb(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    measure(Kind::Mariadb, (&[LEASEHOLD, SQL_REPLAY], 16), (&[LEASEHOLD_FAIR, POLLING], 16), budget, figures)
}

fn measure(
    kind: Kind,
    (uncontended, tasks): (&[Subject], usize),
    (contended, processes): (&[Subject], usize),
    budget: Budget,
    figures: &mut Figures,
) -> Result<(), BoxError> {
    // The other clients of these two take only an address.
    let store = match kind {
        Kind::Etcd => Standalone::Consensus(Consensus::for_many_hosts(ConsensusKind::Etcd, true)?),
        Kind::Zookeeper => Standalone::Consensus(Consensus::for_many_hosts(ConsensusKind::ZooKeeper, true)?),
        kind => Standalone::open(kind, 32)?,
    };
    let baton = tempfile::NamedTempFile::new()?;
    let request = RoundRequest::uncontended(tasks);
    figures.add(Load::Many, Runner::new(store.url(), 1).measure(uncontended, &request, budget));
    // With few acquisitions per process, a difference of one would look unfair.
    let budget = Budget { millis: 3 * budget.millis / 2, ..budget };
    let request = RoundRequest::handoff(baton.path());
    figures.add(Load::Processes, Runner::new(store.url(), processes).measure(contended, &request, budget));
    Ok(())
}
