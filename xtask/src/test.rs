//! `cargo xtask test`: runs the parts of one tier.

mod with_lints;

use crate::Result;
use crate::context::{Context, Tier};
use crate::parts::runner::STORES;
use crate::parts::{self, Part, TESTS, sequence};

const HELP_FOOTER: &str = "\
Parts start in the order above. Servers download in the background. Two parts run at a time from doctests to programs, and from java to http. Each logs to target/xtask/PART.log, and a failure shows the command that repeats it. \
Attributes in the tests' source assign them to tiers; target/xtask/tests.times.tsv lists the ids of the last run.";

/// Runs the tests.
#[derive(Debug, clap::Args)]
#[command(after_long_help = HELP_FOOTER)]
pub(crate) struct Args {
    /// Parts to run [default: all parts of the tier]
    #[arg(value_name = "PART", value_parser = parts::names(TESTS))]
    parts: Vec<String>,
    /// Only unit tests and SQLite, compiled incrementally
    #[arg(long, conflicts_with_all = ["full", "store"])]
    quick: bool,
    /// Also slow tests, all mutants, models, long simulations and every server version
    #[arg(long)]
    full: bool,
    /// Only the tests of this store
    #[arg(long, value_name = "NAME", value_parser = STORES)]
    store: Option<String>,
    /// Only the tests, or the checks of `platforms`, whose id contains this text; builds only their targets; may be repeated
    #[arg(long, value_name = "TEXT")]
    filter: Vec<String>,
    /// Tests the code that macOS runs, by compiling the workspace with `--cfg leasehold_portable`
    #[arg(long)]
    portable: bool,
    /// Also the lints, at idle priority while the tests wait; only with the whole default tier
    #[arg(long, conflicts_with_all = ["parts", "quick", "full", "store", "filter", "portable"])]
    lint: bool,
    /// Fails if anything is skipped
    #[arg(long)]
    strict: bool,
    /// Lists the parts, each with its smallest tier, and runs none
    #[arg(long)]
    list: bool,
    /// Maximum number of parallel tests [default: five per processor]
    #[arg(long, value_name = "N")]
    test_threads: Option<usize>,
}

impl Args {
    fn tier(&self) -> Tier {
        match (self.quick, self.full) {
            (true, _) => Tier::Quick,
            (_, true) => Tier::Full,
            _ => Tier::Default,
        }
    }

    fn selects(&self, part: &Part) -> bool {
        if !self.parts.is_empty() {
            self.parts.iter().any(|name| name == part.name)
        } else if !self.filter.is_empty() {
            matches!(part.name, "build" | "tests")
        } else {
            part.is_in(self.tier())
                && (part.per_store || self.store.is_none())
                && (part.is_portable || !self.portable)
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    if args.list {
        parts::print(TESTS);
        return Ok(true);
    }
    let selected: Vec<&Part> = TESTS.iter().filter(|part| args.selects(part)).collect();
    if let Some(part) = selected.iter().find(|part| args.portable && !part.is_portable) {
        return Err(format!("the part {} does not take --portable", part.name).into());
    }
    let context = Context {
        store: args.store.clone(),
        filter: args.filter.clone(),
        portable: args.portable,
        threads: args.test_threads,
        ..Context::new(args.tier())?
    };
    if args.lint {
        return with_lints::run(&selected, &context, args.strict);
    }
    sequence::run(&selected, &context, args.strict)
}
