//! The models run production code, so they detect faults injected into it.

use clap::Parser;
use leasehold_models::cohort::Tasks;
use leasehold_models::queue::QueueModel;
use leasehold_models::quorum::Quorum;
use leasehold_models::search::Effort;
use leasehold_models::table::Table;

#[derive(Parser)]
struct Words {
    #[command(flatten)]
    effort: Effort,
}

/// Returns a budget of about 0.1 s per model in an optimized build.
fn effort() -> Effort {
    Words::parse_from(["shipped", "--steps", "200000", "--seed", "1"]).effort
}

#[test]
fn the_line_of_a_fair_queue_is_sound() {
    assert!(effort().walk("queue", "four clients, at random", QueueModel::large(None), &[]));
}

#[test]
fn the_line_of_a_table_is_sound() {
    assert!(effort().walk("table", "three clients, at random", Table::large(None), &[]));
}

#[test]
fn the_tasks_of_one_process_hand_on_soundly() {
    assert!(effort().walk("cohort", "six tasks, at random", Tasks::large(None), &[]));
}

#[test]
fn a_quorum_counts_soundly() {
    assert!(effort().walk("quorum", "three nodes, two clients, at random", Quorum::small(None), &[]));
}
