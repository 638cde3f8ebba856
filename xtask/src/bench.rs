//! `cargo xtask bench`: benchmarks Leasehold and other libraries, and writes `testing/bench`.

use std::process::Command;

use crate::Result;
use crate::job::{Job, run_job};

pub(crate) const SPEED: &str = "testing/bench/README.md";
/// What every run builds, whichever parts it has. The selected packages decide the features of dependencies, so another
/// selection would compile nearly everything again.
const PACKAGES: &str = "leasehold-bench leasehold-cli leasehold-java leasehold-node leasehold-python";

/// Benchmarks each implementation in turn. Run it on an otherwise idle machine
///
/// The peers need Go, npm, a JDK and Maven. If `BENCH_BASELINE` is the path of `leasehold-bench` in another
/// checkout, that build is also measured, with its own command and packages, and no page is written.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Measures only these parts, or groups such as `trips`; writes no page without --publish
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<String>,
    /// Replaces the results of these parts in the page, and keeps the others
    #[arg(long, requires = "only")]
    publish: bool,
    /// Rounds per implementation, shared among three starts of its process
    #[arg(long, value_name = "N", default_value_t = 6)]
    rounds: u32,
    /// Shortest length of a round, in milliseconds
    #[arg(long, value_name = "N", default_value_t = 1000)]
    millis: u32,
    /// The longest warm-up of each start of a JVM, in seconds
    #[arg(long, value_name = "N", default_value_t = 120)]
    jvm_warm_up: u32,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let work = |job: &mut Job| {
        let tools = job.tools()?;
        let program = job.build_as_installed(PACKAGES, "leasehold-bench")?;
        let mut command = Command::new(program);
        tools.add_to_path(&mut command)?;
        command.args(["--rounds", &args.rounds.to_string(), "--millis", &args.millis.to_string()]);
        command.args(["--jvm-warm-up", &args.jvm_warm_up.to_string()]);
        if std::env::var_os("BENCH_BASELINE").is_some() {
            job.log("the page will not be written, because it has no comparison with a baseline")?;
        } else if args.only.is_empty() || args.publish {
            // No figure depends on the seed.
            let about: Vec<_> = job.conditions.split(", ").filter(|it| !it.starts_with("seed ")).collect();
            let about = format!("{}, `release` profile", about.join(", "));
            command.args(["--out", SPEED, "--about", &about]);
        }
        if !args.only.is_empty() {
            command.args(["--only", &args.only.join(",")]);
        }
        job.run(&mut command)
    };
    run_job("bench", "The speed of Leasehold and other libraries", (None, None, &args.only), work)
}
