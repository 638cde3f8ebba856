//! The model of the record adapter is sound, and detects each of its mutants.

use leasehold_models::adapter::{Adapter, Mutant, Timing};
use leasehold_models::search::Budget;

#[derive(clap::Parser)]
struct Args {
    #[command(flatten)]
    budget: Budget,
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn conditional_writes_need_each_guard() {
    let budget = <Args as clap::Parser>::parse_from(["adapter", "--steps", "50000"]).budget;
    for timing in Timing::ALL {
        assert!(budget.walk("adapter", "at random", Adapter { timing, mutant: None }, timing.situations()));
    }
    assert!(Mutant::ALL.into_iter().all(|mutant| budget.detects(mutant, Adapter::for_mutant(mutant))));
}
