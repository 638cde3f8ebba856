//! The engine's claim state machine is sound, and the model detects each misuse of it.

use leasehold_models::acquire::{Acquire, Mutant, SITUATIONS};
use leasehold_models::search::Budget;

#[derive(clap::Parser)]
struct Args {
    #[command(flatten)]
    budget: Budget,
}

fn budget() -> Budget {
    <Args as clap::Parser>::parse_from(["acquire", "--steps", "100000"]).budget
}

#[test]
fn the_claim_machine_is_sound() {
    assert!(budget().walk("acquire", "at random", Acquire::large(None), &SITUATIONS));
}

#[test]
fn each_broken_driver_is_detected() {
    assert!(Mutant::ALL.into_iter().all(|mutant| budget().detects(mutant, Acquire::large(Some(mutant)))));
}
