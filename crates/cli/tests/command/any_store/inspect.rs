//! Check 25 and the read-only commands: their JSON and text output.

use leasehold_testbed::wait;

use crate::fixture::{Finish as _, Fixture, Process, now};

const KEYS: &[&str] = &[
    "holders",
    "kind",
    "last_ok",
    "limit",
    "name",
    "once",
    "reserved",
    "scope",
    "skips_since_ok",
    "state",
    "store",
    "token",
    "v",
    "waiters",
];
const HOLDER_KEYS: &[&str] = &[
    "acquired_at",
    "at_most_at",
    "command",
    "expires_at",
    "host",
    "id",
    "late",
    "left_ms",
    "leftovers",
    "note",
    "pid",
    "renewals",
    "renewed_at",
    "token",
    "ttl_ms",
    "user",
];
const WAITER_KEYS: &[&str] = &["gives_up_at", "host", "id", "position", "since"];

fn keys(value: &serde_json::Value) -> Vec<&str> {
    value.as_object().unwrap().keys().map(String::as_str).collect()
}

#[test]
#[cfg_attr(xtask, core, with(redlock))]
fn status_shows_holders_and_waiters() {
    let env = Fixture::any_store();
    let output = env.run(&["status", "demo"]);
    assert_eq!(output.exit_code(), 1);
    assert!(output.stdout.lines().next().unwrap().ends_with(" FREE"), "{output:?}");
    let free = env.status("demo");
    assert_eq!(keys(&free), KEYS);
    assert_eq!((&free["state"], &free["token"], &free["kind"]), (&"free".into(), &().into(), &().into()));

    let holder = env.hold(&["--note", "hotfix", "--ttl", "2m"], "sleep 600");
    let _waiter = env.spawn(&["run", "demo", "-w", "1m", "--", "true"]);
    env.wait_for_waiters("demo", 1);
    let held = env.status("demo");
    assert_eq!(keys(&held), KEYS);
    assert_eq!(keys(&held["holders"][0]), HOLDER_KEYS);
    if env.capabilities.has_queue {
        assert_eq!(keys(&held["waiters"][0]), WAITER_KEYS);
    } else {
        assert_eq!(held["waiters"], serde_json::json!([]));
    }
    assert_eq!(held["state"], "held");
    assert_eq!(held["kind"], "mutex");
    assert_eq!(held["scope"], if env.capabilities.is_server { "fleet" } else { "host" });
    assert!(held["token"].as_u64().unwrap() < 1 << 53);
    let first = &held["holders"][0];
    assert_eq!(first["pid"], holder.pid());
    assert_eq!(first["command"], "sh");
    assert_eq!(first["note"], "hotfix");
    assert_eq!(first["ttl_ms"], 120_000);
    for key in ["acquired_at", "renewed_at", "expires_at"] {
        let time: jiff::Timestamp = first[key].as_str().unwrap().parse().unwrap();
        let age = now().duration_since(time).abs();
        assert!(age < jiff::SignedDuration::from_secs(180), "{key}: {time}");
    }

    let output = env.run(&["status", "demo"]);
    let text = &output.stdout;
    assert_eq!(output.exit_code(), 0);
    for part in [" HELD   token ", "  holder    ", "lease     2m, acquired ", "store     "] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert_eq!(text.contains("waiting   1     1. "), env.capabilities.has_queue, "{text}");
    let output = env.run(&["status", "demo", "-q"]);
    assert!(output.stdout.is_empty() && output.stderr.is_empty(), "{output:?}");
    assert_eq!(output.exit_code(), 0);
}

#[test]
fn status_reports_a_renewal() {
    let env = Fixture::any_store();
    let _holder = env.hold(&["--ttl", "9s"], "sleep 600");
    env.wait_for_renewal("demo");
    let holder = env.status("demo")["holders"][0].clone();
    let text = env.run(&["status", "demo"]).stdout;
    // Some stores report neither the number of renewals nor the time of the last one.
    let is_known = holder["renewed_at"] != holder["acquired_at"];
    assert!(!is_known || text.contains("lease     9s, renewed "), "{holder}: {text}");
}

#[test]
fn status_does_not_suspect_an_old_lease() {
    let env = Fixture::any_store();
    let _holder = env.hold(&["--ttl", "6s", "--grace", "500ms"], "sleep 4; touch old; sleep 600");
    wait::until("the lease is older than half of its TTL", || env.path("old").exists());
    wait::until("the lease is shown as held", || env.status("demo")["state"] == "held");
}

#[test]
fn list_prints_one_line_per_matching_lock() {
    let env = Fixture::any_store();
    let output = env.run(&["list"]);
    assert_eq!((output.exit_code(), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    let names = ["order:1", "order:2", "stock"];
    let holders: Vec<Process> =
        names.iter().map(|name| env.spawn(&["run", name, "--", "sleep", "600"])).collect();
    for name in names {
        wait::until("the lock is held", || !env.is_free(name));
    }
    let listed = |args: &[&str]| {
        let output = env.run(&[args, &["--json"]].concat());
        let text = &output.stdout;
        let lines: Vec<serde_json::Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        lines.iter().for_each(|line| assert_eq!(keys(line), KEYS));
        lines.iter().map(|line| line["name"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(listed(&["list"]), names);
    assert_eq!(listed(&["ls", "order:*"]), ["order:1", "order:2"]);
    assert_eq!(listed(&["ps", "*:2", "stock"]), ["order:2", "stock"]);
    assert_eq!(listed(&["list", "none*"]), [""; 0]);
    let text = env.run(&["list"]).stdout;
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("NAME     STATE  HOLDER"), "{text}");
    assert!(lines[1].starts_with("order:1  held   "), "{text}");
    assert_eq!(lines.len(), 4, "{text}");
    drop(holders);
}

#[test]
fn check_25_every_code_and_topic_is_explained() {
    let env = Fixture::sqlite();
    let index = env.run(&["explain"]).stdout;
    for code in leasehold::bindings::mistakes::all_codes() {
        let code = code.to_string();
        assert!(index.contains(&code), "{code}");
        let output = env.run(&["explain", &code]);
        assert!(output.code == Some(0) && output.stdout.starts_with(&format!("{code}: ")), "{output:?}");
    }
    for topic in ["exit-codes", "stores", "fencing", "lead", "logging", "traces", "config"] {
        assert!(index.contains(topic));
        assert!(env.run(&["explain", topic]).stdout.len() > 300, "{topic}");
    }
    assert!(env.run(&["explain", "lh31"]).stdout.starts_with("LH0031: "));
}

#[test]
fn help_and_version_need_no_store() {
    let env = Fixture::sqlite();
    let mut first = env.leasehold(&[]);
    let text = first.env_remove("LEASEHOLD_STORE").finish().stdout;
    assert!(
        text.starts_with("leasehold · one of N servers runs it\n") && text.contains("this machine only"),
        "{text}"
    );
    assert!(text.lines().count() < 20, "{text}");
    let commands =
        ["run", "lead", "acquire", "try", "check", "renew", "release", "list", "status", "break", "explain"];
    for command in [None].into_iter().chain(commands.map(Some)) {
        let args: Vec<_> = command.into_iter().chain(["-h"]).collect();
        let output = env.run(&args);
        assert!(output.code == Some(0) && output.stderr.is_empty(), "{args:?}: {output:?}");
        assert!(output.stdout.lines().count() <= 50, "{args:?} must fit on one screen");
    }
    assert!(env.run(&["run", "-h"]).stdout.contains("Examples:"));
    assert!(env.run(&["--version"]).stdout.starts_with("leasehold "));
    assert!(!env.path("locks.db").exists(), "help must not create a store");
}

#[test]
fn broken_pipe_is_not_an_error() {
    let env = Fixture::sqlite();
    let output = env.shell("$LH explain | head -1").finish();
    assert!(output.stderr.is_empty(), "{output:?}");
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn status_and_list_show_when_runs_give_up() {
    let env = Fixture::any_store();
    let _holder = env.hold(&["--at-most", "2h"], "sleep 600");
    let _waiter = env.spawn(&["run", "demo", "-w", "1h", "--", "true"]);
    let hours = |entry: &serde_json::Value, from: &str, to: &str| {
        let time = |key: &str| entry[key].as_str()?.parse::<jiff::Timestamp>().ok();
        let seconds = time(to)?.duration_since(time(from)?).as_secs() + 60;
        (seconds % 3600 < 120).then_some(seconds / 3600)
    };
    let shows_both = |lock: serde_json::Value| {
        hours(&lock["holders"][0], "acquired_at", "at_most_at") == Some(2)
            && hours(&lock["waiters"][0], "since", "gives_up_at") == Some(1)
    };
    wait::until("status shows both deadlines", || shows_both(env.status("demo")));
    let listed = env.run(&["list", "--json"]);
    assert!(shows_both(serde_json::from_str(&listed.stdout).unwrap()), "{listed:?}");
}
