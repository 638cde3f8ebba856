//! `prove interop`: third-party clients contend with Leasehold for 30 s each on each server type, using
//! release builds.

use std::process::Command;

use crate::Result;
use crate::job::Job;

const DEFAULT_SECONDS: u64 = 30;
/// The server setups: one server of each type, and a five-node quorum.
const SETUPS: &[&str] = &["redis", "quorum", "zookeeper", "etcd"];

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let tools = job.tools()?;
    for tool in ["python3", "node", "java"] {
        let output = Command::new(tool).arg("--version").output();
        let version = output.map_or_else(
            |error| error.to_string(),
            |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        );
        job.log(&format!("{tool:<10} {version}"))?;
    }
    job.build_test_program("leasehold")?;
    let program = job.build_test_program("leasehold-harness")?;
    let seconds = job.seconds.unwrap_or(DEFAULT_SECONDS).to_string();
    // An unavailable client counts as a failure, because nothing was verified.
    let mut passed = true;
    for setup in SETUPS {
        let mut command = Command::new(&program);
        command.args(["interop", "--seconds", &seconds, "--on", setup]);
        tools.add_to_path(&mut command)?;
        passed &= job.run(&mut command)?;
    }
    Ok(passed)
}
