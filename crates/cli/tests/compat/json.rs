//! Every released JSON key keeps its type, and every enumerated value remains.
//!
//! This compares schemas. The `command` test target checks the real output against the same schemas.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::data;

/// One line for each fact that the schemas in `docs/schema` state.
fn facts() -> BTreeSet<String> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/schema");
    let mut facts = BTreeSet::new();
    for entry in std::fs::read_dir(&directory).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if let Some(command) = name.strip_suffix(".json") {
            let root = read(&directory, &name);
            collect(&directory, &root, &root, command, &mut facts);
        }
    }
    facts
}

fn read(directory: &Path, name: &str) -> Value {
    serde_json::from_slice(&std::fs::read(directory.join(name)).unwrap()).unwrap()
}

fn collect(directory: &Path, root: &Value, schema: &Value, path: &str, facts: &mut BTreeSet<String>) {
    let list = |keyword: &str| match schema.get(keyword) {
        Some(Value::Array(values)) => values.iter().collect(),
        other => Vec::from_iter(other),
    };
    if let Some(target) = schema["$ref"].as_str() {
        let (file, pointer) = target.split_once('#').unwrap_or((target, ""));
        let root = if file.is_empty() { root.clone() } else { read(directory, file) };
        collect(directory, &root, root.pointer(pointer).unwrap(), path, facts);
    }
    let types: BTreeSet<&str> = list("type").into_iter().filter_map(Value::as_str).collect();
    if !types.is_empty() {
        facts.insert(format!("{path}: {}", Vec::from_iter(types).join(" or ")));
    }
    for value in list("enum").into_iter().chain(list("const")) {
        facts.insert(format!("{path} = {value}"));
    }
    for key in list("required") {
        facts.insert(format!("{path}.{} is always present", key.as_str().unwrap()));
    }
    for (key, property) in schema["properties"].as_object().into_iter().flatten() {
        collect(directory, root, property, &format!("{path}.{key}"), facts);
    }
    for item in list("items") {
        collect(directory, root, item, &format!("{path}[]"), facts);
    }
    for alternative in list("anyOf") {
        collect(directory, root, alternative, path, facts);
    }
}

#[test]
fn released_keys_and_values_remain() {
    let (released, current) = (std::fs::read_to_string(data("json.txt")).unwrap(), facts());
    let broken: Vec<&str> = released.lines().filter(|fact| !current.contains(*fact)).collect();
    assert!(!released.is_empty() && broken.is_empty(), "no longer true:\n{}", broken.join("\n"));
}

#[test]
#[ignore = "overwrites data/json.txt; run on 45515a8 (see README.md): cargo test -p leasehold-cli --test compat -- --ignored json::record"]
fn record() {
    std::fs::write(data("json.txt"), Vec::from_iter(facts()).join("\n") + "\n").unwrap();
}
