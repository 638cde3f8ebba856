//! Check 19, `--at-least`: a host whose clock is slightly behind does not rerun a short job.

use std::time::Duration;

use crate::test_env::{Running, TestEnv, code, stderr, timed, wait_until};

#[test]
fn check_19_short_job_runs_on_one_of_five_hosts() {
    let env = TestEnv::new();
    // Hosts with skewed clocks start at the same local time, which is one after another in real time.
    for offset in [0, 3, 8, -3, -8] {
        let script = format!("echo {offset} >> ran");
        let output =
            env.leasehold(["run", "demo", "--at-least", "1h", "--", "sh", "-c", &script]).output().unwrap();
        assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    }
    assert_eq!(env.read("ran"), "0\n");
    let status = env.status("demo");
    assert_eq!(status["state"], "cooling");
    let output = env.leasehold(["run", "demo", "-v", "--", "true"]).output().unwrap();
    assert!(stderr(&output).contains("(at-least 1h)"), "{output:?}");
    let output = env.leasehold(["run", "demo", "--busy", "fail", "--", "true"]).output().unwrap();
    assert_eq!(code(output.status), 75, "{output:?}");
}

#[test]
fn cooldown_counts_from_the_start() {
    let env = TestEnv::new();
    let run = || env.leasehold(["run", "demo", "--at-least", "1s", "--wait", "30s", "--", "true"]);
    let (_, took) = timed(|| {
        assert_eq!(code(run().output().unwrap().status), 0);
        let (output, _) = timed(|| run().output().unwrap());
        assert_eq!(code(output.status), 0);
    });
    assert!(took >= Duration::from_secs(1), "the second run ended after {took:?}");
    // A command that outlasts `--at-least` frees the lock immediately.
    let args = ["run", "other", "--at-least", "100ms", "--", "sleep", "0.2"];
    assert_eq!(code(env.leasehold(args).output().unwrap().status), 0);
    assert!(env.is_free("other"));
}

#[test]
fn cooldown_applies_after_a_failure() {
    let env = TestEnv::new();
    let output =
        env.leasehold(["run", "demo", "--at-least", "1h", "--", "sh", "-c", "exit 3"]).output().unwrap();
    assert_eq!(code(output.status), 3);
    assert_eq!(env.status("demo")["state"], "cooling");
    let args = ["run", "other", "--at-least", "1h", "--on-fail", "release", "--", "sh", "-c", "exit 3"];
    assert_eq!(code(env.leasehold(args).output().unwrap().status), 3);
    assert!(env.is_free("other"), "--on-fail release must skip the cooldown");
}

#[test]
fn failed_start_has_no_cooldown() {
    let env = TestEnv::new();
    let script = env.write("script", "#!/bin/sh\n");
    for (program, exit) in [("/nonexistent", 127), (script.to_str().unwrap(), 126)] {
        let output = env.leasehold(["run", "demo", "--at-least", "1h", "--", program]).output().unwrap();
        assert_eq!(code(output.status), exit, "{output:?}");
        assert!(env.is_free("demo"));
    }
}

#[test]
fn waiter_runs_after_the_cooldown() {
    let env = TestEnv::new();
    let holder = env.start(&["--at-least", "700ms"], "until [ -e done ]; do sleep 0.02; done");
    let waiter = Running::spawn(env.leasehold(["run", "demo", "-w30s", "--", "touch", "second"]));
    wait_until("the waiter is queued", || env.waiters("demo") == 1);
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    assert_eq!(code(waiter.output().status), 0);
    assert!(env.path("second").exists());
}

/// Starts a run with these flags and kills it.
fn start_and_kill(env: &TestEnv, name: &str, flags: &[&str]) {
    let _ = std::fs::remove_file(env.path("up"));
    let mut args = vec!["run", name];
    args.extend(flags);
    args.extend(["--", "sh", "-c", "echo up > up; exec sleep 60"]);
    let holder = Running::spawn(env.leasehold(args));
    wait_until("the command has started", || env.read("up") == "up\n");
    holder.signal("KILL");
}

#[test]
fn cooldown_applies_to_a_killed_run() {
    let env = TestEnv::new();
    start_and_kill(&env, "demo", &["--at-least", "1h"]);
    wait_until("the lease has ended", || env.status("demo")["holders"].as_array().unwrap().is_empty());
    assert_eq!(env.status("demo")["state"], "cooling");
    let output = env.leasehold(["run", "demo", "--busy", "fail", "--", "true"]).output().unwrap();
    assert_eq!(code(output.status), 75, "{output:?}");
    // The lock becomes free once `--at-least` has passed.
    let (output, took) = timed(|| {
        start_and_kill(&env, "short", &["--at-least", "2s"]);
        env.leasehold(["run", "short", "--wait", "30s", "--", "true"]).output().unwrap()
    });
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(took >= Duration::from_secs(2), "the next run ended after {took:?}");
    // `--on-fail release` also applies to a killed run.
    start_and_kill(&env, "other", &["--at-least", "1h", "--on-fail", "release"]);
    let output = env.leasehold(["run", "other", "--wait", "30s", "--", "true"]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
}
