//! Long runs of the models, the simulations and the mutants.

use std::process::Command;

use crate::Result;
use crate::job::Job;

pub(super) fn models(job: &mut Job) -> Result<bool> {
    let mut command = Command::new(job.build_test_program("leasehold-models")?);
    // The short form still needs enough random steps to reach every expected state with any seed.
    let short = job.seconds.is_some_and(|seconds| seconds < 600);
    let (states, steps) = if short { ("200000", "10000000") } else { ("2000000", "100000000") };
    command.args(["--states", states, "--steps", steps, "--seed", &job.seed.to_string()]);
    job.run(&mut command)
}

pub(super) fn simulation(job: &mut Job) -> Result<bool> {
    let mut command = Command::new(job.build_test_program("leasehold-simulation")?);
    command.args(["--seed", &job.seed.to_string()]);
    match job.seconds {
        Some(seconds) => command.args(["--seconds", &seconds.to_string()]),
        None => command.args(["--scenarios", "10000"]),
    };
    job.run(&mut command)
}

/// Runs each kind of scenario in turn. The kinds share the time.
pub(super) fn job_simulation(job: &mut Job) -> Result<bool> {
    const KINDS: [&[&str]; 4] =
        [&["--jobs"], &["--jobs", "--schedulers"], &["--jobs", "--operators"], &["--jobs", "--alerts"]];
    let program = job.build_test_program("leasehold-simulation")?;
    let mut passed = true;
    for flags in KINDS {
        let mut command = Command::new(&program);
        command.args(flags).args(["--seed", &job.seed.to_string()]);
        match job.seconds {
            Some(seconds) => command.args(["--seconds", &seconds.div_ceil(KINDS.len() as u64).to_string()]),
            None => command.args(["--scenarios", "350"]),
        };
        passed &= job.run(&mut command)?;
    }
    Ok(passed)
}

pub(super) fn mutants(job: &mut Job) -> Result<bool> {
    job.run(Command::new("cargo").args(["xtask", "test", "--full", "build", "mutants"]))
}
