//! Features based on past runs: `history`, the advice of `status` and `run --dry-run`, and the filters of
//! `list`.

use serde_json::Value;

use super::schema::check;
use crate::test_env::{Place, Running, code, stdout, until};

fn said(place: &Place, words: &[&str]) -> String {
    let output = place.leasehold(words).output().unwrap();
    assert_eq!(code(output.status), 0, "{words:?}: {output:?}");
    stdout(&output)
}

fn history(place: &Place) -> Vec<Value> {
    let text = said(place, &["history", "demo", "--json"]);
    check("history", &text);
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn history_tells_how_each_run_ended_and_who_was_skipped_for_it() {
    let place = Place::new();
    assert_eq!(said(&place, &["history", "demo"]), "");
    for flags in
        [&["--", "sleep", "0.1"][..], &["-c", "exit 3"], &["--at-most", "100ms", "--", "sleep", "60"]]
    {
        place.leasehold(["run", "demo"].iter().chain(flags)).output().unwrap();
    }
    let holder = place.start(&[], "until [ -e done ]; do sleep 0.02; done");
    for _ in 0..2 {
        assert_eq!(code(place.leasehold(["run", "demo", "--", "true"]).output().unwrap().status), 0);
    }
    let runs = history(&place);
    let outcomes: Vec<_> = runs.iter().map(|run| run["outcome"].as_str().unwrap()).collect();
    assert_eq!(outcomes, ["running", "at_most", "failed", "ok"]);
    assert_eq!((&runs[0]["token"], &runs[0]["ended_at"]), (&place.status("demo")["token"], &Value::Null));
    let host = &runs[3]["host"];
    assert_eq!(runs[0]["skipped_by"], serde_json::json!([{"host": host, "times": 2}]));
    assert_eq!((&runs[2]["exit_code"], &runs[2]["skipped_by"]), (&3.into(), &Value::Array(Vec::new())));
    assert!(runs[3]["ms"].as_u64().unwrap() >= 100, "{}", runs[3]);
    let tokens: Vec<_> = runs.iter().map(|run| run["token"].as_u64().unwrap()).collect();
    assert!(tokens.is_sorted_by(|newer, older| newer > older), "{tokens:?}");

    place.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    let ended = &history(&place)[0];
    assert_eq!((&ended["outcome"], &ended["skipped_by"]), (&"ok".into(), &runs[0]["skipped_by"]));
    let text = said(&place, &["history", "demo", "-n", "3"]);
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("STARTED ") && lines[0].ends_with("SKIPPED BY"), "{text}");
    assert!(lines[1].contains("  ok ") && lines[1].ends_with(" (2 times)"), "{text}");
    assert!(lines[2].contains("  at-most (124)  ") && lines[3].contains("  exit 3  "), "{text}");
    assert!(lines[4].starts_with("took ") && lines[4].contains("  median "), "{text}");
    assert_eq!(lines.len(), 5, "{text}");
}

#[test]
fn a_run_that_was_killed_is_known_from_those_who_met_it() {
    let place = Place::new();
    let holder = place.start(&["--ttl", "6s"], "sleep 60");
    let token = place.status("demo")["token"].clone();
    said(&place, &["run", "demo", "--", "true"]);
    holder.signal("KILL");
    drop(holder.output());
    until("others may run again", || place.is_free("demo"));
    said(&place, &["run", "demo", "--", "true"]);
    until("it is told", || history(&place).len() == 2);
    let runs = history(&place);
    assert_eq!((&runs[0]["outcome"], &runs[0]["skipped_by"]), (&"ok".into(), &Value::Array(Vec::new())));
    assert_eq!(
        (&runs[1]["outcome"], &runs[1]["token"], &runs[1]["ms"]),
        (&"unknown".into(), &token, &Value::Null)
    );
    assert_eq!(runs[1]["skipped_by"], serde_json::json!([{"host": runs[0]["host"], "times": 1}]));
}

#[test]
fn five_good_runs_say_what_ttl_and_at_most_suit() {
    let place = Place::new();
    let advice = |words: &[&str]| {
        let text = said(&place, words);
        text.lines().find_map(|line| line.trim().strip_prefix("advice ").map(|text| text.trim().to_owned()))
    };
    let dry = ["run", "demo", "--at-most", "1ms", "--dry-run", "--", "true"];
    for times in 0..5 {
        assert_eq!(advice(&dry), None, "{times} runs say nothing");
        said(&place, &["run", "demo", "--", "sleep", "0.01"]);
    }
    let text = advice(&dry).unwrap();
    assert!(text.contains("5 successful runs took at most 0."), "{text}");
    assert!(text.contains(": use --ttl 5s --at-most 5s; --at-most 1ms would have stopped 5"), "{text}");
    let holder = place.start(&[], "sleep 60");
    assert!(advice(&["status", "demo"]).unwrap().ends_with("use --ttl 5s --at-most 5s"));
    drop(holder);
    assert!(said(&place, &["explain", "ttl"]).contains("  --ttl 20m    a nightly batch"));
}

#[test]
fn list_chooses_sorts_and_prints_names_alone() {
    let place = Place::new();
    said(&place, &["run", "free", "--", "true"]);
    let _first = Running::of(place.leasehold(["run", "b", "--ttl", "2m", "--", "sleep", "60"]));
    until("b is held", || !place.is_free("b"));
    std::thread::sleep(place.traits.resolution);
    let _second = Running::of(place.leasehold(["run", "a", "--ttl", "20s", "--", "sleep", "60"]));
    until("a is held", || !place.is_free("a"));
    let _waiter = Running::of(place.leasehold(["run", "b", "-w", "1m", "--", "true"]));
    until("somebody waits", || !place.status("b")["waiters"].as_array().unwrap().is_empty());
    let names = |flags: &[&str]| {
        let words = [&["list", "-o", "name"], flags].concat();
        said(&place, &words).lines().map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(names(&[]), ["a", "b"]);
    assert_eq!(names(&["--all"]), ["a", "b", "free"]);
    assert_eq!(names(&["--all", "f*"]), ["free"]);
    assert_eq!(names(&["--sort", "held"]), ["b", "a"]);
    assert_eq!(names(&["--sort", "left"]), ["a", "b"]);
    assert_eq!(names(&["--sort", "wait"]), ["b", "a"]);
    assert_eq!(names(&["--mine"]), ["a", "b"]);
    let host = place.status("a")["holders"][0]["host"].as_str().unwrap().to_owned();
    assert_eq!(names(&["--host", &host]), ["a", "b"]);
    assert_eq!(names(&["--host", "nowhere.invalid"]), [""; 0]);
    assert_eq!(code(place.leasehold(["list", "--sort", "age"]).output().unwrap().status), 64);
}

#[test]
fn what_is_held_far_longer_than_usual_is_stale() {
    let place = Place::new();
    said(&place, &["run", "demo", "--", "true"]);
    let _holder = place.start(&[], "sleep 60");
    let _other = Running::of(place.leasehold(["run", "new", "--", "sleep", "60"]));
    until("both are held", || !place.is_free("new"));
    assert_eq!(said(&place, &["list", "--stale"]), "");
    until("it is stale", || said(&place, &["list", "--stale", "-o", "name"]) == "demo\n");
}
