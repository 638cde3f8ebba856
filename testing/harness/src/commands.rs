//! The subcommands: long runs for `cargo xtask prove`, and the child processes that workloads start.

mod bank;
mod beat;
mod cancelled;
mod contender;
mod doer;
mod faults;
mod fight;
mod foreign;
mod foreign_release;
mod handover;
mod inside;
mod once;
mod primitives;
mod puppet;
mod quorum_dead;
mod resident;
mod soak;
mod teller;
mod torture;
mod waiting;
mod with_rslock;
mod with_zookeeper_client;

use std::process::{ExitCode, Termination as _};

use clap::Parser;

/// Workloads, chaos tests and their child processes, for the tests of Leasehold.
#[derive(Debug, Parser)]
pub(crate) enum Command {
    Bank(bank::Arguments),
    Beat(beat::Arguments),
    Cancelled(cancelled::Arguments),
    Contender(contender::Arguments),
    Doer(doer::Arguments),
    Faults(faults::Arguments),
    Fight(fight::Arguments),
    Foreign(foreign::Arguments),
    ForeignRelease(foreign_release::Arguments),
    Handover(handover::Arguments),
    Inside(inside::Arguments),
    Once(once::Arguments),
    Primitives(primitives::Arguments),
    Puppet(puppet::Arguments),
    QuorumDead(quorum_dead::Arguments),
    Resident(resident::Arguments),
    Soak(soak::Arguments),
    Teller(teller::Arguments),
    Torture(torture::Arguments),
    Waiting(waiting::Arguments),
    WithRslock(with_rslock::Arguments),
    WithZookeeperClient(with_zookeeper_client::Arguments),
}

impl Command {
    pub(crate) fn run(self) -> ExitCode {
        match self {
            Self::Bank(arguments) => bank::run(arguments).report(),
            Self::Beat(arguments) => beat::run(arguments).report(),
            Self::Cancelled(arguments) => cancelled::run(arguments).report(),
            Self::Contender(arguments) => contender::run(arguments).report(),
            Self::Doer(arguments) => doer::run(arguments).report(),
            Self::Faults(arguments) => faults::run(arguments).report(),
            Self::Fight(arguments) => fight::run(arguments).report(),
            Self::Foreign(arguments) => foreign::run(arguments).report(),
            Self::ForeignRelease(arguments) => foreign_release::run(arguments).report(),
            Self::Handover(arguments) => handover::run(arguments).report(),
            Self::Inside(arguments) => inside::run(arguments).report(),
            Self::Once(arguments) => once::run(arguments).report(),
            Self::Primitives(arguments) => primitives::run(arguments).report(),
            Self::Puppet(arguments) => puppet::run(arguments).report(),
            Self::QuorumDead(arguments) => quorum_dead::run(arguments).report(),
            Self::Resident(arguments) => resident::run(arguments).report(),
            Self::Soak(arguments) => soak::run(arguments).report(),
            Self::Teller(arguments) => teller::run(arguments).report(),
            Self::Torture(arguments) => torture::run(arguments).report(),
            Self::Waiting(arguments) => waiting::run(arguments).report(),
            Self::WithRslock(arguments) => with_rslock::run(arguments).report(),
            Self::WithZookeeperClient(arguments) => with_zookeeper_client::run(arguments).report(),
        }
    }
}
