//! Checks that there is no import cycle among the files of the engine, of the jobs, or of the Node.js or Python package.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::imports;
use crate::Result;
use crate::sources::{self, Files};

const LIBRARY: &str = "crates/leasehold/src/";
const TYPESCRIPT: &str = "bindings/node/src/";
const PYTHON: &str = "bindings/python/python/";

/// The paths of the files that each file imports, by its path.
type Graph = BTreeMap<String, BTreeSet<String>>;

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let graphs = [
        rust_graph(files, "engine")?,
        rust_graph(files, "jobs")?,
        typescript_graph(files),
        python_graph(files),
    ];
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

/// Returns the imports among the files of the Python package, including those under `TYPE_CHECKING` and in functions.
fn python_graph(files: &Files) -> Graph {
    // An imported name is a module, or else an item of the module before it.
    let file_of = |name: &String| {
        let parts: Vec<&str> = name.split('.').collect();
        let modules = (1..=parts.len()).rev().map(|length| parts[..length].join("/"));
        let mut candidates = modules
            .flat_map(|module| [".py", ".pyi", "/__init__.py"].map(|end| format!("{PYTHON}{module}{end}")));
        candidates.find(|file| files.contains_key(file))
    };
    let mut graph = Graph::new();
    for (path, text) in files.iter().filter(|(path, _)| path.starts_with(PYTHON)) {
        let names = python_imports(text);
        graph.insert(path.clone(), names.iter().filter_map(file_of).filter(|other| other != path).collect());
    }
    graph
}

/// Returns the full name of everything that a Python file imports. The package has no relative imports.
fn python_imports(text: &str) -> Vec<String> {
    let mut imported = Vec::new();
    // Every second part is a docstring, which may show a sample.
    let mut lines = text.split(r#"""""#).step_by(2).flat_map(str::lines).map(str::trim);
    while let Some(line) = lines.next() {
        let (prefix, names) = match line.strip_prefix("from ").and_then(|rest| rest.split_once(" import ")) {
            Some((module, names)) => (format!("{module}."), names),
            None => (String::new(), line.strip_prefix("import ").unwrap_or_default()),
        };
        let names: Vec<&str> = if names == "(" {
            lines.by_ref().take_while(|line| *line != ")").collect()
        } else {
            names.split(',').collect()
        };
        for name in names.iter().filter_map(|name| name.split_whitespace().next()) {
            imported.push(format!("{prefix}{}", name.trim_end_matches(',')));
        }
    }
    imported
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

    #[test]
    fn every_kind_of_import_closes_a_cycle_in_python() {
        let problems = |last: &str| {
            let files = sources::fixture(&[
                (&format!("{PYTHON}leasehold/__init__.py"), "from leasehold.a import A"),
                (&format!("{PYTHON}leasehold/a.py"), "from leasehold._db import (\n    b,\n)"),
                (&format!("{PYTHON}leasehold/_db/b.py"), "from leasehold._db.c import C"),
                (&format!("{PYTHON}leasehold/_db/c.py"), last),
                (&format!("{PYTHON}leasehold/_native.pyi"), ""),
            ]);
            check(&files).unwrap().len()
        };
        let harmless = ["from leasehold import _native", "import a", "\"\"\"\nimport leasehold.a\n\"\"\""];
        assert_eq!(harmless.map(problems), [0; 3]);
        let closing = [
            "from leasehold import _native, a as other",
            "import leasehold.a",
            "if TYPE_CHECKING:\n    from leasehold.a import A",
            "def late():\n    from leasehold import a",
        ];
        assert_eq!(closing.map(problems), [3; 4]);
        assert_eq!(problems("from leasehold import A"), 4);
    }
}
