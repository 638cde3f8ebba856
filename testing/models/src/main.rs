//! Checks the named models, or all of them: `leasehold-models zookeeper --states 200000 --steps 1000000`.
//!
//! Exits with 1 if a safety property is violated, a mutant goes undetected, or a required coverage property
//! is not reached.

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use leasehold_models::cohort::{self, Tasks};
use leasehold_models::etcd::{self, Etcd};
use leasehold_models::guard::{self, Guarded};
use leasehold_models::once::{self, Once};
use leasehold_models::queue::{self, QueueModel};
use leasehold_models::quorum::{self, Quorum, WON_AGAIN, WON_HIGHER, WON_TWICE};
use leasehold_models::search::Effort;
use leasehold_models::table::{self, FOUND, HANDED_OVER, OUTLIVED, REFUSED, REWOUND, Table};
use leasehold_models::zookeeper::{
    self, ADOPTED, EXPIRED, MOVED, REAPED, RENEWED, TAKEN, WON_BY_WAITING, ZooKeeper,
};

/// Checks the models and their mutants.
#[derive(Debug, Parser)]
struct Args {
    /// Which models; all if none is named.
    models: Vec<Which>,
    #[command(flatten)]
    effort: Effort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Which {
    Quorum,
    #[value(name = "zookeeper")]
    ZooKeeper,
    Etcd,
    Table,
    Queue,
    Cohort,
    Once,
    Guard,
}

fn main() -> ExitCode {
    let Args { models, effort } = Args::parse();
    let mut sound = true;
    for which in Which::value_variants() {
        if models.is_empty() || models.contains(which) {
            sound &= match which {
                Which::Quorum => of_quorum(&effort),
                Which::ZooKeeper => of_zookeeper(&effort),
                Which::Etcd => of_etcd(&effort),
                Which::Table => of_table(&effort),
                Which::Queue => of_queue(&effort),
                Which::Cohort => of_cohort(&effort),
                Which::Once => of_once(&effort),
                Which::Guard => of_guard(&effort),
            };
        }
    }
    println!("in all: {}", effort.spent());
    if sound { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn of_quorum(effort: &Effort) -> bool {
    let mut sound = effort.search("quorum", "three nodes, two clients", Quorum::small(None));
    let large = "five nodes, three clients, at random";
    sound &= effort.walk("quorum", large, Quorum::large(None), &[WON_TWICE, WON_HIGHER]);
    let again = "three nodes, two clients that ask again, at random";
    sound &= effort.as_for_a_mutant().walk("quorum", again, Quorum::asks_again(), &[WON_AGAIN]);
    for mutant in quorum::Mutant::ALL {
        sound &= effort.finds(mutant, Quorum::for_mutant(mutant));
    }
    sound
}

fn of_zookeeper(effort: &Effort) -> bool {
    let mut sound = effort.search("zookeeper", "two servers, two clients", ZooKeeper::small(None));
    let must_see = [WON_BY_WAITING, ADOPTED, RENEWED, MOVED, EXPIRED, REAPED];
    let large = "three servers, three clients, at random";
    sound &= effort.walk("zookeeper", large, ZooKeeper::large(None), &must_see);
    let taken = "leases that others prolong, at random";
    sound &= effort.walk("zookeeper", taken, ZooKeeper::takes_over(None), &[TAKEN]);
    for mutant in zookeeper::Mutant::ALL {
        sound &= effort.finds(mutant, ZooKeeper::for_mutant(mutant));
    }
    sound
}

fn of_etcd(effort: &Effort) -> bool {
    let mut sound = effort.search("etcd", "two clients", Etcd::small(None));
    let must_see = [etcd::WON_BY_WAITING, etcd::RENEWED, etcd::DOUBTED];
    sound &= effort.walk("etcd", "three clients, at random", Etcd::large(None), &must_see);
    let betrayed = "a leader that ends what its successor keeps, at random";
    sound &= effort.walk("etcd", betrayed, Etcd::betrayed(), &[etcd::BETRAYED]);
    for mutant in etcd::Mutant::ALL {
        sound &= effort.finds(mutant, Etcd::for_mutant(mutant));
    }
    sound
}

fn of_table(effort: &Effort) -> bool {
    let mut sound = effort.search("table", "two clients, and a clock that steps back", Table::small(None));
    let must_see = [HANDED_OVER, table::RENEWED, REWOUND, FOUND, REFUSED, OUTLIVED];
    sound &= effort.walk(
        "table",
        "three clients, and all that can befall them, at random",
        Table::large(None),
        &must_see,
    );
    let steady = "three clients, and a clock that steps by no more than the margin, at random";
    sound &= effort.walk("table", steady, Table::steady(), &[HANDED_OVER, table::RENEWED, FOUND]);
    for mutant in table::Mutant::ALL {
        sound &= effort.finds(mutant, Table::for_mutant(mutant));
    }
    sound
}

fn of_queue(effort: &Effort) -> bool {
    let mut sound = effort.search("queue", "three clients, one of which may die", QueueModel::small(None));
    let must_see = [queue::SERVED, queue::SLIPPED_IN, queue::PASSED_OVER, queue::INHERITED];
    sound &= effort.walk("queue", "four clients, at random", QueueModel::large(None), &must_see);
    sound &=
        effort.walk("queue", "readers and writers, at random", QueueModel::of_readers(), &[queue::SHARED]);
    for mutant in queue::Mutant::ALL {
        sound &= effort.finds(mutant, QueueModel::for_mutant(mutant));
    }
    sound
}

fn of_cohort(effort: &Effort) -> bool {
    let mut sound = effort.search("cohort", "three tasks, and another process", Tasks::small(None));
    let must_see = [cohort::HANDED_ON, cohort::INTERRUPTED, cohort::LOST];
    sound &= effort.walk("cohort", "six tasks, at random", Tasks::large(None), &must_see);
    for mutant in cohort::Mutant::ALL {
        sound &= effort.finds(mutant, Tasks::small(Some(mutant)));
    }
    sound
}

fn of_once(effort: &Effort) -> bool {
    let mut sound = effort.search("once", "two workers", Once::small(None));
    sound &= effort.search("once", "two workers that mark what they begin", Once::marked_at_start());
    let must_see = [once::REPORTED, once::AGAIN, once::LATE];
    sound &= effort.walk("once", "four workers, at random", Once::large(false), &must_see);
    let begun = "four workers that mark what they begin, at random";
    sound &= effort.walk("once", begun, Once::large(true), &[once::REPORTED]);
    for mutant in once::Mutant::ALL {
        sound &= effort.finds(mutant, Once::small(Some(mutant)));
    }
    sound
}

fn of_guard(effort: &Effort) -> bool {
    let mut sound = effort.search("guard", "nine seconds", Guarded::small(None));
    let killed = [guard::STOPPED_BY_RUN, guard::STOPPED_BY_GUARD, guard::ORPHANED];
    let must_see = [&killed[..], &[guard::REPLACED, guard::FINISHED]].concat();
    sound &= effort.walk("guard", "a minute, at random", Guarded::large(), &must_see);
    for mutant in guard::Mutant::ALL {
        sound &= effort.finds(mutant, Guarded::small(Some(mutant)));
    }
    sound
}
