//! Lets everything befall the stores of one kind that is known to befall them, and says on one page what came of it.

use std::time::Duration;

use clap::{Parser, ValueEnum};
use leasehold_conformance::{Check, ensure};
use leasehold_harness::campaign::{
    CLUSTER, ETCD, FAULTS, Fault, MYSQL, POSTGRES, QUORUM, SENTINEL, SPLIT, ZOOKEEPER,
};
use leasehold_harness::hardship::Hardship;
use leasehold_harness::site::Kind;
use leasehold_harness::torture::{Ordeal, torture};

/// Every fault that is known of a store, in turns.
#[derive(Debug, Parser)]
struct Arguments {
    /// Whose.
    #[arg(value_enum)]
    store: Whose,
    /// For how long.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// How many at once, each on servers of its own.
    #[arg(long, default_value_t = 2)]
    at_once: u32,
    /// From what the order and all choices are made.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// The kinds of stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Whose {
    Sqlite,
    Redis,
    Quorum,
    Sentinel,
    Cluster,
    Zookeeper,
    Etcd,
    Postgres,
    Mysql,
}

impl Whose {
    /// What befalls the servers, the word that names a network of such servers, and whose clients are killed.
    fn ordeals(self) -> Vec<Ordeal> {
        let (faults, network, clients): (&[Fault], Option<&str>, Option<Kind>) = match self {
            Self::Sqlite => (&[], None, Some(Kind::Sqlite)),
            Self::Redis => (FAULTS, None, Some(Kind::Redis)),
            Self::Quorum => (QUORUM, Some("quorum"), None),
            Self::Sentinel => (SENTINEL, Some("sentinel"), None),
            Self::Cluster => (CLUSTER, Some("cluster"), None),
            Self::Zookeeper => (ZOOKEEPER, None, Some(Kind::Zookeeper)),
            Self::Etcd => (ETCD, None, Some(Kind::Etcd)),
            Self::Postgres => (POSTGRES, None, Some(Kind::Postgres)),
            Self::Mysql => (MYSQL, None, Some(Kind::Mysql)),
        };
        let splits =
            SPLIT.iter().filter(|fault| network.is_some_and(|network| fault.name.starts_with(network)));
        let faults = faults.iter().chain(splits).map(Ordeal::Fault);
        let hosts = clients.map(|kind| Hardship::ALL.map(|hardship| Ordeal::Host(kind, hardship)));
        faults.chain(clients.map(Ordeal::Clients)).chain(hosts.into_iter().flatten()).collect()
    }
}

fn main() -> Check {
    let Arguments { store, seconds, at_once, seed } = Arguments::parse();
    let page = torture(&store.ordeals(), Duration::from_secs(seconds), at_once, seed)?;
    println!("{page}");
    ensure!(page.is_good(), "a promise was broken");
    Ok(())
}
