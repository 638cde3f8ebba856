//! The output of a run (`--report`, `--only-errors`, `--dry-run`), and `-c`.

use serde_json::Value;

use crate::fixture::{Finish as _, Fixture};

const KEYS: &[&str] = &[
    "asked_at",
    "ended_at",
    "error",
    "exit",
    "exit_code",
    "holder",
    "interrupted_by",
    "leftovers",
    "ms",
    "name",
    "once",
    "outcome",
    "reason",
    "shut_ms",
    "signal",
    "started_at",
    "store",
    "token",
    "v",
    "waited_ms",
];

/// Runs with these flags and this command, and reads the report.
fn report(env: &Fixture, flags: &[&str], command: &[&str]) -> Value {
    let output = env.run(&[&["run", "demo", "--report", "report.json"], flags, &["--"], command].concat());
    let report: Value =
        serde_json::from_str(&env.read("report.json")).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert_eq!(report.as_object().unwrap().keys().collect::<Vec<_>>(), KEYS);
    assert_eq!(report["exit"], output.exit_code());
    report
}

#[test]
fn report_covers_each_outcome() {
    let env = Fixture::any_store();
    let ok = report(&env, &["--once", "k", "--at-least", "5s"], &["sleep", "0.05"]);
    assert_eq!((&ok["outcome"], &ok["exit_code"]), (&"ok".into(), &0.into()));
    assert!(ok["token"].as_u64().unwrap() > 0 && ok["ms"].as_u64().unwrap() >= 50, "{ok}");
    assert!(ok["shut_ms"].as_u64().unwrap() > 0, "{ok}");
    assert_eq!(ok["once"]["done"], true);
    for key in ["asked_at", "started_at", "ended_at"] {
        let _: jiff::Timestamp = ok[key].as_str().unwrap().parse().unwrap();
    }
    let done = report(&env, &["--once", "k"], &["true"]);
    assert_eq!((&done["outcome"], &done["reason"]), (&"skipped".into(), &"done".into()));
    assert_eq!((&done["token"], &done["exit_code"]), (&Value::Null, &Value::Null));
    let waited = report(&env, &["--wait", "30s"], &["sh", "-c", "exit 7"]);
    assert_eq!((&waited["outcome"], &waited["exit_code"]), (&"failed".into(), &7.into()));
    let killed = report(&env, &[], &["sh", "-c", "kill -9 $$"]);
    assert_eq!(
        (&killed["outcome"], &killed["signal"], &killed["exit"]),
        (&"failed".into(), &9.into(), &137.into())
    );
    let long = report(&env, &["--at-most", "100ms"], &["sleep", "60"]);
    assert_eq!(
        (&long["outcome"], &long["signal"], &long["exit"]),
        (&"at_most".into(), &15.into(), &124.into())
    );
    let missing = report(&env, &[], &["/nonexistent"]);
    assert_eq!((&missing["outcome"], &missing["error"]["code"]), (&"not_started".into(), &"LH0041".into()));

    let holder = env.hold(&["--ttl", "60s"], "until [ -e done ]; do sleep 0.02; done");
    let busy = report(&env, &[], &["true"]);
    assert_eq!((&busy["outcome"], &busy["reason"]), (&"skipped".into(), &"busy".into()));
    let refused = report(&env, &["--busy", "fail"], &["true"]);
    assert_eq!((&refused["outcome"], &refused["error"]["code"]), (&"busy".into(), &"LH0011".into()));
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);

    let script = "until [ -e gone ]; do sleep 0.02; done";
    let loser = env.hold(&["--ttl", "60s", "--report", "lost.json"], script);
    env.store.delete_leases();
    env.write("gone", "");
    assert_eq!(loser.wait().exit_code(), 79);
    let lost: Value = serde_json::from_str(&env.read("lost.json")).unwrap();
    assert_eq!((&lost["outcome"], &lost["error"]["code"]), (&"lost".into(), &"LH0031".into()));
}

#[test]
fn report_destination_is_validated() {
    let env = Fixture::any_store();
    let output = env.shell("$LH run demo --report fd:7 -- sh -c 'echo mine' 7>report.json").finish();
    assert_eq!(output.stdout, "mine\n", "{output:?}");
    let report: Value = serde_json::from_str(&env.read("report.json")).unwrap();
    assert_eq!(report["outcome"], "ok");
    for bad in ["fd:7", "fd:3", "fd:5", "fd:x", "fd:-1", "missing/report.json", "/"] {
        let output = env.run(&["run", "demo", "--report", bad, "--", "touch", "ran"]);
        assert_eq!(output.exit_code(), 64, "{bad}: {output:?}");
        assert!(output.stderr.starts_with("error[LH0005]: --report "), "{bad}: {output:?}");
    }
    let output = env.shell("$LH run demo --report fd:7 -- touch ran 7<report.json").finish();
    assert_eq!(output.exit_code(), 64, "{output:?}");
    assert!(output.stderr.contains("--report fd:7: the descriptor is not open for writing"), "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn only_errors_prints_output_on_failure() {
    let env = Fixture::any_store();
    let run = |shell: &str| env.run(&["run", "demo", "--only-errors", "--", "sh", "-c", shell]);
    let output = run("echo out; echo err >&2");
    assert_eq!((output.exit_code(), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    let output = run("echo out; echo err >&2; exit 3");
    assert_eq!((output.code, output.stdout.as_str(), output.stderr.as_str()), (Some(3), "out\n", "err\n"));
    // More than any pipe or sensible buffer holds.
    let output = run("head -c 3000000 /dev/zero; exit 1");
    assert_eq!((output.exit_code(), output.stdout.len()), (1, 3_000_000));
    // When stdout and stderr share a destination, as under cron, their order is preserved.
    let script = "for i in 1 2 3; do echo out$i; echo err$i >&2; done; exit 1";
    let mut shell = env.shell(&format!("$LH run demo --only-errors -- sh -c '{script}' 2>&1"));
    assert_eq!(shell.finish().stdout, "out1\nerr1\nout2\nerr2\nout3\nerr3\n");
    // Leasehold's own messages are not suppressed.
    let output = env.run(&["run", "demo", "--only-errors", "-v", "--", "true"]);
    assert!(output.stderr.contains("demo held (token "), "{output:?}");
}

#[test]
fn dry_run_prints_the_plan_and_runs_nothing() {
    let env = Fixture::any_store();
    let args = ["run", "demo", "--dry-run", "--ttl", "2m", "--at-least", "10s", "--once", "daily"];
    let more = ["--at-most", "1h", "--", "touch", "ran"];
    let output = env.leasehold(&args).args(more).finish();
    let text = &output.stdout;
    assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{output:?}");
    for part in [
        "store    ",
        "lock     demo",
        "state    free",
        "once     daily: 2",
        "not done yet",
        "command  touch ran",
        "action   run",
        "40.0s 80.0s ..",
        "+40.0s  first failure",
        "+59.4s  half of the lease has elapsed",
        "+108.7s  SIGTERM",
        "+118.7s  SIGKILL",
        "+120.0s  the lease expires",
        "--ttl 2m --grace 10s --at-least 10s --at-most 1h\n",
        "10s  the cooldown ends; the lock is not free earlier",
        "1h  SIGTERM, SIGKILL 10s later, exit 124",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!env.path("ran").exists());
    let _holder = env.hold(&[], "sleep 600");
    let output = env.run(&["run", "demo", "--dry-run", "--json", "--", "true"]);
    let object: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!((&object["would"], &object["state"]), (&"skip: busy".into(), &"held".into()));
}

#[test]
fn dash_c_runs_a_shell_line() {
    let env = Fixture::any_store();
    let output = env.run(&["run", "demo", "-c", "echo a | tr a b; exit 5"]);
    assert_eq!((output.exit_code(), output.stdout.as_str()), (5, "b\n"), "{output:?}");
    let output = env.run(&["run", "-c", "echo $LEASE_NAME", "demo", "--ttl", "9s"]);
    assert_eq!(output.stdout, "demo\n", "{output:?}");
    let output = env.run(&["run", "demo", "-c", "echo a", "--", "touch", "ran"]);
    assert_eq!(output.exit_code(), 64, "{output:?}");
    assert!(!env.path("ran").exists());

    let _holder = env.hold(&[], "sleep 600");
    let output = env.run(&["run", "demo", "-v", "-c", "echo a"]);
    assert!(output.stderr.contains("leasehold run demo -v -c 'echo a' --wait 10m\n"), "{output:?}");
}
