//! `cargo xtask bench`: benchmarks Leasehold, other libraries and a raw socket, and writes `docs/bench`.

use std::process::Command;

use crate::prove::{Job, run_job};
use crate::{Result, servers};

pub(crate) const SPEED: &str = "docs/bench/README.md";
/// The part that counts instructions, and the server that it needs beside the default one.
const COUNTED: (&str, &str) = ("instructions", "redis-8.8");
/// The parts that need a package beside the benchmark's own.
const PACKAGES: [(&str, &str); 4] = [
    ("http", "leasehold-cli"),
    ("dashboard", "leasehold-cli"),
    ("java", "leasehold-java"),
    ("python", "leasehold-python"),
];

/// Benchmarks each implementation in turn. Run it on an otherwise idle machine
///
/// The parts `peers`, `delay` and `java` need Go, a JDK and Maven, and `instructions` needs Valgrind.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Measures only these parts; writes no page without --publish
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<String>,
    /// Replaces the sections of these parts in the page, and keeps the others
    #[arg(long, requires = "only")]
    publish: bool,
    /// Rounds per implementation
    #[arg(long, value_name = "N", default_value_t = 5)]
    rounds: u32,
    /// Length of a round, in milliseconds
    #[arg(long, value_name = "N", default_value_t = 1000)]
    millis: u32,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let runs = |part: &str| args.only.is_empty() || args.only.iter().any(|name| name == part);
    let work = |job: &mut Job| {
        let tools = job.tools()?;
        let (part, version) = COUNTED;
        if runs(part)
            && let Err(error) = servers::provide_version(version, job.target())
        {
            job.log(&format!("missing    {error}"))?;
        }
        let mut packages = vec!["leasehold-bench"];
        packages.extend(PACKAGES.into_iter().filter_map(|(part, package)| runs(part).then_some(package)));
        packages.dedup();
        let program = job.build(&packages.join(" "), "leasehold-bench")?;
        let mut command = Command::new(program);
        tools.add_to_path(&mut command)?;
        command.args(["--rounds", &args.rounds.to_string(), "--millis", &args.millis.to_string()]);
        if args.only.is_empty() || args.publish {
            command.args(["--out", SPEED, "--about", &job.conditions]);
        }
        if !args.only.is_empty() {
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
