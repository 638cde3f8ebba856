//! Checks each crate's dependencies against the table in ARCHITECTURE.md.

use cargo_metadata::DependencyKind;

use crate::Result;
use crate::sources::Files;
use crate::workspace::Workspace;

const PAGE: &str = "ARCHITECTURE.md";
/// In the last column: any third-party crate is allowed.
const ANY: &str = "what it needs";

pub(super) fn check(workspace: &Workspace, files: &Files) -> Result<Vec<String>> {
    let rows = table(super::required(files, PAGE)?)?;
    let unlisted = workspace.members().filter(|package| rows.iter().all(|[name, ..]| package.name != *name));
    let mut problems: Vec<String> =
        unlisted.map(|package| format!("{PAGE}: the import table has no row for {}", package.name)).collect();
    for [name, ours, ours_for_tests, others] in rows {
        let Some(package) = workspace.member(name) else {
            problems.push(format!("{PAGE}: the import table lists {name}, which does not exist"));
            continue;
        };
        for dependency in &package.dependencies {
            let is_in =
                |cell: &str| cell.split(',').any(|name| name.trim_matches([' ', '`']) == dependency.name);
            let for_tests = dependency.kind == DependencyKind::Development;
            let allowed = match workspace.member(&dependency.name) {
                Some(_) => is_in(ours) || (for_tests && is_in(ours_for_tests)),
                None => for_tests || others == ANY || is_in(others),
            };
            if !allowed {
                problems
                    .push(format!("{PAGE}: the import table does not let {name} use {}", dependency.name));
            }
        }
    }
    Ok(problems)
}

/// Returns the rows of the table whose first column is headed `crate`.
fn table(page: &str) -> Result<Vec<[&str; 4]>> {
    let lines = page.lines().skip_while(|line| !line.starts_with("| crate |")).skip(2);
    let rows = lines.take_while(|line| line.starts_with('|')).map(|line| {
        let cells: Vec<&str> =
            line.trim_matches('|').split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        cells.try_into().map_err(|_| format!("{PAGE}: expected four cells: {line}").into())
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_dependencies_that_the_table_does_not_allow() {
        let workspace = Workspace::load(false).unwrap();
        let page = "| crate | a | b | c |\n|---|---|---|---|\n| `gone` | nothing | nothing | nothing |\n\
                    | `leasehold-sqlite` | nothing | `leasehold-core` | `tokio`, `rusqlite` |\n";
        let problems = check(&workspace, &crate::sources::fixture(&[(PAGE, page)])).unwrap().join("\n");
        for reported in ["no row for xtask", "lists gone", "use leasehold-core", "use async-trait"] {
            assert!(problems.contains(reported), "{reported}: {problems}");
        }
        assert!(!problems.contains("use rusqlite") && !problems.contains("use tokio\n"), "{problems}");
    }
}
