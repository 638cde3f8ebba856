//! `cargo xtask lint`: checks the source without running it.

use crate::Result;
use crate::context::{Context, Tier};
use crate::parts::{self, LINTS, Part, sequence};

/// Runs the lints.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Each part logs to target/xtask/PART.log.")]
pub(crate) struct Args {
    /// Parts to run [default: all parts of the tier]
    #[arg(value_name = "PART", value_parser = parts::names(LINTS))]
    parts: Vec<String>,
    /// Also the API documentation, the book and the benchmark's peers
    #[arg(long)]
    full: bool,
    /// Lets Clippy check the code that macOS runs, with `--cfg leasehold_portable`
    #[arg(long)]
    portable: bool,
    /// Fails if anything is skipped
    #[arg(long)]
    strict: bool,
    /// Lists the parts, each with its smallest tier, and runs none
    #[arg(long)]
    list: bool,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    if args.list {
        parts::print(LINTS);
        return Ok(true);
    }
    let tier = if args.full { Tier::Full } else { Tier::Default };
    let is_selected = |part: &&Part| {
        if args.parts.is_empty() { part.is_in(tier) } else { args.parts.iter().any(|name| name == part.name) }
    };
    let selected: Vec<&Part> = LINTS.iter().filter(is_selected).collect();
    let context = Context { portable: args.portable, ..Context::new(tier)? };
    sequence::run(&selected, &context, args.strict)
}
