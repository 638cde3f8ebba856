//! Checks that `leasehold-features` gives its dependencies the features that the whole workspace gives them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::{Result, shell};

const MANIFEST: &str = "testing/features/Cargo.toml";

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let tree = |selection: &str| {
        let args = format!("tree {selection} --all-features --prefix none --format {{p}}|{{f}}");
        shell::output(shell::cargo(&args).current_dir(root))
    };
    Ok(compare(&tree("--workspace")?, &tree("--package leasehold-features")?))
}

/// Compares two lists of `PACKAGE|FEATURES`. A package that only the workspace has does not count.
fn compare(workspace: &str, ours: &str) -> Vec<String> {
    let (workspace, ours) = (builds(workspace), builds(ours));
    let is_shared = |package: &str| ours.iter().any(|(other, _)| *other == package);
    let missing = workspace.difference(&ours).filter(|(package, _)| is_shared(package));
    missing
        .map(|(package, features)| format!("{MANIFEST}: {package} needs the features {features}"))
        .collect()
}

fn builds(tree: &str) -> BTreeSet<(&str, &str)> {
    tree.lines().filter_map(|line| line.trim_end_matches(" (*)").split_once('|')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_shared_package_with_other_features() {
        let problems = compare("a v1|x,y\nb v1|x (*)\nc v1|z", "a v1|x\nb v1|x");
        assert_eq!(problems, ["testing/features/Cargo.toml: a v1 needs the features x,y"]);
    }
}
