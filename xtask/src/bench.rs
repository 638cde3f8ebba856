//! `cargo xtask bench`: benchmarks Leasehold, other libraries and a raw socket, and writes `docs/bench`.

use std::process::Command;

use crate::ledger::{MEASURED, SPEED, digest};
use crate::prove::{Job, run_job};
use crate::{Result, servers, sources};

/// The part that counts instructions, and the server that it needs beside the default one.
const COUNTED: (&str, &str) = ("instructions", "redis-8.8");

/// Benchmarks each implementation in turn. Run it on an otherwise idle machine
///
/// The parts `peers`, `delay` and `java` need Go, a JDK and Maven, and `instructions` needs Valgrind.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Measures only these parts, and writes no page
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<String>,
    /// Rounds per implementation
    #[arg(long, value_name = "N", default_value_t = 5)]
    rounds: u32,
    /// Length of a round, in milliseconds
    #[arg(long, value_name = "N", default_value_t = 1000)]
    millis: u32,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let work = |job: &mut Job| {
        let tools = job.tools()?;
        let (part, version) = COUNTED;
        if (args.only.is_empty() || args.only.iter().any(|name| name == part))
            && let Err(error) = servers::provide_version(version, job.target())
        {
            job.log(&format!("missing    {error}"))?;
        }
        let program =
            job.build("leasehold-bench leasehold-cli leasehold-java leasehold-python", "leasehold-bench")?;
        let mut command = Command::new(program);
        tools.add_to_path(&mut command)?;
        command.args(["--rounds", &args.rounds.to_string(), "--millis", &args.millis.to_string()]);
        if args.only.is_empty() {
            let conditions =
                format!("{}; code `{}`", job.conditions, digest(MEASURED, &sources::read(job.root())?)?);
            command.args(["--out", SPEED, "--about", &conditions]);
        } else {
            command.args(["--only", &args.only.join(",")]);
        }
        job.run(&mut command)
    };
    run_job(
        "bench",
        "Acquire and release performance of Leasehold and other libraries",
        (None, None, &args.only),
        work,
    )
}
