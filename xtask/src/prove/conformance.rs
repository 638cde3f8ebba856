//! `prove conformance`: runs many more random operations on each store, with new seeds for each batch.

use std::process::{Command, Stdio};
use std::time::Duration;

use crate::Result;
use crate::job::Job;
use crate::stopwatch::Stopwatch;
use crate::tally::Tally;

/// Number of batches, unless a duration is given.
const BATCHES: u64 = 10;
/// Rounds per batch. Kept small because the suite treats a case that runs for minutes as hung.
const ROUNDS: u64 = 60;
/// Name filter for the randomized cases.
const RANDOM_FILTER: &str = "random";

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let stopwatch = Stopwatch::start();
    let mut batch = 0;
    while match job.seconds {
        Some(seconds) => batch == 0 || stopwatch.elapsed() < Duration::from_secs(seconds),
        None => batch < BATCHES,
    } {
        // Round `n` of a batch uses the batch's seed plus `n`.
        if !run_batch(job, &[RANDOM_FILTER], ROUNDS, job.seed.wrapping_add(batch * ROUNDS))? {
            return Ok(false);
        }
        batch += 1;
    }
    job.log(&format!("rounds     {} on each store", batch * ROUNDS))?;
    Ok(true)
}

fn run_batch(job: &mut Job, cases: &[&str], rounds: u64, seed: u64) -> Result<bool> {
    let mut command = Command::new("cargo");
    // Use `cargo test`, which shows the suite's output about its rounds.
    command.args([
        "test",
        "--quiet",
        "--workspace",
        "--all-features",
        "--no-fail-fast",
        "--test",
        "conformance",
    ]);
    job.tools()?.add_to_path(&mut command)?;
    command.arg("--").args(cases).current_dir(job.root()).stdin(Stdio::null());
    command.env("LEASEHOLD_ROUNDS", rounds.to_string()).env("LEASEHOLD_SEED", seed.to_string());
    let output = command.output()?;
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let tally = Tally::parse(&text);
    job.log(&format!("from seed {seed}: {tally}"))?;
    if output.status.success() && tally.passed > 0 {
        return Ok(true);
    }
    job.log(&text)?;
    Ok(false)
}
