//! Long runs of the harness, the simulation and the models.

use std::process::Command;

use super::Proof;
use crate::Result;

/// Runs each `leasehold-harness` command line, for `seconds` unless the user chose a duration.
pub(super) fn run(proof: &mut Proof, lines: &[&str], seconds: Option<u64>) -> Result<bool> {
    let program = proof.build("leasehold-harness", "leasehold-harness")?;
    let mut good = true;
    for line in lines {
        let mut command = Command::new(&program);
        command.args(line.split(' ')).args(["--seed", &proof.seed.to_string()]);
        if let Some(default) = seconds {
            command.args(["--seconds", &proof.seconds.unwrap_or(default).to_string()]);
        }
        good &= proof.run(&mut command)?;
    }
    Ok(good)
}

pub(super) fn models(proof: &mut Proof) -> Result<bool> {
    let mut command = Command::new(proof.build("leasehold-models", "leasehold-models")?);
    // The short form still needs enough random steps to reach every expected state with any seed.
    let short = proof.seconds.is_some_and(|seconds| seconds < 600);
    let (states, steps) = if short { ("200000", "10000000") } else { ("2000000", "100000000") };
    command.args(["--states", states, "--steps", steps, "--seed", &proof.seed.to_string()]);
    proof.run(&mut command)
}

pub(super) fn simulation(proof: &mut Proof) -> Result<bool> {
    let mut command = Command::new(proof.build("leasehold-simulation", "leasehold-simulation")?);
    command.args(["--seed", &proof.seed.to_string()]);
    match proof.seconds {
        Some(seconds) => command.args(["--seconds", &seconds.to_string()]),
        None => command.args(["--stories", "10000"]),
    };
    proof.run(&mut command)
}

pub(super) fn mutants(proof: &mut Proof) -> Result<bool> {
    proof.run(Command::new("cargo").args(["xtask", "test", "--full", "build", "mutants"]))
}
