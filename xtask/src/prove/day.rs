//! The workload `day`: runs `examples/day`, which checks `leasehold history` against what actually happened.

use std::process::Command;

use crate::Result;
use crate::job::{Job, leasehold_env_vars};
use crate::servers::{Requirement, Tools};

/// The programs needed to run the whole example.
const REQUIREMENTS: &[Requirement] = &[
    Requirement { tool: "cc", package: "gcc", purpose: "compiles the fake clock" },
    Requirement { tool: "ip", package: "iproute2", purpose: "sets up the network" },
    Requirement { tool: "postgres", package: "postgresql", purpose: "stores the payment locks" },
    Requirement { tool: "python3", package: "python3", purpose: "runs the example" },
    Requirement { tool: "redis-server", package: "redis-server", purpose: "stores all other locks" },
    Requirement { tool: "unshare", package: "util-linux", purpose: "creates the simulated hosts" },
];
/// Builds like the tests that run the example, to reuse their artifacts. Nothing is timed here.
const BUILD_ARGS: [&str; 6] =
    ["test", "--quiet", "--workspace", "--all-features", "--test=command", "--no-run"];

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let tools = Tools::provide_only(REQUIREMENTS, &job.workspace.target_directory);
    for missing in tools.missing() {
        job.log(&format!("missing    {missing}"))?;
    }
    if !job.run(Command::new("cargo").args(BUILD_ARGS))? {
        return Err("leasehold does not build".into());
    }
    let mut day = Command::new("python3");
    day.arg("examples/day/day.py").arg(job.workspace.target_directory.join("debug").join("leasehold"));
    for name in leasehold_env_vars() {
        day.env_remove(name);
    }
    tools.add_to_path(&mut day)?;
    Ok(job.run(&mut day)? && tools.missing().is_empty())
}
