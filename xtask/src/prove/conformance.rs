//! `prove conformance`: runs many more random operations on each store, with new seeds for each batch.

use std::process::{Command, Stdio};
use std::time::Duration;

use super::Proof;
use crate::Result;
use crate::stopwatch::Stopwatch;
use crate::tally::Tally;

/// Number of batches, unless a duration is given.
const GOES: u64 = 10;
/// Rounds per batch. Kept small because the suite treats a case that runs for minutes as hung.
const ROUNDS: u64 = 60;
/// Name filter for the randomized cases.
const RANDOM: &str = "random";

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let watch = Stopwatch::start();
    let mut go = 0;
    while match proof.seconds {
        Some(seconds) => go == 0 || watch.elapsed() < Duration::from_secs(seconds),
        None => go < GOES,
    } {
        // Round `n` of a batch uses the batch's seed plus `n`.
        if !one_go(proof, &[RANDOM], ROUNDS, proof.seed.wrapping_add(go * ROUNDS))? {
            return Ok(false);
        }
        go += 1;
    }
    proof.say(&format!("rounds     {} on each store", go * ROUNDS))?;
    Ok(true)
}

fn one_go(proof: &mut Proof, cases: &[&str], rounds: u64, seed: u64) -> Result<bool> {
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
    proof.tools()?.lend(&mut command)?;
    command.arg("--").args(cases).current_dir(proof.root()).stdin(Stdio::null());
    command.env("LEASEHOLD_ROUNDS", rounds.to_string()).env("LEASEHOLD_SEED", seed.to_string());
    let output = command.output()?;
    let said =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let tally = Tally::of(&said);
    proof.say(&format!("from seed {seed}: {tally}"))?;
    if output.status.success() && tally.passed > 0 {
        return Ok(true);
    }
    proof.say(&said)?;
    Ok(false)
}
