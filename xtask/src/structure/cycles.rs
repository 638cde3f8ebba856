//! Checks that the files of the engine, and those of the jobs, have no import cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::imports;
use crate::Result;
use crate::sources::{self, Files};

const LIBRARY: &str = "crates/leasehold/src/";

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    Ok([check_module(files, "engine")?, check_module(files, "jobs")?].concat())
}

fn check_module(files: &Files, name: &str) -> Result<Vec<String>> {
    let prefix = format!("{LIBRARY}{name}");
    let mut paths = BTreeMap::new();
    for (path, text) in sources::rust(files, &prefix).filter(|(path, _)| !path.ends_with("/tests.rs")) {
        let module: Vec<&str> = path[LIBRARY.len()..].trim_end_matches(".rs").split('/').collect();
        paths.insert(module.join("/"), imports(&sources::tokens(path, text)?, &module));
    }
    let file_of = |path: &Vec<String>| {
        (1..=path.len()).rev().map(|length| path[..length].join("/")).find(|file| paths.contains_key(file))
    };
    let others =
        |file: &String| paths[file].iter().filter_map(file_of).filter(|other| other != file).collect();
    let mut graph: BTreeMap<&String, BTreeSet<String>> =
        paths.keys().map(|file| (file, others(file))).collect();
    // A file that imports none of the rest, or that none of them imports, is in no cycle.
    while let Some((&file, _)) = graph.iter().find(|(file, imported)| {
        !imported.iter().any(|other| graph.contains_key(other))
            || !graph.values().any(|others| others.contains(**file))
    }) {
        graph.remove(file);
    }
    Ok(graph.keys().map(|file| format!("{LIBRARY}{file}.rs: is part of an import cycle")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_the_files_of_a_cycle() {
        let problems = |last: &str| {
            let files = sources::fixture(&[
                (&format!("{LIBRARY}engine/a.rs"), "use self::b::B;"),
                (&format!("{LIBRARY}engine/a/b.rs"), "use crate::engine::{c::C, d};"),
                (&format!("{LIBRARY}engine/c.rs"), last),
                (&format!("{LIBRARY}engine/d.rs"), ""),
            ]);
            check(&files).unwrap().len()
        };
        assert_eq!(["use super::d::D;", "use super::a::A;"].map(problems), [0, 3]);
    }
}
