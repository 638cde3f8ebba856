//! The part `simulation`: simulated hosts fight for locks, whatever befalls them, and what is promised holds.

use crate::Result;
use crate::command::Line;
use crate::context::Session;

/// So many stories, each by a seed of its own.
const STORIES: &str = "500";

pub(super) fn run(session: &mut Session<'_>) -> Result<()> {
    // Built for speed, which takes as long as that saves with so many.
    let line = Line::cargo("run --profile quick --quiet").args(["-p", "leasehold-simulation", "--"]);
    session.must(&line.args(["--stories", STORIES]))?;
    Ok(())
}
