//! `leasehold-harness SUBCOMMAND`: every program of the harness, in one binary so that it is linked once.

mod commands;

use std::process::ExitCode;

use clap::Parser as _;

fn main() -> ExitCode {
    commands::Command::parse().run()
}
