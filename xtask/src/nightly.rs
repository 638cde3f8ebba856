//! `cargo xtask nightly`: runs every test that has a row in `testing/RESULTS.md`, in turn.

use std::process::Command;

use crate::Result;
use crate::ledger::{PROVEN, Proven};

/// Runs every test that has a row in testing/RESULTS.md; takes most of a night.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The random seed, to repeat a run
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let mut failed = Vec::new();
    for proven in PROVEN {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments(proven));
        command.args(args.seed.iter().flat_map(|seed| ["--seed".to_owned(), seed.to_string()]));
        if !command.status()?.success() {
            failed.push(proven.name);
        }
    }
    println!(
        "{}",
        if failed.is_empty() { "all passed".to_owned() } else { format!("FAILED: {}", failed.join(", ")) }
    );
    Ok(failed.is_empty())
}

/// Returns the xtask arguments that run a job.
fn arguments(proven: &Proven) -> Vec<String> {
    let seconds = proven.seconds;
    let line = match proven.name.split_once(' ') {
        Some((torture, store)) => format!("{torture} --store {store} --for {seconds}s"),
        None if seconds == 0 => format!("prove {}", proven.name),
        None => format!("prove {} --seconds {seconds}", proven.name),
    };
    line.split(' ').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_line_parses() {
        for proven in PROVEN {
            let arguments = [vec!["cargo xtask".to_owned()], arguments(proven)].concat();
            <crate::Cli as clap::Parser>::try_parse_from(&arguments)
                .unwrap_or_else(|error| panic!("{arguments:?}: {error}"));
        }
    }
}
