//! The parts that are one cargo command each.

use std::time::Duration;

use crate::Result;
use crate::command::CommandLine;
use crate::context::Session;

/// Includes the build.
const TIME_LIMIT: Duration = Duration::from_secs(1800);

fn run(session: &mut Session<'_>, cargo: &str) -> Result<()> {
    session.run_checked(&CommandLine::cargo(cargo).timeout(TIME_LIMIT)).map(drop)
}

pub(super) fn doctests(session: &mut Session<'_>) -> Result<()> {
    run(session, "test --workspace --all-features --no-fail-fast --doc")
}

pub(super) fn models(session: &mut Session<'_>) -> Result<()> {
    run(session, "run --profile quick --quiet -p leasehold-models -- --states 200000 --steps 1000000")
}

pub(super) fn simulation(session: &mut Session<'_>) -> Result<()> {
    run(session, "run --profile quick --quiet -p leasehold-simulation -- --stories 500")
}
