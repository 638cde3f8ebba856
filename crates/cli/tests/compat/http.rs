//! Every released route, parameter, JSON key and metric of `leasehold serve` remains.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use leasehold_testbed::wait;
use regex::Regex;
use serde_json::Value;

use crate::facts::{self, Facts};
use crate::fixture::Fixture;
use crate::json::collect;
use crate::service::Service;
use crate::webhook::Webhook;

const REQUIRED: &str = " is required";

fn serve(fixture: &Fixture, flags: &[&str]) -> Service {
    let common = ["--allow", "break,pause,output,trigger", "--lead", "leader"];
    Service::start(fixture.leasehold(&[]), &[&common, flags].concat())
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// What the OpenAPI document states. Schemathesis checks the real responses against it.
fn openapi() -> Facts {
    let fixture = Fixture::sqlite();
    let root = serve(&fixture, &[]).request("GET /openapi.json", &[], "").json(200);
    let mut facts = Facts::new();
    let mut inputs = Facts::new();
    for (path, methods) in entries(&root["paths"]) {
        for (method, operation) in entries(methods) {
            let route = format!("{} {path}", method.to_uppercase());
            facts.insert(format!("{route} has the id {}", operation["operationId"]));
            let mut input = |name: &str, input: &Value, schema: &Value| {
                collect(&root, schema, &format!("{route} {name}"), &mut inputs);
                inputs.extend((input["required"] == true).then(|| format!("{route} {name}{REQUIRED}")));
            };
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let name = ["in", "name"].map(|key| parameter[key].as_str().unwrap()).join(" ");
                input(&name, parameter, &parameter["schema"]);
            }
            let body = &operation["requestBody"];
            input("body", body, &body["content"]["application/json"]["schema"]);
            for (status, response) in entries(&operation["responses"]) {
                facts.insert(format!("{route} {status}"));
                for (kind, content) in entries(&response["content"]) {
                    // Generated clients name their types after the schemas.
                    let name = content["schema"]["$ref"].as_str().and_then(|path| path.rsplit('/').next());
                    facts.insert(format!("{route} {status} is {kind} {}", name.unwrap_or("text")));
                    collect(&root, &content["schema"], name.unwrap_or("text"), &mut facts);
                }
            }
        }
    }
    for event in ["Held", "WatchEvent"] {
        collect(&root, &root["components"]["schemas"][event], event, &mut facts);
    }
    facts.extend(inputs.iter().map(|fact| fact.replace(" is always present", REQUIRED)));
    facts
}

#[test]
fn released_routes_keep_their_schemas() {
    let released = facts::released("http.txt");
    let mut current = openapi();
    for fact in current.difference(&released).filter(|fact| fact.ends_with(REQUIRED)) {
        let route: String = fact.split_inclusive(' ').take(2).collect();
        assert!(!released.iter().any(|old| old.starts_with(&route)), "new: {fact}");
    }
    // An input may become optional.
    current.extend(released.into_iter().filter(|fact| fact.ends_with(REQUIRED)));
    facts::assert_remain("http.txt", &current);
}

/// Uses every released route.
fn use_routes(service: &Service) {
    let granted = service.acquire("a", &[], r#"{"ttl": "10m"}"#);
    assert!(granted.headers.iter().any(|line| line == "lock-name: a"), "{:?}", granted.headers);
    let lease = granted.json(201);
    service.acquire("a", &[], "").text(409);
    service.acquire("a", &[], r#"{"wait": "100ms"}"#).text(409);
    service.renew(&lease).text(200);
    service.release(&lease, "").text(204);

    let broken = service.acquire("b", &[], r#"{"ttl": "10m"}"#).json(201);
    service.request("POST /v1/locks/b/break", &[], &format!(r#"{{"token": {}}}"#, broken["token"])).text(200);
    service.renew(&broken).text(410);
    service.release(&broken, "").text(410);
    assert_eq!(service.acquire("-", &["Lock-Name: e%2Ff"], "").json(201)["name"], "e/f");
    service.request("PUT /v1/pauses/c", &[], r#"{"for": "1h"}"#).text(200);
    service.request("POST /v1/jobs/a/trigger", &[], r#"{"for": "2020-01-01", "again": true}"#).text(404);
    wait::until("the server leads", || service.request("GET /v1/leader/leader", &[], "").status == 200);
    for route in [
        "DELETE /v1/pauses/c",
        "POST /v1/locks/d/hold",
        "GET /v1/locks?match=a*&all=true",
        "GET /v1/locks/a",
        "GET /v1/locks/a/history?limit=1",
        "GET /v1/locks/a/output",
        "GET /v1/events?match=a*",
        "GET /v1/jobs",
        "GET /v1/overview",
        "GET /v1/overview/locks",
        "GET /v1/overview/locks/a",
        "GET /v1/overview/doctor",
        "GET /healthz",
        "GET /readyz",
        "GET /",
    ] {
        assert_eq!(service.request(route, &[], "").status, 200, "{route}");
    }
}

#[test]
fn released_headers_carry_a_token() {
    const SECRET: &str = "0123456789abcdef";
    let fixture = Fixture::sqlite();
    let file = fixture.path("tokens.toml");
    let rights = "read = ['*']\nlock = []\nadmin = []\noutput = ['a']\ntrigger = ['a']";
    std::fs::write(&file, format!("[[token]]\nname = 'ci'\nsecret = '{SECRET}'\n{rights}\n")).unwrap();
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    let service = serve(&fixture, &["--auth-file", "tokens.toml"]);
    service.request("GET /v1/locks", &[], "").text(401);
    for header in ["Authorization: Bearer", "Leasehold-Token:"] {
        service.request("GET /v1/locks", &[&format!("{header} {SECRET}")], "").text(200);
    }
    let status = |route| service.request(route, &[&format!("Leasehold-Token: {SECRET}")], "").status;
    assert_eq!(["GET /v1/locks/a/output", "GET /v1/locks/b/output"].map(status), [200, 403]);
    assert_eq!(["POST /v1/jobs/a/trigger", "POST /v1/jobs/b/trigger"].map(status), [404, 403]);
}

/// The type of each metric and the labels of each series, once the sampler has found what `is_complete` needs.
fn metrics(is_complete: impl Fn(&Facts) -> bool) -> Facts {
    let fixture = Fixture::sqlite();
    assert_eq!(fixture.run(&["run", "job", "--overdue", "1h", "--", "true"]).code, Some(0));
    let webhook = Webhook::start();
    let service = serve(&fixture, &["--notify-url", &webhook.url()]);
    use_routes(&service);
    // Which requests reach the store is not promised.
    let varying = Regex::new(r#"\b(le|op)="[^"]*""#).unwrap();
    let mut facts = Facts::new();
    wait::within(wait::TIMEOUT, || {
        let text = service.request("GET /metrics", &[], "").text(200);
        for line in varying.replace_all(&text, "$1").lines() {
            let series = line.split(' ').next().filter(|name| name.starts_with("leasehold_"));
            facts.extend(line.strip_prefix("# TYPE ").or(series).map(str::to_owned));
        }
        is_complete(&facts)
    });
    facts
}

#[test]
fn released_routes_respond_and_keep_their_metrics() {
    let released = facts::released("metrics.txt");
    facts::assert_remain("metrics.txt", &metrics(|current| current.is_superset(&released)));
}

#[test]
#[ignore = "adds to the pins; see README.md: cargo test -p leasehold-cli --all-features --test compat -- --ignored record"]
fn record() {
    facts::record("http.txt", &openapi());
    facts::record("metrics.txt", &metrics(|_| false));
}
