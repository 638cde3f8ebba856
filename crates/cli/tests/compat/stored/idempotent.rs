//! The results of idempotent calls, and the HTTP handle of a call in progress. Dumps have this since 0.1.3.

use leasehold::Code;
use leasehold::blocking::Leasehold;
use serde_json::{Value, json};

use super::Store;
use crate::service::Service;

/// The second and third are not the names of locks, so their hashes are.
const KEYS: [&str; 3] = ["charge:17", "charge: 17/ä", "ä"];
const FINGERPRINT: &str = "49.90";

fn call(client: &Leasehold, key: &str, fingerprint: &str, result: Value) -> Result<Value, Code> {
    let outcome = client.idempotent(key).fingerprint(fingerprint).run(|_| Ok::<_, ()>(result));
    outcome.map(Result::unwrap).map_err(|error| error.code())
}

fn acquire(service: &Service, key: &str, fingerprint: &str, status: u16) -> Value {
    let body = json!({"idempotent": true, "fingerprint": fingerprint, "remember": "2d", "ttl": "10m"});
    service.acquire(key, &[], &body.to_string()).json(status)
}

fn receipt() -> Value {
    json!({"receipt": 4711})
}

pub(super) fn record(store: &Store) {
    let client = store.client();
    for key in KEYS {
        call(&client, key, FINGERPRINT, receipt()).unwrap();
    }
    call(&client, "charge:null", FINGERPRINT, Value::Null).unwrap();
    call(&client, "charge:large", FINGERPRINT, "x".repeat(100_000).into()).unwrap();
    client.close().unwrap();
}

pub(super) fn check(store: &Store) {
    let client = store.client();
    let repeat = |key, fingerprint| call(&client, key, fingerprint, "repeated".into());
    for key in KEYS {
        assert_eq!(repeat(key, FINGERPRINT), Ok(receipt()), "{key}");
    }
    assert_eq!(repeat(KEYS[0], "other"), Err(Code::FINGERPRINT));
    assert_eq!(repeat("charge:null", FINGERPRINT), Ok(Value::Null));
    assert_eq!(repeat("charge:large", FINGERPRINT), Err(Code::NO_RESULT));
}

pub(super) fn record_handle(service: &Service) -> Value {
    let lease = acquire(service, "charge:http", FINGERPRINT, 201);
    json!({"name": lease["name"], "lease": lease["lease"]})
}

/// A release stores its result even if the dump cannot have the lease.
pub(super) fn check_handle(service: &Service, lease: &Value) {
    service.release(lease, &json!({"result": receipt()}).to_string()).text(204);
    for key in ["charge:http", KEYS[0]] {
        assert_eq!(acquire(service, key, FINGERPRINT, 409)["result"], receipt(), "{key}");
        assert_eq!(acquire(service, key, "other", 422)["code"], "LH0071", "{key}");
    }
}
