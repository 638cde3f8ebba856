//! Rules for Cargo features, which decide how much a single test compiles.

use std::collections::BTreeSet;

use cargo_metadata::Package;

use crate::workspace::Workspace;
use crate::{Result, shell};

const MANIFEST: &str = "testing/features/Cargo.toml";

pub(super) fn check(workspace: &Workspace, libraries: &[&Package]) -> Result<Vec<String>> {
    let root = &workspace.workspace_root;
    let tree = |selection: &str| {
        let args = format!("tree {selection} --all-features --prefix none --format {{p}}|{{f}}");
        shell::output(shell::cargo(&args).current_dir(root))
    };
    let mut problems = compare(&tree("--workspace")?, &tree("--package leasehold-features")?);
    problems.extend(libraries.iter().flat_map(|package| other_drivers(package)));
    Ok(problems)
}

/// Reports the features of the test bed that would make a store's tests compile another store's driver.
fn other_drivers(package: &Package) -> Vec<String> {
    let name = &package.name;
    let testbed = package.dependencies.iter().filter(|dependency| dependency.name == "leasehold-testbed");
    let features = testbed.flat_map(|dependency| &dependency.features);
    let others = features.filter(|feature| !name.ends_with(feature.as_str()));
    others.map(|feature| format!("the tests of {name} must not compile the {feature} driver")).collect()
}

/// Reports the dependencies to which `leasehold-features` gives other features than the workspace does. Each line of the
/// arguments is `PACKAGE|FEATURES`.
fn compare(workspace: &str, ours: &str) -> Vec<String> {
    let workspace = builds(workspace);
    let ours = builds(ours);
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
    fn reports_the_drivers_of_other_stores() {
        let workspace = Workspace::load(false).unwrap();
        let mut store = workspace.member("leasehold-redis").unwrap().clone();
        assert_eq!(other_drivers(&store), [""; 0]);
        let testbed = store.dependencies.iter_mut().find(|other| other.name == "leasehold-testbed").unwrap();
        testbed.features.push("mongodb".to_owned());
        assert_eq!(
            other_drivers(&store),
            ["the tests of leasehold-redis must not compile the mongodb driver"]
        );
    }

    #[test]
    fn reports_a_shared_package_with_other_features() {
        let problems = compare("a v1|x,y\nb v1|x (*)\nc v1|z", "a v1|x\nb v1|x");
        assert_eq!(problems, ["testing/features/Cargo.toml: a v1 needs the features x,y"]);
    }
}
