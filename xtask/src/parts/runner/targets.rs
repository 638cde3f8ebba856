//! Relates the ids of tests to targets and source files, without compiling them.

use cargo_metadata::{Package, Target};

use crate::sources::{self, Files};
use crate::workspace::Workspace;

/// The suite whose cases are the tests of every single-file test target that depends on it.
const CONFORMANCE: &str = "crates/conformance/src/";

/// Returns each package with the targets that may have a test whose id contains a filter's text, if it has any.
///
/// Each name in an id appears in its target's source. So a target that lacks one of the filter's names need not be built.
pub(super) fn matching<'a>(
    workspace: &'a Workspace,
    files: &Files,
    filters: &[String],
) -> Vec<(&'a Package, Vec<&'a Target>)> {
    let mut found = Vec::new();
    for package in workspace.members() {
        let may_match = |target: &&Target| {
            let texts = texts(workspace, files, package, target);
            filters.iter().any(|filter| has_all_names(&texts, &id_prefix(package, target), filter))
        };
        let tested = package.targets.iter().filter(|target| target.test || target.is_example());
        let targets: Vec<_> = tested.filter(may_match).collect();
        if !targets.is_empty() {
            found.push((package, targets));
        }
    }
    found
}

/// Returns Cargo's arguments that select a target of a package.
pub(super) fn cargo_args(target: &Target) -> Vec<&str> {
    if target.is_test() {
        vec!["--test", &target.name]
    } else if target.is_example() {
        vec!["--example", &target.name]
    } else if target.is_bin() {
        vec!["--bin", &target.name]
    } else {
        vec!["--lib"]
    }
}

/// Returns `DIRECTORY/TARGET::`, with which the ids of the target's tests start.
pub(super) fn id_prefix(package: &Package, target: &Target) -> String {
    let directory = package.manifest_path.parent().and_then(|parent| parent.file_name()).unwrap_or_default();
    let kind = if target.is_test() {
        target.name.as_str()
    } else if target.is_example() {
        "example"
    } else {
        "lib"
    };
    format!("{directory}/{kind}::")
}

/// Returns the modules of all tested targets that have a file of their own: the start of their tests' ids, and the path.
pub(super) fn modules<'a>(workspace: &Workspace, files: &'a Files) -> Vec<(String, &'a str)> {
    let mut found = Vec::new();
    for package in workspace.members() {
        for target in package.targets.iter().filter(|target| target.test) {
            let prefix = id_prefix(package, target);
            let root = workspace.short(target.src_path.as_std_path()).to_string_lossy().replace('\\', "/");
            let directory = root.strip_suffix("main.rs").or_else(|| root.strip_suffix("lib.rs"));
            let module = |path: &str| {
                if path == root {
                    return Some(prefix.trim_end_matches("::").to_owned());
                }
                let relative = path.strip_prefix(directory?)?.strip_suffix(".rs")?;
                Some(format!("{prefix}{}", relative.replace('/', "::")))
            };
            found.extend(files.keys().filter_map(|path| Some((module(path)?, path.as_str()))));
        }
    }
    found
}

/// Returns the texts that contain all names of the target's tests.
fn texts<'a>(workspace: &Workspace, files: &'a Files, package: &Package, target: &'a Target) -> Vec<&'a str> {
    if target.is_example() {
        return vec![&target.name];
    }
    let relative = |path: &std::path::Path| workspace.short(path).to_string_lossy().into_owned();
    let root = relative(target.src_path.as_std_path());
    let prefixes = if files.get(&root).is_some_and(|text| text.contains("#[path")) {
        let package = relative(package.manifest_path.with_file_name("tests").as_std_path());
        vec![package, CONFORMANCE.to_owned()]
    } else if let Some((directory, "main.rs" | "lib.rs")) = root.rsplit_once('/') {
        vec![format!("{directory}/")]
    } else {
        vec![root, CONFORMANCE.to_owned()]
    };
    let is_source = |path: &str| prefixes.iter().any(|prefix| path.starts_with(prefix));
    sources::rust(files, "").filter(|(path, _)| is_source(path)).map(|(_, text)| text.as_str()).collect()
}

fn has_all_names(texts: &[&str], id_prefix: &str, filter: &str) -> bool {
    let (without_store, _) = filter.split_once('@').unwrap_or((filter, ""));
    without_store.split(':').all(|name| {
        // Only the prefix has a slash.
        id_prefix.contains(name) || (!name.contains('/') && texts.iter().any(|text| text.contains(name)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefixes(filter: &str) -> Vec<String> {
        let workspace = Workspace::load(false).unwrap();
        let files = sources::fixture(&[
            ("crates/leasehold/src/engine/claim.rs", "fn renews_in_time() {}"),
            ("crates/leasehold/tests/integration/engine.rs", "mod engine; fn renews_early() {}"),
            ("crates/cli/tests/command/busy.rs", "mod busy; fn skips() {}"),
            ("crates/conformance/src/cases.rs", "fn c03_expires() {}"),
        ]);
        let found = matching(&workspace, &files, &[filter.to_owned()]);
        let prefixes = found.iter().flat_map(|(package, all)| all.iter().map(|one| id_prefix(package, one)));
        prefixes.collect()
    }

    #[test]
    fn a_filter_selects_only_the_targets_with_its_names() {
        assert_eq!(prefixes("renews_in"), ["leasehold/lib::"]);
        assert_eq!(prefixes("engine::renews"), ["leasehold/integration::"]);
        assert_eq!(prefixes("renews"), ["leasehold/lib::", "leasehold/integration::"]);
        assert_eq!(prefixes("busy::skips@etcd"), ["cli/command::"]);
        assert_eq!(prefixes("etcd/integration"), ["etcd/integration::"]);
        assert_eq!(prefixes("redis/conformance::c03"), ["redis/conformance::"]);
        assert_eq!(prefixes("example::pay_once"), ["examples/example::"]);
        assert_eq!(prefixes("no_such_test"), [""; 0]);
    }
}
