//! The output that runs have kept. Dumps have this since 0.1.4.

use serde_json::{Value, json};

use super::{Store, json_lines};

pub(super) fn record(store: &Store) {
    for (script, code) in [("echo cut; printf '%01023d\\n' 0; exit 3", 3), ("echo '\"reçu\"'", 0)] {
        let finished = store.run(&["run", "output", "--keep-output", "1KiB", "-c", script]);
        assert_eq!(finished.code, Some(code), "{finished:?}");
    }
}

pub(super) fn check(store: &Store) {
    let summary = |run: &Value| json!([run["text"], run["failure"], run["omitted_bytes"]]);
    let kept: Vec<_> = json_lines(store, &["history", "output", "--output"]).iter().map(summary).collect();
    assert_eq!(kept, [json!(["\"reçu\"\n", null, 0]), json!(["0".repeat(1023) + "\n", "exit 3", 4])]);
}
