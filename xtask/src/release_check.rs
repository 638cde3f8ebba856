//! `cargo xtask release-check`: fails if a published result is missing.

use crate::Result;
use crate::bench::SPEED;
use crate::ledger::{self, PAGE};
use crate::sources::{self, Files};
use crate::workspace::Workspace;

pub(crate) fn run() -> Result<bool> {
    let problems = incomplete(&sources::read(&Workspace::load(false)?.workspace_root)?);
    problems.iter().for_each(|problem| println!("{problem}"));
    if problems.is_empty() {
        println!("{PAGE} and {SPEED} are complete");
    }
    Ok(problems.is_empty())
}

/// Returns one message for each incomplete page.
fn incomplete(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    let missing = ledger::missing(files.get(PAGE).map_or("", String::as_str)).join(", ");
    if !missing.is_empty() {
        problems.push(format!("{PAGE} has no result for: {missing}. Run `cargo xtask nightly`."));
    }
    if files.get(SPEED).is_none_or(|page| page.contains("not measured")) {
        problems.push(format!("{SPEED} is incomplete. Run `cargo xtask bench` on a quiet machine."));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_results_are_reported() {
        let problems = incomplete(&Files::new());
        assert_eq!(problems.len(), 2);
        assert!(ledger::PROVEN.iter().all(|proven| problems[0].contains(proven.name)));
        assert_eq!(incomplete(&sources::fixture(&[(SPEED, "| 1 ms |")])).len(), 1);
        assert_eq!(incomplete(&sources::fixture(&[(SPEED, "| **not measured** |")])).len(), 2);
    }
}
