//! Checks that there is no import cycle among the files of the engine, of the jobs, or of the Node.js package.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::imports;
use crate::Result;
use crate::sources::{self, Files};

const LIBRARY: &str = "crates/leasehold/src/";
const TYPESCRIPT: &str = "bindings/node/src/";

/// The paths of the files that each file imports, by its path.
type Graph = BTreeMap<String, BTreeSet<String>>;

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let graphs = [rust_graph(files, "engine")?, rust_graph(files, "jobs")?, typescript_graph(files)];
    let in_cycles = graphs.into_iter().flat_map(files_in_cycles);
    Ok(in_cycles.map(|file| format!("{file}: is part of an import cycle")).collect())
}

fn files_in_cycles(mut graph: Graph) -> Vec<String> {
    // A file that imports none of the rest, or that none of them imports, is in no cycle.
    while let Some((file, _)) = graph.iter().find(|(file, imported)| {
        !imported.iter().any(|other| graph.contains_key(other))
            || !graph.values().any(|others| others.contains(*file))
    }) {
        graph.remove(&file.clone());
    }
    graph.into_keys().collect()
}

/// Returns the imports among the files of one module of the library.
fn rust_graph(files: &Files, name: &str) -> Result<Graph> {
    let prefix = format!("{LIBRARY}{name}");
    let file_of = |item: &Vec<String>| {
        let candidates = (1..=item.len()).rev().map(|length| item[..length].join("/"));
        candidates.map(|module| format!("{LIBRARY}{module}.rs")).find(|file| files.contains_key(file))
    };
    let mut graph = Graph::new();
    for (path, text) in sources::rust(files, &prefix).filter(|(path, _)| !path.ends_with("/tests.rs")) {
        let module: Vec<&str> = path[LIBRARY.len()..].trim_end_matches(".rs").split('/').collect();
        let items = imports(&sources::tokens(path, text)?, &module);
        graph.insert(path.clone(), items.iter().filter_map(file_of).filter(|other| other != path).collect());
    }
    Ok(graph)
}

/// Returns the imports among the files of the Node.js package. An import of a type counts, and so does a re-export.
fn typescript_graph(files: &Files) -> Graph {
    let mut graph = Graph::new();
    for (path, text) in files.iter().filter(|(path, _)| path.starts_with(TYPESCRIPT)) {
        let starts = ["from \"", "import \"", "import(\""];
        let specifiers = starts.into_iter().flat_map(|start| text.split(start).skip(1));
        let relative = specifiers.filter_map(|rest| rest.split('"').next()).filter(|it| it.starts_with('.'));
        graph.insert(path.clone(), relative.map(|specifier| resolve_typescript(path, specifier)).collect());
    }
    graph
}

/// Returns the path of the file that a relative specifier, such as `../errors`, names.
fn resolve_typescript(importer: &str, specifier: &str) -> String {
    let mut parts: Vec<&str> = importer.split('/').collect();
    parts.pop();
    for part in specifier.trim_end_matches(".js").split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    format!("{}.ts", parts.join("/"))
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

    #[test]
    fn every_kind_of_import_closes_a_cycle_in_typescript() {
        let problems = |last: &str| {
            let files = sources::fixture(&[
                (&format!("{TYPESCRIPT}a.ts"), "import {\n  B,\n} from \"./db/b\";"),
                (&format!("{TYPESCRIPT}db/b.ts"), r#"import { C } from "./c"; import { D } from "../d";"#),
                (&format!("{TYPESCRIPT}db/c.ts"), last),
                (&format!("{TYPESCRIPT}d.ts"), ""),
            ]);
            check(&files).unwrap().len()
        };
        assert_eq!([r#"import { D } from "../d";"#, r#"import { A } from "a";"#].map(problems), [0, 0]);
        let closing = [
            r#"import type { A } from "../a";"#,
            r#"export * from "../a.js";"#,
            r#"import "../a";"#,
            r#"type A = import("../a").A;"#,
        ];
        assert_eq!(closing.map(problems), [3; 4]);
    }
}
