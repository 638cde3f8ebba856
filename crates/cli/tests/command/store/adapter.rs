//! Reads the documents of the record adapter, which Kubernetes and MongoDB share.

use serde_json::Value;

/// The claims that hold a lock, given the text of its document.
fn holders(lock: &str) -> Vec<Value> {
    let claims = entries(lock, "claims").into_iter();
    claims.filter(|claim| !claim["grant"].is_null()).collect()
}

/// A list in a document's body. A missing or newly created document has an empty text.
fn entries(text: &str, key: &str) -> Vec<Value> {
    if text.is_empty() {
        return Vec::new();
    }
    let document: Value = serde_json::from_str(text).unwrap();
    document["body"][key].as_array().unwrap().clone()
}

pub(super) fn claim_id(lock: &str) -> String {
    let id = holders(lock)[0]["id"].as_str().unwrap().to_owned();
    assert_eq!(id.len(), 32, "{lock}");
    id
}

pub(super) fn is_held_by(lock: &str, pid: u32) -> bool {
    // Fields of the owner: host, user, pid.
    holders(lock).iter().any(|claim| claim["owner"][2] == pid)
}

/// The kind and text of each record in a history document, which has a lock's newest 32 records or more.
pub(super) fn records(history: &str) -> Vec<(String, String)> {
    let field = |record: &Value, key: &str| record[key].as_str().unwrap().to_owned();
    entries(history, "records").iter().map(|record| (field(record, "kind"), field(record, "text"))).collect()
}
