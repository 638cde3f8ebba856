//! A server grants a lease and is killed. A server of the other version takes its place.

use serde_json::Value;

use crate::sandbox::Sandbox;
use crate::service::Service;
use crate::version::Version;

const LONG: &str = r#"{"ttl": "5m"}"#;

fn serve(sandbox: &Sandbox, version: Version) -> Service {
    Service::start(sandbox.command(version.binary()), &[])
}

fn renew_and_release(sandbox: &Sandbox, service: &Service, lease: &Value, body: &str) {
    assert_eq!(service.acquire(&sandbox.name, &[], LONG).json(409)["reason"], "held");
    assert_eq!(service.renew(lease).json(200)["token"], lease["token"]);
    service.release(lease, body).text(204);
    service.renew(lease).text(410);
}

pub(super) fn handle(sandbox: &Sandbox, first: Version, second: Version) {
    let lease = serve(sandbox, first).acquire(&sandbox.name, &[], LONG).json(201);
    renew_and_release(sandbox, &serve(sandbox, second), &lease, "");
    first.spawn(sandbox, "run NAME --busy fail -- true").exits(0);
}

pub(super) fn once(sandbox: &Sandbox, first: Version, second: Version) {
    run_once(sandbox, r#"{"ttl": "5m", "once_key": "k"}"#, first, second);
}

pub(super) fn job(sandbox: &Sandbox, first: Version, second: Version) {
    run_once(sandbox, r#"{"ttl": "5m", "job": true, "once_key": "k", "overdue": "1h"}"#, first, second);
    let listed = &sandbox.json("jobs NAME")[0];
    assert_eq!(listed["state"], "ok");
    assert_eq!(listed["overdue_limit_ms"], 3_600_000);
}

pub(super) fn attempt(sandbox: &Sandbox, first: Version, second: Version) {
    let body = r#"{"ttl": "5m", "once_key": "k", "standby": "1m", "retries": 1, "retry_delay": "1ms"}"#;
    for (attempt, granting, releasing) in [(1, first, second), (2, second, first)] {
        let lease = serve(sandbox, granting).acquire(&sandbox.name, &[], body).json(201);
        assert_eq!(lease["attempt"], attempt);
        renew_and_release(sandbox, &serve(sandbox, releasing), &lease, r#"{"succeeded": false}"#);
    }
    assert_eq!(serve(sandbox, second).acquire(&sandbox.name, &[], body).json(409)["reason"], "gave_up");
}

pub(super) fn result(sandbox: &Sandbox, first: Version, second: Version) {
    let call = |fingerprint: &str, status| {
        let body = format!(r#"{{"ttl": "5m", "idempotent": true, "fingerprint": "{fingerprint}"}}"#);
        serve(sandbox, first).acquire(&sandbox.name, &[], &body).json(status)
    };
    let lease = call("same", 201);
    renew_and_release(sandbox, &serve(sandbox, second), &lease, r#"{"result": 4711}"#);
    assert_eq!(call("same", 409)["result"], 4711);
    assert_eq!(call("other", 422)["code"], "LH0071");
}

fn run_once(sandbox: &Sandbox, body: &str, first: Version, second: Version) {
    let acquire = |status| serve(sandbox, first).acquire(&sandbox.name, &[], body).json(status);
    let lease = acquire(201);
    renew_and_release(sandbox, &serve(sandbox, second), &lease, r#"{"succeeded": true}"#);
    assert_eq!(acquire(409)["reason"], "done");
}

pub(super) fn idempotency_key(sandbox: &Sandbox, first: Version, second: Version) {
    let key = ["Idempotency-Key: 2c9e41d7-6b3a-4e58-9f10-c47ad8e2b365"];
    let lease = serve(sandbox, first).acquire(&sandbox.name, &key, LONG).json(201);
    let service = serve(sandbox, second);
    assert_eq!(service.acquire(&sandbox.name, &key, LONG).json(201)["token"], lease["token"]);
    renew_and_release(sandbox, &service, &lease, "");
}
