//! Checks that imports inside a crate go down the layer tables in ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};

use syn::Item;

use crate::Result;
use crate::sources::{self, Files, flatten};

const PAGE: &str = "ARCHITECTURE.md";
/// Starts the header of a layer table. The crates' paths under `crates/` follow it.
const HEADER: &str = "| layer in ";
/// A layer whose modules must not import each other.
const INDEPENDENT: &str = "commands";

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    let mut lines = super::required(files, PAGE)?.lines();
    let mut tables = 0;
    while let Some(header) = lines.find(|line| line.starts_with(HEADER)) {
        let rows = lines.by_ref().skip(1).take_while(|line| line.starts_with('|')).enumerate();
        let ranks = rows.flat_map(|(rank, row)| names(row).map(move |name| (name, rank))).collect();
        for folder in names(header) {
            problems.extend(check_crate(files, &format!("crates/{folder}/src/"), &ranks)?);
        }
        tables += 1;
    }
    if tables == 0 {
        problems.push(format!("{PAGE}: no table starts with `{HEADER}`"));
    }
    Ok(problems)
}

/// Returns the code spans in the first cell of a table row.
fn names(row: &str) -> impl Iterator<Item = &str> {
    row.split('|').nth(1).unwrap_or_default().split('`').skip(1).step_by(2)
}

/// `ranks` has the row of each top-level module, counted from the top.
fn check_crate(files: &Files, directory: &str, ranks: &BTreeMap<&str, usize>) -> Result<BTreeSet<String>> {
    let root = format!("{directory}lib.rs");
    let exports = exports(&sources::items(&root, super::required(files, &root)?)?, ranks);
    let mut problems = BTreeSet::new();
    for (path, text) in sources::rust(files, directory) {
        let module: Vec<&str> = path[directory.len()..].trim_end_matches(".rs").split('/').collect();
        if matches!(module[..], ["lib" | "main"] | [.., "tests"]) {
            continue;
        }
        let Some(rank) = ranks.get(module[0]) else {
            problems.insert(format!("{PAGE}: no layer for {directory}{}", module[0]));
            continue;
        };
        for import in imports(&sources::tokens(path, text)?, &module) {
            let Some(first) = import.first() else { continue };
            let layer = exports.get(first).unwrap_or(first).as_str();
            if layer != module[0] && ranks.get(layer).is_some_and(|other| other <= rank) {
                problems.insert(format!("{path}: imports `{layer}`, which is not below `{}`", module[0]));
            }
            if let ([INDEPENDENT, own, ..], [_, other, ..]) = (&module[..], &import[..])
                && layer == INDEPENDENT
                && other != own
            {
                problems.insert(format!("{path}: imports `{layer}::{other}`; move it to a lower layer"));
            }
        }
    }
    Ok(problems)
}

/// Maps each name that the crate root imports from a layer to that layer.
fn exports(root: &[Item], ranks: &BTreeMap<&str, usize>) -> BTreeMap<String, String> {
    let trees =
        root.iter().filter_map(|item| if let Item::Use(item) = item { Some(&item.tree) } else { None });
    let paths = trees.flat_map(|tree| expand(&mut flatten(tree).as_slice(), Vec::new()));
    let export = |path: Vec<String>| {
        let layer = path.iter().find(|segment| !matches!(segment.as_str(), "crate" | "self"))?;
        ranks.contains_key(layer.as_str()).then_some((path.last()?.clone(), layer.clone()))
    };
    paths.filter_map(export).filter(|(name, _)| !ranks.contains_key(name.as_str())).collect()
}

/// Returns each path that starts with `crate`, `super` or `self`, relative to the crate root.
pub(super) fn imports(mut tokens: &[String], module: &[&str]) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    while let [first, rest @ ..] = tokens {
        if !matches!(first.as_str(), "crate" | "super" | "self")
            || rest.first().is_none_or(|next| next != ":")
        {
            tokens = rest;
            continue;
        }
        for path in expand(&mut tokens, Vec::new()) {
            let up = path.iter().take_while(|segment| *segment == "super").count();
            let base = if first == "crate" { &[] } else { &module[..module.len().saturating_sub(up)] };
            let base = base.iter().map(|segment| (*segment).to_owned());
            found.push(base.chain(path.into_iter().skip(up.max(1))).collect());
        }
    }
    found
}

/// Consumes one path, which may end in a `{..}` group, and returns each full path in it.
fn expand(tokens: &mut &[String], mut path: Vec<String>) -> Vec<Vec<String>> {
    let is_next = |tokens: &[String], text: &str| tokens.first().is_some_and(|token| token == text);
    while let Some(token) = tokens.split_off_first() {
        if token == "{" {
            let mut paths = Vec::new();
            while !tokens.is_empty() && !is_next(tokens, "}") {
                paths.extend(expand(tokens, path.clone()));
                if is_next(tokens, ",") {
                    tokens.split_off_first();
                }
            }
            tokens.split_off_first();
            return paths;
        }
        path.push(token.clone());
        match tokens {
            [a, b, rest @ ..] if a == ":" && b == ":" => *tokens = rest,
            // The new name follows, as a further segment.
            [a, rest @ ..] if a == "as" => *tokens = rest,
            _ => break,
        }
    }
    vec![path]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(file: &str, text: &str) -> String {
        let page =
            "| layer in `a` | x |\n|---|---|\n| `commands`, `sim` | `low` |\n| `mid` | |\n| `low` | |\n";
        let root = "pub use commands::run::{Run, Old as New}; pub use low::Low;";
        let path = format!("crates/a/src/{file}");
        let files = sources::fixture(&[(PAGE, page), ("crates/a/src/lib.rs", root), (&path, text)]);
        check(&files).unwrap().join("\n")
    }

    #[test]
    fn reports_upward_imports_however_they_are_written() {
        for text in [
            "use crate::commands::run::Run;",
            "use crate::{low::{a as b, c}, commands::{self, run}};",
            "use crate::Run;",
            "use crate::{Low, New};",
            "use super::super::commands::run;",
            "fn f() { m!(crate::commands::run::f()) }",
        ] {
            let expected = "crates/a/src/mid/x.rs: imports `commands`, which is not below `mid`";
            assert_eq!(problems("mid/x.rs", text), expected, "{text}");
        }
    }

    #[test]
    fn allows_downward_imports_and_anything_in_tests() {
        let text = "use crate::{Low, low::a, mid::y}; use super::commands; pub(crate) fn f() {}\n\
                    #[cfg(test)] mod tests { use crate::Run; }";
        assert_eq!(problems("mid/x.rs", text), "");
        assert_eq!(problems("commands/run/x.rs", "use super::y; use crate::commands::run::z;"), "");
    }

    #[test]
    fn reports_sideways_imports_and_unlisted_modules() {
        assert!(problems("sim.rs", "use crate::Run;").contains("not below `sim`"));
        assert!(problems("commands/list.rs", "use super::run::f;").contains("imports `commands::run`"));
        assert_eq!(problems("other.rs", ""), "ARCHITECTURE.md: no layer for crates/a/src/other");
    }
}
