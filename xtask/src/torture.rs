//! `cargo xtask torture`: injects every known fault into a store, for a given duration.

use std::process::Command;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use jiff::SignedDuration;

use crate::job::{Job, run_job};
use crate::{Result, ledger};

/// Injects every known fault into a store, and reports the results.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Stores to test, in order
    #[arg(long, required = true, value_parser = PossibleValuesParser::new(stores()))]
    store: Vec<String>,
    /// Duration per store
    #[arg(long = "for", value_name = "DUR", default_value = "10m")]
    duration: SignedDuration,
    /// The random seed, to repeat a run
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Number of faults to run in parallel, each on its own servers
    #[arg(long, value_name = "N", default_value_t = 2)]
    at_once: u32,
}

/// Returns the stores that have a torture row in `testing/RESULTS.md`.
fn stores() -> impl Iterator<Item = &'static str> {
    ledger::PROVEN.iter().filter_map(|proven| proven.name.strip_prefix("torture "))
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let duration = Duration::try_from(args.duration)?.as_secs().max(1);
    let mut all_passed = true;
    for store in &args.store {
        let work = |job: &mut Job| {
            let tools = job.tools()?;
            let program = job.build_test_program("leasehold-harness")?;
            // The MySQL store has two servers, which share the time.
            let servers = if store == "mysql" { vec!["mariadb", "mysql"] } else { vec![store.as_str()] };
            let seconds = duration.div_ceil(servers.len() as u64).to_string();
            let mut passed = true;
            for server in servers {
                let mut command = Command::new(&program);
                tools.add_to_path(&mut command)?;
                command.args(["torture", server, "--seconds", &seconds, "--seed", &job.seed.to_string()]);
                passed &= job.run(command.args(["--at-once", &args.at_once.to_string()]))?;
            }
            Ok(passed)
        };
        let about = "Every known fault in turn, while clients contend for locks";
        all_passed &= run_job(&format!("torture {store}"), about, (Some(duration), args.seed, &[]), work)?;
    }
    Ok(all_passed)
}
