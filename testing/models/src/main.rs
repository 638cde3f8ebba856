//! Checks the named models, or all of them: `leasehold-models zookeeper --states 200000 --steps 1000000`.
//!
//! Exits with 1 if a safety property is violated, a mutant goes undetected, or a required coverage property
//! is not reached.

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use leasehold_models::acquire::{self, Acquire};
use leasehold_models::adapter::{self, Adapter};
use leasehold_models::cohort::{self, CohortModel};
use leasehold_models::etcd::shared::{self, SharedLeases};
use leasehold_models::etcd::{self, Etcd};
use leasehold_models::fresh::{self, Fresh};
use leasehold_models::guard::{self, GuardModel};
use leasehold_models::once::{self, Once};
use leasehold_models::queue::{self, QueueModel};
use leasehold_models::quorum::{self, Quorum, WON_BY_RETRY, WON_HIGHER, WON_TWICE};
use leasehold_models::search::Budget;
use leasehold_models::sharing::{self, Sharing};
use leasehold_models::table::{
    self, GRANT_FOUND_BY_RETRY, GRANTED_AFTER_CRASH, GRANTED_TWICE, REWOUND, Table, WRITE_FENCED,
};
use leasehold_models::zookeeper::{
    self, ADOPTED, CLOSED_FOR_SHARER, EXPIRED, GRANTED_SHORT, GRANTED_TO_WAITER, MOVED, MOVED_AGAIN, REAPED,
    RENEWED, TAKEN_OVER, ZooKeeper,
};

/// Checks the models and their mutants.
#[derive(Debug, Parser)]
struct Args {
    /// Which models; all if none is named.
    models: Vec<ModelName>,
    #[command(flatten)]
    budget: Budget,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ModelName {
    Acquire,
    Quorum,
    #[value(name = "zookeeper")]
    ZooKeeper,
    Etcd,
    Table,
    Adapter,
    Queue,
    Fresh,
    Cohort,
    Once,
    Guard,
    Sharing,
}

fn main() -> ExitCode {
    let Args { models, budget } = Args::parse();
    let mut passed = true;
    for name in ModelName::value_variants() {
        if models.is_empty() || models.contains(name) {
            passed &= match name {
                ModelName::Acquire => check_acquire(&budget),
                ModelName::Quorum => check_quorum(&budget),
                ModelName::ZooKeeper => check_zookeeper(&budget),
                ModelName::Etcd => check_etcd(&budget),
                ModelName::Table => check_table(&budget),
                ModelName::Adapter => check_adapter(&budget),
                ModelName::Queue => check_queue(&budget),
                ModelName::Fresh => check_fresh(&budget),
                ModelName::Cohort => check_cohort(&budget),
                ModelName::Once => check_once(&budget),
                ModelName::Guard => check_guard(&budget),
                ModelName::Sharing => check_sharing(&budget),
            };
        }
    }
    println!("in all: {}", budget.totals());
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn check_acquire(budget: &Budget) -> bool {
    let mut passed = budget.search("acquire", "a waiter and a job", Acquire::small());
    let large = "four kinds of caller, at random";
    passed &= budget.with_mutant_limit().walk("acquire", large, Acquire::large(None), &acquire::SITUATIONS);
    for mutant in acquire::Mutant::ALL {
        passed &= budget.detects(mutant, Acquire::large(Some(mutant)));
    }
    passed
}

fn check_quorum(budget: &Budget) -> bool {
    let mut passed = budget.search("quorum", "three nodes, two clients", Quorum::small(None));
    let large = "five nodes, three clients, at random";
    passed &= budget.walk("quorum", large, Quorum::large(None), &[WON_TWICE, WON_HIGHER]);
    let retries = "three nodes, two clients that retry, at random";
    passed &= budget.with_mutant_limit().walk("quorum", retries, Quorum::with_retries(), &[WON_BY_RETRY]);
    for mutant in quorum::Mutant::ALL {
        passed &= budget.detects(mutant, Quorum::for_mutant(mutant));
    }
    passed
}

fn check_zookeeper(budget: &Budget) -> bool {
    let mut passed = budget.search("zookeeper", "two servers, two clients", ZooKeeper::small(None));
    let required = [GRANTED_TO_WAITER, GRANTED_SHORT, ADOPTED, RENEWED, MOVED, EXPIRED, REAPED];
    let large = "three servers, three clients, at random";
    passed &= budget.walk("zookeeper", large, ZooKeeper::large(None), &required);
    let takeovers = "lease takeovers, at random";
    passed &= budget.walk(
        "zookeeper",
        takeovers,
        ZooKeeper::with_takeovers(None),
        &[TAKEN_OVER, CLOSED_FOR_SHARER],
    );
    passed &=
        budget.walk("zookeeper", "a short grant, at random", ZooKeeper::with_short_grant(), &[TAKEN_OVER]);
    let lost_move = "a lost response to a takeover, at random";
    passed &=
        budget.walk("zookeeper", lost_move, ZooKeeper::with_lost_move(None), &[MOVED_AGAIN, TAKEN_OVER]);
    for mutant in zookeeper::Mutant::ALL {
        passed &= budget.detects(mutant, ZooKeeper::for_mutant(mutant));
    }
    passed
}

fn check_etcd(budget: &Budget) -> bool {
    let mut passed = budget.search("etcd", "two clients", Etcd::small(None));
    let required = [etcd::GRANTED_TO_WAITER, etcd::RENEWED, etcd::KEEP_ALIVE_REJECTED];
    passed &= budget.walk("etcd", "three clients, at random", Etcd::large(None), &required);
    let with_wrong_revoke = "a deposed leader that revokes live leases, at random";
    passed &=
        budget.walk("etcd", with_wrong_revoke, Etcd::with_wrong_revoke(), &[etcd::REVOKED_BY_DEPOSED_LEADER]);
    for mutant in etcd::Mutant::ALL {
        passed &= budget.detects(mutant, Etcd::for_mutant(mutant));
    }
    passed &= budget.search("etcd", "two clients on shared leases", SharedLeases::small(None));
    let required = [shared::SETTLED, shared::HANDED_OFF, shared::RECOVERED];
    passed &=
        budget.walk("etcd", "three clients on shared leases, at random", SharedLeases::large(), &required);
    passed &= budget.walk(
        "etcd",
        "a queue on shared leases, at random",
        SharedLeases::queued(),
        &[shared::WOKEN, shared::GRANTED_ON_RELEASE],
    );
    for mutant in shared::Mutant::ALL {
        passed &= budget.detects(mutant, SharedLeases::for_mutant(mutant));
    }
    passed
}

fn check_table(budget: &Budget) -> bool {
    let mut passed = budget.search("table", "two clients, and a clock that steps back", Table::small(None));
    let required =
        [GRANTED_TWICE, table::RENEWED, REWOUND, GRANT_FOUND_BY_RETRY, WRITE_FENCED, GRANTED_AFTER_CRASH];
    let required = [&required[..], &[table::GRANTED_BY_STATEMENT, table::TURN_TAKEN]].concat();
    passed &=
        budget.walk("table", "three clients and every fault type, at random", Table::large(None), &required);
    let steady = "three clients, and a clock that steps by no more than the margin, at random";
    passed &=
        budget.walk("table", steady, Table::steady(), &[GRANTED_TWICE, table::RENEWED, GRANT_FOUND_BY_RETRY]);
    let races = "joins and handoffs that race, at random";
    passed &= budget.walk("table", races, Table::contended(), &[table::TURN_TAKEN]);
    for mutant in table::Mutant::ALL {
        passed &= budget.detects(mutant, Table::for_mutant(mutant));
    }
    passed
}

fn check_adapter(budget: &Budget) -> bool {
    let common = [adapter::TAKEN_OVER, adapter::FOUND_BY_REPEAT, adapter::GRANTED_AFTER_DELETION];
    let mut passed = true;
    for timing in adapter::Timing::ALL {
        let about = match timing {
            adapter::Timing::StoreClock => "two clients and the store's clock",
            adapter::Timing::Observed => "two clients that watch",
            adapter::Timing::CoarseClock => "two clients and coarse clocks",
        };
        let model = Adapter { timing, mutant: None };
        passed &= budget.search("adapter", about, model);
        passed &=
            budget.walk("adapter", "the same, at random", model, &[&common, timing.situations()].concat());
    }
    for mutant in adapter::Mutant::ALL {
        passed &= budget.detects(mutant, Adapter::for_mutant(mutant));
    }
    passed
}

fn check_queue(budget: &Budget) -> bool {
    let mut passed = budget.search("queue", "three clients, one of which may die", QueueModel::small(None));
    let required =
        [queue::SERVED, queue::BARGED, queue::SKIPPED_DEAD_WAITER, queue::TRANSFERRED, queue::HANDED_OFF];
    passed &= budget.walk("queue", "four clients, at random", QueueModel::large(None), &required);
    passed &=
        budget.walk("queue", "readers and writers, at random", QueueModel::with_readers(), &[queue::SHARED]);
    let mixed = QueueModel::with_mixed_limits();
    passed &= budget.walk("queue", "mixed limits, at random", mixed, &[queue::MIXED_LIMITS]);
    for mutant in queue::Mutant::ALL {
        passed &= budget.detects(mutant, QueueModel::for_mutant(mutant));
    }
    passed
}

fn check_fresh(budget: &Budget) -> bool {
    let model = |replays| Fresh { replays, mutant: None };
    let mut passed = budget.search("fresh", "a batch and a single claim", model(false));
    let required = [fresh::LATE_BATCH, fresh::FOUND_BY_REPEAT, fresh::NO_TRACE];
    passed &= budget.walk("fresh", "the same, at random", model(false), &required);
    passed &= budget.walk("fresh", "replayed requests, at random", model(true), &[fresh::FOUND_BY_REPEAT]);
    for mutant in fresh::Mutant::ALL {
        passed &= budget.detects(mutant, Fresh::for_mutant(mutant));
    }
    passed
}

fn check_cohort(budget: &Budget) -> bool {
    let mut passed = budget.search("cohort", "three tasks, and another process", CohortModel::small(None));
    let required = [cohort::HANDED_OFF, cohort::INTERRUPTED, cohort::LOST];
    passed &= budget.walk("cohort", "six tasks, at random", CohortModel::large(None), &required);
    for mutant in cohort::Mutant::ALL {
        passed &= budget.detects(mutant, CohortModel::small(Some(mutant)));
    }
    passed
}

fn check_once(budget: &Budget) -> bool {
    let mut passed = budget.search("once", "two workers", Once::small(None));
    passed &= budget.search("once", "two workers with start markers", Once::marked_at_start());
    let required = [once::REPORTED, once::REPEATED, once::LATE];
    passed &= budget.walk("once", "four workers, at random", Once::large(false), &required);
    let at_start = "four workers with start markers, at random";
    passed &= budget.walk("once", at_start, Once::large(true), &[once::REPORTED]);
    for mutant in once::Mutant::ALL {
        passed &= budget.detects(mutant, Once::small(Some(mutant)));
    }
    passed
}

fn check_guard(budget: &Budget) -> bool {
    let mut passed = budget.search("guard", "nine seconds", GuardModel::small(None));
    let killed = [guard::STOPPED_BY_RUN, guard::STOPPED_BY_GUARD, guard::ORPHANED];
    let required = [&killed[..], &[guard::REPLACED, guard::FINISHED]].concat();
    passed &= budget.walk("guard", "a minute, at random", GuardModel::large(), &required);
    for mutant in guard::Mutant::ALL {
        passed &= budget.detects(mutant, GuardModel::small(Some(mutant)));
    }
    passed
}

fn check_sharing(budget: &Budget) -> bool {
    let mut passed = budget.search("sharing", "two runs and a release", Sharing::small(None));
    let required = [sharing::COVERED, sharing::OPENED];
    passed &= budget.walk("sharing", "three runs and two releases, at random", Sharing::large(), &required);
    for mutant in sharing::Mutant::ALL {
        passed &= budget.detects(mutant, Sharing::small(Some(mutant)));
    }
    passed
}
