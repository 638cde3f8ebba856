//! Checks each crate's dependencies against the list of those that it may have.

use std::collections::BTreeMap;

use cargo_metadata::DependencyKind;
use serde::Deserialize;

use crate::Result;
use crate::workspace::Workspace;

const LIST: &str = "xtask/allowed-dependencies.toml";

/// What one crate may use. The list's first comment explains the fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct Allowed {
    workspace: Vec<String>,
    in_tests: Vec<String>,
    third_party: Option<Vec<String>>,
}

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    check_against(workspace, &std::fs::read_to_string(workspace.workspace_root.join(LIST))?)
}

fn check_against(workspace: &Workspace, list: &str) -> Result<Vec<String>> {
    let list: BTreeMap<String, Allowed> = toml::from_str(list).map_err(|error| format!("{LIST}: {error}"))?;
    let unlisted = workspace.members().filter(|package| !list.contains_key(package.name.as_str()));
    let mut problems: Vec<String> =
        unlisted.map(|package| format!("{LIST} has no entry for {}", package.name)).collect();
    for (name, allowed) in &list {
        let Some(package) = workspace.member(name) else {
            problems.push(format!("{LIST} lists {name}, which does not exist"));
            continue;
        };
        for dependency in &package.dependencies {
            let is_in = |names: &Vec<String>| names.contains(&dependency.name);
            let for_tests = dependency.kind == DependencyKind::Development;
            let is_allowed = match workspace.member(&dependency.name) {
                Some(_) => is_in(&allowed.workspace) || (for_tests && is_in(&allowed.in_tests)),
                None => for_tests || allowed.third_party.as_ref().is_none_or(is_in),
            };
            if !is_allowed {
                problems.push(format!("{LIST} does not let {name} use {}", dependency.name));
            }
        }
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_dependencies_that_the_list_does_not_allow() {
        let workspace = Workspace::load(false).unwrap();
        let list = r#"
            [gone]
            [leasehold-sqlite]
            in-tests = ["leasehold-core"]
            third-party = ["tokio", "rusqlite"]
        "#;
        let problems = check_against(&workspace, list).unwrap().join("\n");
        for reported in ["no entry for xtask", "lists gone", "use leasehold-core", "use async-trait"] {
            assert!(problems.contains(reported), "{reported}: {problems}");
        }
        assert!(!problems.contains("use rusqlite") && !problems.contains("use tokio\n"), "{problems}");
    }
}
