//! Runs the chaos tests, one fault at a time.

use std::time::Duration;

use clap::{Args, ValueEnum};
use leasehold_conformance::{Check, Failure};
use leasehold_harness::chaos::runner::{
    CLUSTER, ChaosError, Deadlines, ETCD, Fault, MARIADB, MYSQL, PARTITIONS, POSTGRES, QUORUM, RECOVERY,
    REDIS, SENTINEL, TTL, ZOOKEEPER, run_chaos_test,
};

/// Injects server and network faults, and checks each history.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The deployment to test.
    #[arg(long, value_enum, default_value_t = Target::Redis)]
    on: Target,
    /// Run only this fault, from any deployment.
    #[arg(long, conflicts_with = "on")]
    fault: Option<String>,
    /// Demand mutual exclusion even where it is not guaranteed, to verify that the violation is detected.
    #[arg(long, requires = "fault")]
    require_exclusion: bool,
    /// The duration per fault.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// The seed of the first fault. Each further fault adds one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// The deployment to test.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Target {
    /// One Redis.
    Redis,
    /// Redlock with five nodes.
    Quorum,
    /// A master and its replicas, under sentinels.
    Sentinel,
    /// A Redis Cluster.
    Cluster,
    /// Network partitions between servers and clients.
    Network,
    /// Members of etcd.
    Etcd,
    /// Members of ZooKeeper.
    Zookeeper,
    /// A PostgreSQL.
    Postgres,
    /// A MariaDB.
    Mariadb,
    /// A MySQL.
    Mysql,
}

impl Target {
    fn faults(self) -> &'static [Fault] {
        match self {
            Self::Redis => REDIS,
            Self::Quorum => QUORUM,
            Self::Sentinel => SENTINEL,
            Self::Cluster => CLUSTER,
            Self::Network => PARTITIONS,
            Self::Etcd => ETCD,
            Self::Zookeeper => ZOOKEEPER,
            Self::Postgres => POSTGRES,
            Self::Mariadb => MARIADB,
            Self::Mysql => MYSQL,
        }
    }
}

pub(crate) fn run(arguments: Arguments) -> Check {
    let Arguments { on, fault, require_exclusion, seconds, seed } = arguments;
    let chosen: Vec<&'static Fault> = match &fault {
        None => on.faults().iter().collect(),
        Some(name) => {
            let names: Vec<_> = Fault::all().map(|fault| fault.name).collect();
            let unknown =
                || Failure::new(format!("unknown fault {name}; expected one of {}", names.join(", ")));
            let fault = Fault::named(name).ok_or_else(unknown)?;
            vec![if require_exclusion { fault.requiring_exclusion() } else { fault }]
        }
    };
    let ttl = chosen.first().map_or(TTL, |fault| fault.ttl);
    println!("ttl {ttl:?}, {seconds} s of each fault; recovery deadline {RECOVERY} TTLs");
    let mut bad = 0;
    for (number, fault) in chosen.into_iter().enumerate() {
        // The printed seed reruns a single fault.
        match run_chaos_test(
            fault,
            Duration::from_secs(seconds),
            seed.wrapping_add(number as u64),
            Deadlines::Strict,
        ) {
            Ok(rounds) => rounds.iter().for_each(|round| println!("ok   {round}")),
            Err(ChaosError::Missing(tool)) => return Err(Failure::new(format!("missing {tool}"))),
            Err(ChaosError::Broken(failure)) => {
                bad += 1;
                println!("BAD  {failure}");
            }
        }
    }
    if bad == 0 { Ok(()) } else { Err(Failure::new(format!("{bad} faults violated a guarantee"))) }
}
