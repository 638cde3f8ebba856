//! What the library and the HTTP service left in a store. Dumps have this since 0.1.1.

use leasehold::blocking::Leasehold;
use leasehold::{LeaseTicket, OnceOutcome};
use serde_json::{Value, json};

use super::{Store, has_counter, report};
use crate::service::Service;

const KEY: &str = "Idempotency-Key: 7b0f5c1e-93ad-4f6b-a2c8-5de1b94c07fa";

/// The name, headers and body of each HTTP acquire. The Redisson layouts support only the first two.
const ACQUIRES: [(&str, &[&str], &str); 5] = [
    ("http", &[], r#"{"ttl": "10m"}"#),
    ("http:once", &[], r#"{"ttl": "10m", "once_key": "k"}"#),
    ("http:shared", &[], r#"{"ttl": "10m", "shared": true}"#),
    ("http:slots", &[], r#"{"ttl": "10m", "slots": 2}"#),
    ("http:keyed", &[KEY], r#"{"ttl": "10m"}"#),
];

/// Returns the ticket and the handles, which the clients keep.
pub(super) fn record(store: &Store) -> Value {
    store.released_client(&["once", "remembered", "first"]);
    if !store.restores_leases() {
        return json!({});
    }
    report(store, "cooling", &["--at-least", "10m"]);
    let service = Service::start(store.leasehold(&[]), &[]);
    let mut leases = Vec::new();
    for (name, headers, body) in &ACQUIRES[..if store.layout.is_some() { 2 } else { ACQUIRES.len() }] {
        let lease = service.acquire(name, headers, body).json(201);
        leases.push(json!({"name": name, "lease": lease["lease"], "token": lease["token"]}));
    }
    json!({"ticket": store.released_client(&["keep", "kept"]), "leases": leases})
}

pub(super) fn check(store: &Store, kept: &Value) {
    let client = Leasehold::connect(&store.url()).unwrap();
    match client.once("remembered").run(|run| run.remember_text("second")).unwrap() {
        OnceOutcome::AlreadyDone { remembered, .. } => assert_eq!(remembered.unwrap().text(), "first"),
        other => panic!("{other:?}"),
    }
    if !store.restores_leases() {
        return;
    }
    let is_free =
        |name: &str| client.lock(name).try_acquire().unwrap().map(|lease| lease.release().unwrap()).is_some();
    assert!(!is_free("cooling") && !is_free("kept"));
    if has_counter(store.kind) {
        let ticket = LeaseTicket::from_bytes(kept["ticket"].as_str().unwrap().as_bytes()).unwrap();
        client.resume(ticket).unwrap().release().unwrap();
        assert!(is_free("kept"));
    }

    let service = Service::start(store.leasehold(&[]), &[]);
    for (lease, (name, headers, body)) in kept["leases"].as_array().unwrap().iter().zip(ACQUIRES) {
        assert!(!is_free(name), "{name}");
        let renewed = service.renew(lease).json(200);
        if has_counter(store.kind) {
            assert_eq!(renewed["token"], lease["token"]);
        }
        if headers == [KEY] {
            assert_eq!(service.acquire(name, headers, body).json(201)["token"], renewed["token"]);
        }
        service.release(lease, if name == "http:once" { r#"{"succeeded": true}"# } else { "" }).text(204);
        service.renew(lease).text(410);
        assert!(is_free(name), "{name}");
    }
    assert_eq!(report(store, "http:once", &["--once-key", "k"])["reason"], "done");
}
