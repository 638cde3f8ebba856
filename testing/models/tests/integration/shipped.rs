//! The models run production code, so they detect faults injected into it.
#![cfg_attr(xtask, tier(full))]

use clap::Parser;
use leasehold_models::cohort::CohortModel;
use leasehold_models::queue::{MIXED_LIMITS, QueueModel};
use leasehold_models::quorum::Quorum;
use leasehold_models::search::Budget;
use leasehold_models::table::{Mutant, Table};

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
fn a_semaphore_with_mixed_limits_is_sound() {
    assert!(budget().walk(
        "queue",
        "mixed limits, at random",
        QueueModel::with_mixed_limits(),
        &[MIXED_LIMITS]
    ));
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

#[test]
fn joins_and_handoffs_that_race_are_sound() {
    assert!(budget().with_max_steps(50_000).walk("table", "races, at random", Table::contended(), &[]));
}

#[test]
fn a_withdrawal_beside_the_row_is_sound_where_its_mutant_fails() {
    let correct = Table { mutant: None, clients: 2, ..Table::for_mutant(Mutant::AsideOnEmptyQueue) };
    assert!(budget().with_max_steps(20_000).walk("table", "withdrawals, at random", correct, &[]));
}

/// The situations that expose these mutants are too rare for the large configuration.
#[test]
fn a_turn_is_taken_soundly_where_its_mutants_fail() {
    for mutant in [Mutant::TurnIgnoresHolder, Mutant::TurnNotRewound] {
        let correct = Table { mutant: None, ..Table::for_mutant(mutant) };
        assert!(budget().with_max_steps(20_000).walk(
            "table",
            &format!("{mutant:?}, repaired"),
            correct,
            &[]
        ));
    }
}
