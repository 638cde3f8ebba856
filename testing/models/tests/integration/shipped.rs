//! The models run production code, so they detect faults injected into it.

use clap::Parser;
use leasehold_models::cohort::CohortModel;
use leasehold_models::queue::QueueModel;
use leasehold_models::quorum::Quorum;
use leasehold_models::search::Budget;
use leasehold_models::table::Table;

#[derive(Parser)]
struct Args {
    #[command(flatten)]
    budget: Budget,
}

/// Returns a budget of about 0.1 s per model in an optimized build.
fn budget() -> Budget {
    Args::parse_from(["shipped", "--steps", "200000", "--seed", "1"]).budget
}

#[test]
fn the_line_of_a_fair_queue_is_sound() {
    assert!(budget().walk("queue", "four clients, at random", QueueModel::large(None), &[]));
}

#[test]
fn the_line_of_a_table_is_sound() {
    assert!(budget().walk("table", "three clients, at random", Table::large(None), &[]));
}

#[test]
fn the_tasks_of_one_process_hand_on_soundly() {
    assert!(budget().walk("cohort", "six tasks, at random", CohortModel::large(None), &[]));
}

#[test]
fn a_quorum_counts_soundly() {
    assert!(budget().walk("quorum", "three nodes, two clients, at random", Quorum::small(None), &[]));
}
