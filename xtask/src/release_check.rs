//! `cargo xtask release-check`: fails if the published results describe older code.

use crate::Result;
use crate::ledger::{self, MEASURED, PAGE, SPEED};
use crate::sources::{self, Files};
use crate::workspace::Workspace;

pub(crate) fn run() -> Result<bool> {
    let problems = outdated(&sources::read(&Workspace::load(false)?.workspace_root)?)?;
    problems.iter().for_each(|problem| println!("{problem}"));
    if problems.is_empty() {
        println!("{PAGE} and {SPEED} describe this code");
    }
    Ok(problems.is_empty())
}

/// Returns one message for each outdated page.
fn outdated(files: &Files) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    let stale = ledger::stale(files)?.join(", ");
    if !stale.is_empty() {
        problems
            .push(format!("{PAGE} has no current result for: {stale}. Run `cargo xtask nightly --stale`."));
    }
    let digest = format!("`{}`", ledger::digest(MEASURED, files)?);
    if !files.get(SPEED).is_some_and(|page| page.contains(&digest) && !page.contains("not measured")) {
        problems.push(format!(
            "{SPEED} is incomplete or describes older code. Run `cargo xtask bench` on a quiet machine."
        ));
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_outdated_results_are_reported() {
        let problems = outdated(&Files::new()).unwrap();
        assert_eq!(problems.len(), 2);
        assert!(ledger::PROVEN.iter().all(|proven| problems[0].contains(proven.name)));
        let current = format!("`{}`", ledger::digest(MEASURED, &Files::new()).unwrap());
        assert_eq!(outdated(&sources::fixture(&[(SPEED, &current)])).unwrap().len(), 1);
        let incomplete = format!("{current} | **not measured** |");
        assert_eq!(outdated(&sources::fixture(&[(SPEED, &incomplete)])).unwrap().len(), 2);
    }
}
