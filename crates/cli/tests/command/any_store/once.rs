//! `--once`: a job runs once per period or key, on the first host to try. By default only a successful run
//! counts.

use serde_json::Value;

use super::schema::check;
use crate::test_env::{Running, TestEnv, code, stderr, stdout, wait_until};

/// Runs a shell line with these flags, and returns the exit code.
fn once(env: &TestEnv, flags: &[&str], shell: &str) -> i32 {
    let args = ["run", "demo"].iter().chain(flags).copied().chain(["--", "sh", "-c", shell]);
    let output = env.leasehold(args).output().unwrap();
    assert!(output.stderr.is_empty(), "{output:?}");
    code(output.status)
}

#[test]
fn check_19_one_of_five_hosts_runs_and_the_rest_skip_silently() {
    let env = TestEnv::new();
    for period in ["daily", "monthly", "order-10017"] {
        let script = format!("echo {period} >> ran");
        let all: Vec<Running> = (0..5)
            .map(|_| {
                let args = ["run", period, "--once", period, "--wait", "30s", "--", "sh", "-c", &script];
                Running::spawn(env.leasehold(args))
            })
            .collect();
        for running in all {
            let output = running.output();
            // A wait of more than two seconds is reported.
            let silent = stderr(&output).lines().all(|line| line.starts_with("leasehold: waiting for "));
            assert!(code(output.status) == 0 && silent, "{output:?}");
        }
    }
    assert_eq!(env.read("ran").lines().collect::<Vec<_>>(), ["daily", "monthly", "order-10017"]);
}

#[test]
fn done_job_exits_0_under_any_busy_policy() {
    let env = TestEnv::new();
    assert_eq!(once(&env, &["--once", "daily"], "echo ran >> ran"), 0);
    for flags in [&["--busy", "fail"][..], &["--busy", "skip"], &["--wait", "1s"], &[]] {
        let flags: Vec<&str> = flags.iter().chain(&["--once", "daily"]).copied().collect();
        assert_eq!(once(&env, &flags, "echo ran >> ran"), 0);
    }
    assert_eq!(env.read("ran"), "ran\n");
    let output = env.leasehold(["run", "demo", "--once", "daily", "-v", "--", "true"]).output().unwrap();
    let text = stderr(&output);
    assert!(text.contains("skipped, demo is done for 2"), "{text}");
    assert!(text.contains("leasehold forget demo --once daily"), "{text}");
    // Each period and each lock name has its own marker.
    assert_eq!(once(&env, &["--once", "monthly"], "echo ran >> ran"), 0);
    assert_eq!(env.read("ran"), "ran\nran\n");
}

#[test]
fn waiter_rechecks_the_marker() {
    let env = TestEnv::new();
    let holder = env.start(&["--once", "k"], "until [ -e done ]; do sleep 0.02; done; echo first >> ran");
    let args = ["run", "demo", "--once", "k", "-w30s", "--", "sh", "-c", "echo second >> ran"];
    let waiter = Running::spawn(env.leasehold(args));
    wait_until("the waiter is queued", || env.waiters("demo") == 1);
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    let output = waiter.output();
    // A long wait is reported, but skipping a job that is already done is silent.
    let silent = output.stderr.is_empty() || stderr(&output).starts_with("leasehold: waiting for demo ");
    assert!(code(output.status) == 0 && silent && !stderr(&output).contains("skipped"), "{output:?}");
    assert_eq!(env.read("ran"), "first\n");
    assert!(env.is_free("demo"), "the lock must be released");
}

#[test]
fn check_20_failed_command_is_not_done() {
    let env = TestEnv::new();
    assert_eq!(once(&env, &["--once", "daily"], "echo one >> ran; exit 3"), 3);
    assert_eq!(once(&env, &["--once", "daily", "--on-fail", "release"], "echo two >> ran; exit 4"), 4);
    assert_eq!(once(&env, &["--once", "daily"], "echo three >> ran"), 0);
    assert_eq!(once(&env, &["--once", "daily"], "echo four >> ran"), 0);
    assert_eq!(env.read("ran"), "one\ntwo\nthree\n");
    let output = env.leasehold(["run", "demo", "--once", "k", "--", "/nonexistent"]).output().unwrap();
    assert_eq!(code(output.status), 127);
    assert_eq!(once(&env, &["--once", "k"], "echo five >> ran"), 0);
    assert!(env.read("ran").ends_with("five\n"));
}

/// Sends SIGTERM to a run whose command then exits with 0. Returns its exit code, its stderr and its history entry.
fn interrupt(env: &TestEnv, flags: &[&str]) -> (i32, String, Value) {
    let flags = [&["--once", "k", "--report", "report.json"], flags].concat();
    let running = env.start(&flags, "trap 'exit 0' TERM; while :; do sleep 0.02 & wait; done");
    running.signal("TERM");
    let output = running.output();
    let history = stdout(&env.leasehold(["history", "demo", "-n", "1", "--json"]).output().unwrap());
    for (schema, text) in [("report", &env.read("report.json")), ("history", &history)] {
        check(schema, text);
        assert_eq!(serde_json::from_str::<Value>(text).unwrap()["interrupted_by"], 15, "{text}");
    }
    (code(output.status), stderr(&output), serde_json::from_str(&history).unwrap())
}

#[test]
fn success_after_a_signal_is_done_with_a_warning() {
    let env = TestEnv::new();
    let (exit, log, run) = interrupt(&env, &[]);
    assert_eq!((exit, &run["outcome"]), (0, &"ok".into()), "{log}");
    assert!(log.contains("demo is marked as done, but its command exited with 0 after SIGTERM"), "{log}");
    assert!(log.contains("--on-interrupt fail") && log.contains("leasehold forget demo --once k"), "{log}");
    assert!(stdout(&env.leasehold(["history", "demo"]).output().unwrap()).contains("ok (interrupted)"));
    assert_eq!(once(&env, &["--once", "k"], "exit 3"), 0);
}

#[test]
fn on_interrupt_fail_leaves_the_job_to_the_next_run() {
    let env = TestEnv::new();
    for flags in [&["--on-interrupt", "fail"][..], &[]] {
        let (exit, log, run) = interrupt(&env, flags);
        assert!(exit == 143 && log.contains("after SIGTERM, which counts as a failure"), "{exit}: {log}");
        assert_eq!((&run["outcome"], &run["error"]), (&"failed".into(), &"interrupted by SIGTERM".into()));
        env.write(".config/leasehold/config.toml", "[run]\non_interrupt = 'fail'\n");
    }
    for _ in 0..2 {
        assert_eq!(once(&env, &["--once", "k"], "echo ran >> ran"), 0);
    }
    assert_eq!(env.read("ran"), "ran\n");
}

#[test]
fn once_after_start_counts_failures() {
    let env = TestEnv::new();
    let start = ["--once", "k", "--once-after", "start"];
    // A command that failed to start does not count.
    let args = ["run", "demo"].iter().chain(&start).chain(&["--", "/nonexistent"]).copied();
    assert_eq!(code(env.leasehold(args).output().unwrap().status), 127);
    assert_eq!(once(&env, &start, "echo one >> ran; exit 3"), 3);
    assert_eq!(once(&env, &start, "echo two >> ran"), 0);
    // With `--on-fail release`, a failed run does not count.
    let flags = ["--once", "other", "--once-after", "start", "--on-fail", "release"];
    assert_eq!(once(&env, &flags, "echo three >> ran; exit 3"), 3);
    assert_eq!(once(&env, &flags, "echo four >> ran"), 0);
    assert_eq!(env.read("ran"), "one\nthree\nfour\n");
}

#[test]
fn marker_ends_by_forget_or_expiry() {
    let env = TestEnv::new();
    assert_eq!(once(&env, &["--once", "daily"], "echo ran >> ran"), 0);
    let output = env.leasehold(["forget", "demo", "--once", "daily"]).output().unwrap();
    assert!(stdout(&output).starts_with("forgot that demo was done on 2"), "{output:?}");
    assert_eq!(once(&env, &["--once", "daily"], "echo ran >> ran"), 0);
    assert_eq!(env.read("ran"), "ran\nran\n");
    // `forget` also accepts the slot as `status` shows it.
    let slot = env.status("demo")["once"]["slot"].as_str().unwrap().to_owned();
    let output = env.leasehold(["forget", "demo", "--once", &slot]).output().unwrap();
    assert!(stdout(&output).starts_with("forgot"), "{output:?}");
    let output = env.leasehold(["forget", "demo", "--once", &slot]).output().unwrap();
    assert!(stdout(&output).contains("nothing to forget") && output.status.success(), "{output:?}");
    let output = env.leasehold(["forget", "demo"]).output().unwrap();
    assert_eq!(code(output.status), 64, "{output:?}");

    let short = ["--once", "k", "--once-keep", "200ms"];
    assert_eq!(once(&env, &short, "echo kept > kept"), 0);
    wait_until("the marker has expired", || {
        once(&env, &short, "echo again > kept");
        env.read("kept") == "again\n"
    });
}

#[test]
fn config_period_is_shown_in_status() {
    let env = TestEnv::new();
    let rules = "[[lock]]\nmatch = 'demo'\nonce = 'daily'\ntz = 'Asia/Tokyo'\n";
    env.write(".config/leasehold/config.toml", rules);
    let status = env.status("demo");
    assert_eq!((&status["once"]["period"], &status["once"]["done"]), (&"daily".into(), &false.into()));
    for _ in 0..2 {
        assert_eq!(once(&env, &[], "echo ran >> ran"), 0);
    }
    assert_eq!(env.read("ran"), "ran\n");
    let status = env.status("demo");
    assert_eq!(status["once"]["done"], true);
    assert_eq!(status["last_ok"]["exit_code"], 0);
    assert_eq!(status["skips_since_ok"], 1);
    let text = stdout(&env.leasehold(["status", "demo"]).output().unwrap());
    for part in ["once      daily: 2", " done ", "recent    ok ", "last ok   ended ", "skipped once since"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    env.write(".config/leasehold/config.toml", "[run]\nonce = 'dayly'\n");
    let output = env.leasehold(["run", "demo", "--", "touch", "wrong"]).output().unwrap();
    assert_eq!(code(output.status), 78, "{output:?}");
    assert!(!env.path("wrong").exists());
}

#[test]
fn library_and_cli_share_markers() {
    use leasehold::{Leasehold, OnceOutcome, OnceRun};
    let env = TestEnv::new();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let client = runtime.block_on(Leasehold::connect(&env.url())).unwrap();
    let work = async |run: &OnceRun| {
        run.remember_text("seventeen pages")?;
        Ok::<_, leasehold::Error>(())
    };
    // The CLI first, then the library.
    assert_eq!(once(&env, &["--once", "monthly"], "echo ran >> ran"), 0);
    let outcome = runtime.block_on(client.once_per("monthly", "demo").run(work)).unwrap();
    assert!(matches!(outcome, OnceOutcome::AlreadyDone { remembered: None, .. }), "{outcome:?}");
    // The library first, then the CLI.
    let outcome = runtime.block_on(client.once_per("weekly", "demo").tz("Asia/Tokyo").run(work)).unwrap();
    assert!(matches!(outcome, OnceOutcome::Ran(Ok(()))), "{outcome:?}");
    assert_eq!(once(&env, &["--once", "weekly", "--tz", "Asia/Tokyo"], "echo ran >> ran"), 0);
    let status = env.status("demo");
    assert_eq!((&status["once"]["period"], &status["once"]["done"]), (&"weekly".into(), &true.into()));
    // The library's `once(key)` is equivalent to `run KEY --once done`.
    let outcome = runtime.block_on(client.once("order:10017").run(work)).unwrap();
    assert!(matches!(outcome, OnceOutcome::Ran(Ok(()))), "{outcome:?}");
    let args = ["run", "order:10017", "--once", "done", "--", "sh", "-c", "echo ran >> ran"];
    assert_eq!(code(env.leasehold(args).output().unwrap().status), 0);
    assert_eq!(env.read("ran"), "ran\n");
    assert_eq!(env.status("order:10017")["once"]["done"], true);
    let output = env.leasehold(["forget", "order:10017", "--once", "done"]).output().unwrap();
    assert!(stdout(&output).starts_with("forgot"), "{output:?}");
    let outcome = runtime.block_on(client.once("order:10017").run(work)).unwrap();
    assert!(matches!(outcome, OnceOutcome::Ran(Ok(()))), "{outcome:?}");
    runtime.block_on(client.close()).unwrap();
}
