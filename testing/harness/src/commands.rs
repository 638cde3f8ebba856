//! The subcommands: long runs for `cargo xtask prove` and `measure`, and the child processes that workloads start.
//!
//! The variant names are the subcommand names, which `xtask` and the workloads use.

mod application;
mod bank;
mod bank_worker;
mod cancelled;
mod contender;
mod contention;
mod critical_section;
mod exiting;
mod faults;
mod handoff;
mod heartbeat;
mod interop;
mod interop_release;
mod lock_process;
mod once;
mod once_worker;
mod pressure;
mod pressure_rate;
mod pressure_victim;
mod primitives;
mod quorum_dead;
mod readme_sample;
mod scenario;
mod soak;
mod soak_worker;
mod torture;
mod waiting;
mod with_rslock;
mod with_stores;
mod with_zookeeper_client;

use std::process::{ExitCode, Termination as _};

use clap::Parser;

/// Workloads, chaos tests and their child processes, for the tests of Leasehold.
#[derive(Debug, Parser)]
pub(crate) enum Command {
    /// Runs a generated application for each line of input.
    Application,
    Bank(bank::Arguments),
    BankWorker(bank_worker::Arguments),
    Cancelled(cancelled::Arguments),
    Contender(contender::Arguments),
    Contention(contention::Arguments),
    CriticalSection(critical_section::Arguments),
    Exiting(exiting::Arguments),
    Faults(faults::Arguments),
    Handoff(handoff::Arguments),
    Heartbeat(heartbeat::Arguments),
    Interop(interop::Arguments),
    InteropRelease(interop_release::Arguments),
    LockProcess(lock_process::Arguments),
    Once(once::Arguments),
    OnceWorker(once_worker::Arguments),
    Pressure(pressure::Arguments),
    PressureRate(pressure_rate::Arguments),
    PressureVictim(pressure_victim::Arguments),
    Primitives(primitives::Arguments),
    QuorumDead(quorum_dead::Arguments),
    /// Runs the Rust guide's first sample for each line of input.
    ReadmeSample,
    Scenario(scenario::Arguments),
    Soak(soak::Arguments),
    SoakWorker(soak_worker::Arguments),
    Torture(torture::Arguments),
    Waiting(waiting::Arguments),
    WithRslock(with_rslock::Arguments),
    WithStores(with_stores::Arguments),
    WithZookeeperClient(with_zookeeper_client::Arguments),
}

impl Command {
    pub(crate) fn run(self) -> ExitCode {
        match self {
            Self::Application => application::run().report(),
            Self::Bank(arguments) => bank::run(arguments).report(),
            Self::BankWorker(arguments) => bank_worker::run(arguments).report(),
            Self::Cancelled(arguments) => cancelled::run(arguments).report(),
            Self::Contender(arguments) => contender::run(arguments).report(),
            Self::Contention(arguments) => contention::run(arguments).report(),
            Self::CriticalSection(arguments) => critical_section::run(arguments).report(),
            Self::Exiting(arguments) => exiting::run(arguments).report(),
            Self::Faults(arguments) => faults::run(arguments).report(),
            Self::Handoff(arguments) => handoff::run(arguments).report(),
            Self::Heartbeat(arguments) => heartbeat::run(arguments).report(),
            Self::Interop(arguments) => interop::run(arguments).report(),
            Self::InteropRelease(arguments) => interop_release::run(arguments).report(),
            Self::LockProcess(arguments) => lock_process::run(arguments).report(),
            Self::Once(arguments) => once::run(arguments).report(),
            Self::OnceWorker(arguments) => once_worker::run(arguments).report(),
            Self::Pressure(arguments) => pressure::run(arguments).report(),
            Self::PressureRate(arguments) => pressure_rate::run(arguments).report(),
            Self::PressureVictim(arguments) => pressure_victim::run(arguments).report(),
            Self::Primitives(arguments) => primitives::run(arguments).report(),
            Self::QuorumDead(arguments) => quorum_dead::run(arguments).report(),
            Self::ReadmeSample => readme_sample::run().report(),
            Self::Scenario(arguments) => scenario::run(arguments).report(),
            Self::Soak(arguments) => soak::run(arguments).report(),
            Self::SoakWorker(arguments) => soak_worker::run(arguments).report(),
            Self::Torture(arguments) => torture::run(arguments).report(),
            Self::Waiting(arguments) => waiting::run(arguments).report(),
            Self::WithRslock(arguments) => with_rslock::run(arguments).report(),
            Self::WithStores(arguments) => with_stores::run(arguments).report(),
            Self::WithZookeeperClient(arguments) => with_zookeeper_client::run(arguments).report(),
        }
    }
}
