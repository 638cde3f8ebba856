//! `watch`: events are reported in order, and `--until` ends at the right time.

use std::process::Stdio;

use serde_json::Value;

use super::schema::check;
use crate::test_env::{Place, Running, code, stderr, timed, until};

/// Returns the events so far, as pairs of event type and lock name.
fn events(place: &Place) -> Vec<(String, String)> {
    let text = place.read("events");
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
fn what_happens_is_told_in_order() {
    let place = Place::new();
    let holder = place.start(&[], "until [ -e done ]; do sleep 0.02; done");
    let mut watch = place.leasehold(["watch", "de*", "--json"]);
    watch.stdout(Stdio::from(std::fs::File::create(place.path("events")).unwrap()));
    let mut watch = Running::of(watch);
    let told = |what: &str, name: &str| {
        until(what, || events(&place).iter().any(|event| *event == (what.to_owned(), name.to_owned())));
    };
    told("held", "demo");
    place.leasehold(["run", "demo", "--", "true"]).output().unwrap();
    told("skipped", "demo");
    place.leasehold(["pause", "demo", "--for", "1h"]).output().unwrap();
    told("paused", "demo");
    place.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    told("released", "demo");
    place.leasehold(["resume", "demo"]).output().unwrap();
    told("resumed", "demo");
    // This run is so short that the watcher may never see the lock held.
    assert_eq!(code(place.leasehold(["run", "deploy", "-c", "exit 3"]).output().unwrap().status), 3);
    place.leasehold(["run", "other", "--", "true"]).output().unwrap();
    told("released", "deploy");
    assert!(watch.is_running());
    let events = events(&place);
    let words: Vec<_> = events.iter().map(|(what, _)| what.as_str()).collect();
    assert_eq!(words, ["held", "skipped", "paused", "released", "resumed", "acquired", "released"]);
    let text = place.read("events");
    let last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!((&last["outcome"], &last["exit_code"]), (&"failed".into(), &3.into()));
}

#[test]
fn a_lease_that_is_taken_away_is_told_as_lost() {
    let place = Place::new();
    let holder = place.start(&["--ttl", "3s"], "sleep 60");
    let mut watch = place.leasehold(["watch", "demo", "--json"]);
    watch.stdout(Stdio::from(std::fs::File::create(place.path("events")).unwrap()));
    let _watch = Running::of(watch);
    until("it is told", || !events(&place).is_empty());
    place.store.take_away();
    assert_eq!(code(holder.output().status), 79);
    until("that it is lost", || events(&place).iter().any(|(what, _)| what == "lost"));
}

#[test]
fn a_wait_ends_when_it_is_true_or_its_time_is_over() {
    let place = Place::new();
    let wait = |name: &str, until: &str, timeout: &str| {
        place.leasehold(["watch", name, "--until", until, "--timeout", timeout]).output().unwrap()
    };
    assert_eq!(code(wait("demo", "free", "30s").status), 0);
    let holder = place.start(&[], "until [ -e done ]; do sleep 0.02; done");
    let host = place.status("demo")["holders"][0]["host"].as_str().unwrap().to_owned();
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

    let waits = Running::of(place.leasehold(["watch", "demo", "--until", "free"]));
    // After pausing a lock, `--until free` can be used to wait for the current holders.
    place.leasehold(["pause", "demo", "--for", "1h"]).output().unwrap();
    place.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    assert_eq!(code(waits.output().status), 0);
    place.leasehold(["resume", "demo"]).output().unwrap();
    place.leasehold(["run", "demo", "--once", "daily", "--", "true"]).output().unwrap();
    assert_eq!(code(wait("demo", "done=daily", "30s").status), 0);
}
