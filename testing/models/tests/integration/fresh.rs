//! The model of claims without a tombstone is sound, and detects each of its mutants.

use leasehold_models::fresh::{Fresh, Mutant};
use leasehold_models::search::Budget;

#[derive(clap::Parser)]
struct Args {
    #[command(flatten)]
    budget: Budget,
}

#[test]
fn fresh_claims_need_each_guard() {
    let budget = <Args as clap::Parser>::parse_from(["fresh", "--steps", "50000"]).budget;
    for replays in [false, true] {
        assert!(budget.walk("fresh", "at random", Fresh { replays, mutant: None }, &[]));
    }
    assert!(Mutant::ALL.into_iter().all(|mutant| budget.detects(mutant, Fresh::for_mutant(mutant))));
}
