//! Runs every known fault of one store and prints a summary.

use std::time::Duration;

use clap::{Args, ValueEnum};
use leasehold_conformance::{Check, ensure};
use leasehold_harness::chaos::runner::{
    CLUSTER, ETCD, Fault, KUBERNETES, MARIADB, MONGODB, MYSQL, PARTITIONS, POSTGRES, QUORUM, REDIS, SENTINEL,
    ZOOKEEPER,
};
use leasehold_harness::chaos::torture::{TestCase, torture};
use leasehold_harness::faults::host::HostFault;
use leasehold_harness::servers::standalone::Kind;

/// Cycles through every known fault of a store.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The store to test.
    #[arg(value_enum)]
    store: Target,
    /// The duration.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// The number of faults to run in parallel, each on its own servers.
    #[arg(long, default_value_t = 2)]
    at_once: u32,
    /// The seed for the order and all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// The kinds of stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Target {
    Sqlite,
    Redis,
    Quorum,
    Sentinel,
    Cluster,
    Zookeeper,
    Etcd,
    Postgres,
    Mariadb,
    Mysql,
    Kubernetes,
    Mongodb,
}

impl Target {
    /// Returns the store's server faults, partitions and client-side faults.
    fn cases(self) -> Vec<TestCase> {
        let (faults, network, clients): (&[Fault], Option<&str>, Option<Kind>) = match self {
            Self::Sqlite => (&[], None, Some(Kind::Sqlite)),
            Self::Redis => (REDIS, None, Some(Kind::Redis)),
            Self::Quorum => (QUORUM, Some("quorum"), None),
            Self::Sentinel => (SENTINEL, Some("sentinel"), None),
            Self::Cluster => (CLUSTER, Some("cluster"), None),
            Self::Zookeeper => (ZOOKEEPER, None, Some(Kind::Zookeeper)),
            Self::Etcd => (ETCD, None, Some(Kind::Etcd)),
            Self::Postgres => (POSTGRES, None, Some(Kind::Postgres)),
            Self::Mariadb => (MARIADB, None, Some(Kind::Mariadb)),
            Self::Mysql => (MYSQL, None, Some(Kind::Mysql)),
            Self::Kubernetes => (KUBERNETES, None, Some(Kind::Kubernetes)),
            Self::Mongodb => (MONGODB, None, Some(Kind::Mongodb)),
        };
        let splits =
            PARTITIONS.iter().filter(|fault| network.is_some_and(|network| fault.name.starts_with(network)));
        let faults = faults.iter().chain(splits).map(TestCase::Fault);
        let hosts = clients.map(|kind| HostFault::ALL.map(|host_fault| TestCase::Host(kind, host_fault)));
        let callers = clients.into_iter().flat_map(|kind| [TestCase::Clients(kind), TestCase::Stalls(kind)]);
        faults.chain(callers).chain(hosts.into_iter().flatten()).collect()
    }
}

pub(crate) fn run(arguments: Arguments) -> Check {
    let Arguments { store, seconds, at_once, seed } = arguments;
    let summary = torture(&store.cases(), Duration::from_secs(seconds), at_once, seed)?;
    println!("{summary}");
    ensure!(summary.passed(), "a guarantee was violated");
    Ok(())
}
