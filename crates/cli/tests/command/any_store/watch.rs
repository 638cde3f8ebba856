//! `watch`: events are reported in order, and `--until` ends at the right time.

use std::process::Stdio;

use serde_json::Value;

use super::schema::check;
use crate::test_env::{Running, TestEnv, code, stderr, timed, wait_until};

/// Returns the events so far, as pairs of event type and lock name.
fn events(env: &TestEnv) -> Vec<(String, String)> {
    let text = env.read("events");
    // The last line may be half written.
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let word = |value: &Value| value.as_str().unwrap().to_owned();
    lines
        .map(|line| {
            check("watch", line.trim_end());
            let value: Value = serde_json::from_str(line).unwrap();
            (word(&value["event"]), word(&value["name"]))
        })
        .collect()
}

#[test]
fn events_are_reported_in_order() {
    let env = TestEnv::new();
    let holder = env.start(&[], "until [ -e done ]; do sleep 0.02; done");
    let mut watch = env.leasehold(["watch", "de*", "--json"]);
    watch.stdout(Stdio::from(std::fs::File::create(env.path("events")).unwrap()));
    let mut watch = Running::spawn(watch);
    let wait_for_event = |kind: &str, name: &str| {
        wait_until(kind, || events(&env).iter().any(|event| *event == (kind.to_owned(), name.to_owned())));
    };
    wait_for_event("held", "demo");
    env.leasehold(["run", "demo", "--", "true"]).output().unwrap();
    wait_for_event("skipped", "demo");
    env.leasehold(["pause", "demo", "--for", "1h"]).output().unwrap();
    wait_for_event("paused", "demo");
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    wait_for_event("released", "demo");
    env.leasehold(["resume", "demo"]).output().unwrap();
    wait_for_event("resumed", "demo");
    // This run is so short that the watcher may never see the lock held.
    assert_eq!(code(env.leasehold(["run", "deploy", "-c", "exit 3"]).output().unwrap().status), 3);
    env.leasehold(["run", "other", "--", "true"]).output().unwrap();
    wait_for_event("released", "deploy");
    assert!(watch.is_running());
    let events = events(&env);
    let kinds: Vec<_> = events.iter().map(|(kind, _)| kind.as_str()).collect();
    assert_eq!(kinds, ["held", "skipped", "paused", "released", "resumed", "acquired", "released"]);
    let text = env.read("events");
    let last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!((&last["outcome"], &last["exit_code"]), (&"failed".into(), &3.into()));
}

#[test]
fn deleted_lease_is_reported_as_lost() {
    let env = TestEnv::new();
    let holder = env.start(&["--ttl", "9s"], "sleep 60");
    let mut watch = env.leasehold(["watch", "demo", "--json"]);
    watch.stdout(Stdio::from(std::fs::File::create(env.path("events")).unwrap()));
    let _watch = Running::spawn(watch);
    wait_until("the history has both runs", || !events(&env).is_empty());
    env.store.delete_leases();
    assert_eq!(code(holder.output().status), 79);
    wait_until("the loss is reported", || events(&env).iter().any(|(kind, _)| kind == "lost"));
}

#[test]
fn until_ends_on_its_condition_or_timeout() {
    let env = TestEnv::new();
    let wait = |name: &str, until: &str, timeout: &str| {
        env.leasehold(["watch", name, "--until", until, "--timeout", timeout]).output().unwrap()
    };
    assert_eq!(code(wait("demo", "free", "30s").status), 0);
    let holder = env.start(&[], "until [ -e done ]; do sleep 0.02; done");
    let host = env.status("demo")["holders"][0]["host"].as_str().unwrap().to_owned();
    assert_eq!(code(wait("demo", "held", "30s").status), 0);
    assert_eq!(code(wait("d*", &format!("held-by={host}"), "30s").status), 0);
    let (output, took) = timed(|| wait("demo", "free", "300ms"));
    assert_eq!((code(output.status), output.stdout.len()), (75, 0), "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0012]: still not free after 300ms: demo\n"), "{output:?}");
    assert!(took.as_millis() >= 300, "{took:?}");
    assert_eq!(code(wait("demo", "held-by=nowhere.invalid", "100ms").status), 75);
    assert_eq!(code(wait("demo", "done=daily", "100ms").status), 75);
    assert_eq!(code(wait("d*", "done=daily", "100ms").status), 64);
    assert_eq!(code(wait("demo", "fre", "100ms").status), 64);

    let watcher = Running::spawn(env.leasehold(["watch", "demo", "--until", "free"]));
    // After pausing a lock, `--until free` can be used to wait for the current holders.
    env.leasehold(["pause", "demo", "--for", "1h"]).output().unwrap();
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    assert_eq!(code(watcher.output().status), 0);
    env.leasehold(["resume", "demo"]).output().unwrap();
    env.leasehold(["run", "demo", "--once", "daily", "--", "true"]).output().unwrap();
    assert_eq!(code(wait("demo", "done=daily", "30s").status), 0);
}
