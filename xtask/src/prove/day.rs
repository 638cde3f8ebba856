//! `prove day`: runs `examples/day`, which checks `leasehold history` against what actually happened.

use std::process::Command;

use super::{Proof, own_settings};
use crate::Result;
use crate::servers::{Need, Tools};

/// The programs needed to run the whole example.
const NEEDS: &[Need] = &[
    Need { tool: "cc", package: "gcc", uses: "compiles the clock of a host" },
    Need { tool: "ip", package: "iproute2", uses: "makes the network" },
    Need { tool: "postgres", package: "postgresql", uses: "keeps the locks of payments" },
    Need { tool: "python3", package: "python3", uses: "runs the day" },
    Need { tool: "redis-server", package: "redis-server", uses: "keeps all other locks" },
    Need { tool: "unshare", package: "util-linux", uses: "makes the hosts" },
];
/// Builds like the tests that run the example, to reuse their artifacts. Nothing is timed here.
const BUILD: [&str; 6] = ["test", "--quiet", "--workspace", "--all-features", "--test=command", "--no-run"];

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let tools = Tools::these(NEEDS, &proof.workspace.target_directory);
    for missing in tools.missing() {
        proof.say(&format!("NOT RUN    what needs {missing}"))?;
    }
    if !proof.run(Command::new("cargo").args(BUILD))? {
        return Err("leasehold does not build".into());
    }
    let mut day = Command::new("python3");
    day.arg("examples/day/day.py").arg(proof.workspace.target_directory.join("debug").join("leasehold"));
    for name in own_settings() {
        day.env_remove(name);
    }
    tools.lend(&mut day)?;
    Ok(proof.run(&mut day)? && tools.missing().is_empty())
}
