//! `prove foreign`: third-party clients contend with Leasehold for 30 s each on each server type, using
//! release builds.

use std::process::Command;

use super::Proof;
use crate::Result;

const SECONDS: u64 = 30;
/// The server setups: one server of each type, and a five-node quorum.
const GROUNDS: &[&str] = &["redis", "quorum", "zookeeper", "etcd"];

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let tools = proof.tools()?;
    for (tool, words) in [("python3", "--version"), ("node", "--version"), ("java", "--version")] {
        let output = Command::new(tool).arg(words).output();
        let said = output.map_or_else(
            |error| error.to_string(),
            |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        );
        proof.say(&format!("{tool:<10} {said}"))?;
    }
    proof.build("leasehold-cli", "leasehold")?;
    let program = proof.build("leasehold-harness", "leasehold-harness")?;
    let seconds = proof.seconds.unwrap_or(SECONDS).to_string();
    let mut command = Command::new(program);
    command.args(["foreign", "--seconds", &seconds]);
    tools.lend(&mut command)?;
    // An unavailable client counts as a failure, because nothing was verified.
    let mut all = true;
    for ground in GROUNDS {
        let mut on_it = Command::new(command.get_program());
        on_it.args(command.get_args()).args(["--on", ground]);
        for (name, value) in command.get_envs() {
            on_it.env(name, value.unwrap_or_default());
        }
        all &= proof.run(&mut on_it)?;
    }
    Ok(all)
}
