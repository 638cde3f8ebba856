//! The output of a run (`--report`, `--only-errors`, `--dry-run`), and `-c`.

use serde_json::Value;

use crate::test_env::{BINARY, TestEnv, code, stderr, stdout};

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
fn report(env: &TestEnv, flags: &[&str], command: &[&str]) -> Value {
    let args = ["run", "demo", "--report", "report.json"].iter().chain(flags).chain(&["--"]).chain(command);
    let output = env.leasehold(args).output().unwrap();
    let report: Value =
        serde_json::from_str(&env.read("report.json")).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert_eq!(report.as_object().unwrap().keys().collect::<Vec<_>>(), KEYS);
    assert_eq!(report["exit"], code(output.status));
    report
}

#[test]
fn report_covers_each_outcome() {
    let env = TestEnv::new();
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

    let holder = env.start(&["--ttl", "60s"], "until [ -e done ]; do sleep 0.02; done");
    let busy = report(&env, &[], &["true"]);
    assert_eq!((&busy["outcome"], &busy["reason"]), (&"skipped".into(), &"busy".into()));
    let refused = report(&env, &["--busy", "fail"], &["true"]);
    assert_eq!((&refused["outcome"], &refused["error"]["code"]), (&"busy".into(), &"LH0011".into()));
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);

    let script = "until [ -e gone ]; do sleep 0.02; done";
    let loser = env.start(&["--ttl", "60s", "--report", "lost.json"], script);
    env.store.delete_leases();
    env.write("gone", "");
    assert_eq!(code(loser.output().status), 79);
    let lost: Value = serde_json::from_str(&env.read("lost.json")).unwrap();
    assert_eq!((&lost["outcome"], &lost["error"]["code"]), (&"lost".into(), &"LH0031".into()));
}

#[test]
fn report_destination_is_validated() {
    let env = TestEnv::new();
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("{BINARY} run demo --report fd:7 -- sh -c 'echo mine' 7>report.json")]);
    env.configure(&mut shell);
    let output = shell.output().unwrap();
    assert_eq!(stdout(&output), "mine\n", "{output:?}");
    let report: Value = serde_json::from_str(&env.read("report.json")).unwrap();
    assert_eq!(report["outcome"], "ok");
    for bad in ["fd:7", "fd:3", "fd:5", "fd:x", "fd:-1", "missing/report.json", "/"] {
        let output = env.leasehold(["run", "demo", "--report", bad, "--", "touch", "ran"]).output().unwrap();
        assert_eq!(code(output.status), 64, "{bad}: {output:?}");
        assert!(stderr(&output).starts_with("error[LH0005]: --report "), "{bad}: {output:?}");
    }
    let output = env.shell("$LH run demo --report fd:7 -- touch ran 7<report.json").output().unwrap();
    assert_eq!(code(output.status), 64, "{output:?}");
    assert!(stderr(&output).contains("--report fd:7: the descriptor is not open for writing"), "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn only_errors_prints_output_on_failure() {
    let env = TestEnv::new();
    let run = |shell: &str| {
        env.leasehold(["run", "demo", "--only-errors", "--", "sh", "-c", shell]).output().unwrap()
    };
    let output = run("echo out; echo err >&2");
    assert_eq!((code(output.status), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    let output = run("echo out; echo err >&2; exit 3");
    assert_eq!((code(output.status), stdout(&output), stderr(&output)), (3, "out\n".into(), "err\n".into()));
    // More than any pipe or sensible buffer holds.
    let output = run("head -c 3000000 /dev/zero; exit 1");
    assert_eq!((code(output.status), output.stdout.len()), (1, 3_000_000));
    // When stdout and stderr share a destination, as under cron, their order is preserved.
    let mut shell = std::process::Command::new("sh");
    let script = "for i in 1 2 3; do echo out$i; echo err$i >&2; done; exit 1";
    shell.args(["-c", &format!("{BINARY} run demo --only-errors -- sh -c '{script}' 2>&1")]);
    env.configure(&mut shell);
    assert_eq!(stdout(&shell.output().unwrap()), "out1\nerr1\nout2\nerr2\nout3\nerr3\n");
    // Leasehold's own messages are not suppressed.
    let output = env.leasehold(["run", "demo", "--only-errors", "-v", "--", "true"]).output().unwrap();
    assert!(stderr(&output).contains("demo held (token "), "{output:?}");
}

#[test]
fn dry_run_prints_the_plan_and_runs_nothing() {
    let env = TestEnv::new();
    let args = ["run", "demo", "--dry-run", "--ttl", "2m", "--at-least", "10s", "--once", "daily"];
    let more = ["--at-most", "1h", "--", "touch", "ran"];
    let output = env.leasehold(args.iter().chain(&more)).output().unwrap();
    let text = stdout(&output);
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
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
    let _holder = env.start(&[], "sleep 60");
    let output = env.leasehold(["run", "demo", "--dry-run", "--json", "--", "true"]).output().unwrap();
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&object["would"], &object["state"]), (&"skip: busy".into(), &"held".into()));
}

#[test]
fn dash_c_runs_a_shell_line() {
    let env = TestEnv::new();
    let output = env.leasehold(["run", "demo", "-c", "echo a | tr a b; exit 5"]).output().unwrap();
    assert_eq!((code(output.status), stdout(&output).as_str()), (5, "b\n"), "{output:?}");
    let output = env.leasehold(["run", "-c", "echo $LEASE_NAME", "demo", "--ttl", "9s"]).output().unwrap();
    assert_eq!(stdout(&output), "demo\n", "{output:?}");
    let output = env.leasehold(["run", "demo", "-c", "echo a", "--", "touch", "ran"]).output().unwrap();
    assert_eq!(code(output.status), 64, "{output:?}");
    assert!(!env.path("ran").exists());

    let _holder = env.start(&[], "sleep 60");
    let output = env.leasehold(["run", "demo", "-v", "-c", "echo a"]).output().unwrap();
    assert!(stderr(&output).contains("leasehold run demo -v -c 'echo a' --wait 10m\n"), "{output:?}");
}
