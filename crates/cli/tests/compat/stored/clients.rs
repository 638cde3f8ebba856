//! What the library and the HTTP service left in a store. Dumps have this since 0.1.1.

use leasehold::LeaseTicket;
use serde_json::{Value, json};

use super::{Store, Target, report};
use crate::version::Version;

const KEY: &str = "Idempotency-Key: 7b0f5c1e-93ad-4f6b-a2c8-5de1b94c07fa";

/// The name, headers and body of each HTTP acquire. The Redisson layouts and Kubernetes support only the first three.
const ACQUIRES: [(&str, &[&str], &str); 6] = [
    ("http", &[], r#"{"ttl": "10m"}"#),
    ("http:once", &[], r#"{"ttl": "10m", "once_key": "k"}"#),
    ("http:job", &[], r#"{"ttl": "10m", "job": true, "once_key": "k", "overdue": "26h"}"#),
    ("http:shared", &[], r#"{"ttl": "10m", "shared": true}"#),
    ("http:slots", &[], r#"{"ttl": "10m", "slots": 2}"#),
    ("http:keyed", &[KEY], r#"{"ttl": "10m"}"#),
];

/// Returns the ticket and the handles, which the clients keep.
pub(super) fn record(store: &Store) -> Value {
    if !store.restores_leases() {
        return json!({});
    }
    report(store, "cooling", &["--at-least", "10m"]);
    let service = store.serve(&[]);
    let mut leases = Vec::new();
    let has_queue = !matches!(store.target, Target::Layout(_) | Target::Kubernetes);
    for (name, headers, body) in &ACQUIRES[..if has_queue { ACQUIRES.len() } else { 3 }] {
        let lease = service.acquire(name, headers, body).json(201);
        leases.push(json!({"name": name, "lease": lease["lease"], "token": lease["token"]}));
    }
    json!({"ticket": store.output(&Version::Released.client(), &["keep", "kept"]), "leases": leases})
}

pub(super) fn check(store: &Store, kept: &Value) {
    if !store.restores_leases() {
        return;
    }
    let client = store.client();
    let is_free =
        |name: &str| client.lock(name).try_acquire().unwrap().map(|lease| lease.release().unwrap()).is_some();
    assert!(!is_free("cooling") && !is_free("kept"));
    if store.has_counter() {
        let ticket = LeaseTicket::from_bytes(kept["ticket"].as_str().unwrap().as_bytes()).unwrap();
        client.resume(ticket).unwrap().release().unwrap();
        assert!(is_free("kept"));
    }

    let service = store.serve(&[]);
    for lease in kept["leases"].as_array().unwrap() {
        let (name, headers, body) = ACQUIRES.into_iter().find(|(name, ..)| lease["name"] == *name).unwrap();
        assert!(!is_free(name), "{name}");
        let renewed = service.renew(lease).json(200);
        if store.has_counter() {
            assert_eq!(renewed["token"], lease["token"]);
        }
        if headers == [KEY] {
            assert_eq!(service.acquire(name, headers, body).json(201)["token"], renewed["token"]);
        }
        let is_job = body.contains("once_key");
        service.release(lease, if is_job { r#"{"succeeded": true}"# } else { "" }).text(204);
        service.renew(lease).text(410);
        assert!(is_free(name), "{name}");
        if is_job {
            assert_eq!(report(store, name, &["--once-key", "k"])["reason"], "done", "{name}");
        }
    }
}
