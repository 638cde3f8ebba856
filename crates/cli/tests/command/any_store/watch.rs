//! `watch`: events are reported in order, and `--until` ends at the right time.

use std::process::Stdio;

use leasehold_testbed::wait;
use serde_json::Value;

use super::schema::check;
use crate::fixture::{Fixture, Process, timed};

/// Returns the events so far, as pairs of event type and lock name.
fn events(env: &Fixture) -> Vec<(String, String)> {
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
    let env = Fixture::any_store();
    let holder = env.hold(&[], "until [ -e done ]; do sleep 0.02; done");
    let mut watch = env.leasehold(&["watch", "de*", "--json"]);
    watch.stdout(Stdio::from(std::fs::File::create(env.path("events")).unwrap()));
    let mut watch = Process::spawn(&mut watch);
    let wait_for_event = |kind: &str, name: &str| {
        wait::until(kind, || events(&env).iter().any(|event| *event == (kind.to_owned(), name.to_owned())));
    };
    wait_for_event("held", "demo");
    env.run(&["run", "demo", "--", "true"]);
    wait_for_event("skipped", "demo");
    env.run(&["pause", "demo", "--for", "1h"]);
    wait_for_event("paused", "demo");
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
    wait_for_event("released", "demo");
    env.run(&["resume", "demo"]);
    wait_for_event("resumed", "demo");
    // This run is so short that the watcher may never see the lock held.
    assert_eq!(env.run(&["run", "deploy", "-c", "exit 3"]).exit_code(), 3);
    env.run(&["run", "other", "--", "true"]);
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
    let env = Fixture::any_store();
    let holder = env.hold(&["--ttl", "9s"], "sleep 600");
    let mut watch = env.leasehold(&["watch", "demo", "--json"]);
    watch.stdout(Stdio::from(std::fs::File::create(env.path("events")).unwrap()));
    let _watch = Process::spawn(&mut watch);
    wait::until("the history has both runs", || !events(&env).is_empty());
    env.store.delete_leases();
    assert_eq!(holder.wait().exit_code(), 79);
    wait::until("the loss is reported", || events(&env).iter().any(|(kind, _)| kind == "lost"));
}

#[test]
fn until_ends_on_its_condition_or_timeout() {
    let env = Fixture::any_store();
    let wait = |name: &str, until: &str, timeout: &str| {
        env.run(&["watch", name, "--until", until, "--timeout", timeout])
    };
    assert_eq!(wait("demo", "free", "30s").exit_code(), 0);
    let holder = env.hold(&[], "until [ -e done ]; do sleep 0.02; done");
    let host = env.status("demo")["holders"][0]["host"].as_str().unwrap().to_owned();
    assert_eq!(wait("demo", "held", "30s").exit_code(), 0);
    assert_eq!(wait("d*", &format!("held-by={host}"), "30s").exit_code(), 0);
    let (output, took) = timed(|| wait("demo", "free", "300ms"));
    assert_eq!((output.exit_code(), output.stdout.len()), (75, 0), "{output:?}");
    assert!(output.stderr.starts_with("error[LH0012]: still not free after 300ms: demo\n"), "{output:?}");
    assert!(took.as_millis() >= 300, "{took:?}");
    assert_eq!(wait("demo", "held-by=nowhere.invalid", "100ms").exit_code(), 75);
    assert_eq!(wait("demo", "done=daily", "100ms").exit_code(), 75);
    assert_eq!(wait("d*", "done=daily", "100ms").exit_code(), 64);
    assert_eq!(wait("demo", "fre", "100ms").exit_code(), 64);

    let watcher = env.spawn(&["watch", "demo", "--until", "free"]);
    // After pausing a lock, `--until free` can be used to wait for the current holders.
    env.run(&["pause", "demo", "--for", "1h"]);
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
    assert_eq!(watcher.wait().exit_code(), 0);
    env.run(&["resume", "demo"]);
    env.run(&["run", "demo", "--once", "daily", "--", "true"]);
    assert_eq!(wait("demo", "done=daily", "30s").exit_code(), 0);
}
