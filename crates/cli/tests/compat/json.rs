//! Every released JSON key keeps its type, and every enumerated value remains.
//!
//! This compares schemas. The `command` test target checks the real output against the same schemas.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::facts::{self, Facts};

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/schema")
}

/// One line for each fact that the schemas in `docs/schema` state.
fn facts() -> Facts {
    let mut facts = Facts::new();
    for entry in std::fs::read_dir(directory()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if let Some(command) = name.strip_suffix(".json") {
            let root = read(&name);
            collect(&root, &root, command, &mut facts);
        }
    }
    facts
}

fn read(name: &str) -> Value {
    serde_json::from_slice(&std::fs::read(directory().join(name)).unwrap()).unwrap()
}

/// Adds the facts of one schema in the document `root`.
pub(crate) fn collect(root: &Value, schema: &Value, path: &str, facts: &mut Facts) {
    let list = |keyword: &str| match schema.get(keyword) {
        Some(Value::Array(values)) => values.iter().collect(),
        other => Vec::from_iter(other),
    };
    if let Some(target) = schema["$ref"].as_str() {
        let (file, pointer) = target.split_once('#').unwrap_or((target, ""));
        let root = if file.is_empty() { root.clone() } else { read(file) };
        collect(&root, root.pointer(pointer).unwrap(), path, facts);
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
        collect(root, property, &format!("{path}.{key}"), facts);
    }
    for item in list("items") {
        collect(root, item, &format!("{path}[]"), facts);
    }
    for alternative in ["allOf", "anyOf", "oneOf"].into_iter().flat_map(list) {
        collect(root, alternative, path, facts);
    }
}

#[test]
fn released_keys_and_values_remain() {
    facts::assert_remain("json.txt", &facts());
}

#[test]
#[ignore = "adds to the pins; see README.md: cargo test -p leasehold-cli --all-features --test compat -- --ignored record"]
fn record() {
    facts::record("json.txt", &facts());
}
