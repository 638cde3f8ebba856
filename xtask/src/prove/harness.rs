//! Long runs of the harness, the simulation and the models.

use std::process::Command;

use super::Job;
use crate::Result;

/// Runs each `leasehold-harness` command line, for `seconds` unless the user chose a duration.
pub(super) fn run(job: &mut Job, lines: &[&str], seconds: Option<u64>) -> Result<bool> {
    let program = job.build("leasehold-harness", "leasehold-harness")?;
    let mut passed = true;
    for line in lines {
        let mut command = Command::new(&program);
        command.args(line.split(' ')).args(["--seed", &job.seed.to_string()]);
        if let Some(default) = seconds {
            command.args(["--seconds", &job.seconds.unwrap_or(default).to_string()]);
        }
        passed &= job.run(&mut command)?;
    }
    Ok(passed)
}

pub(super) fn models(job: &mut Job) -> Result<bool> {
    let mut command = Command::new(job.build("leasehold-models", "leasehold-models")?);
    // The short form still needs enough random steps to reach every expected state with any seed.
    let short = job.seconds.is_some_and(|seconds| seconds < 600);
    let (states, steps) = if short { ("200000", "10000000") } else { ("2000000", "100000000") };
    command.args(["--states", states, "--steps", steps, "--seed", &job.seed.to_string()]);
    job.run(&mut command)
}

pub(super) fn simulation(job: &mut Job) -> Result<bool> {
    let mut command = Command::new(job.build("leasehold-simulation", "leasehold-simulation")?);
    command.args(["--seed", &job.seed.to_string()]);
    match job.seconds {
        Some(seconds) => command.args(["--seconds", &seconds.to_string()]),
        None => command.args(["--stories", "10000"]),
    };
    job.run(&mut command)
}

pub(super) fn job_simulation(job: &mut Job) -> Result<bool> {
    let mut command = Command::new(job.build("leasehold-simulation", "leasehold-simulation")?);
    command.args(["--jobs", "--seed", &job.seed.to_string()]);
    match job.seconds {
        Some(seconds) => command.args(["--seconds", &seconds.to_string()]),
        None => command.args(["--stories", "350"]),
    };
    job.run(&mut command)
}

pub(super) fn mutants(job: &mut Job) -> Result<bool> {
    job.run(Command::new("cargo").args(["xtask", "test", "--full", "build", "mutants"]))
}
