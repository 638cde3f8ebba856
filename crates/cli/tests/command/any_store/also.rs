//! `--also`: one command under several locks. It acquires all or none, and losing one ends all.

use std::time::Duration;

use super::job_control::{foreground, sleep_for, start_suspended};
use crate::test_env::{
    BINARY, MAX_DELAY, Running, TestEnv, code, spawn_in_terminal, stderr, stdout, timed, wait_until,
};
use crate::tools::has;

const BOTH: [&str; 4] = ["run", "demo", "--also", "other"];

#[test]
fn holds_all_locks_and_exports_each_token() {
    let env = TestEnv::new();
    let script = "echo $LEASE_NAME; echo $LEASE_TOKEN; echo $LEASE_TOKENS; \"$LH\" check && \
                  LEASEHOLD_STORE=sqlite:/none/x \"$LH\" check other && echo all; \"$LH\" renew; echo $?";
    let args = ["run", "demo", "--also", "other", "--also", "a", "--also", "demo", "--", "sh", "-c", script];
    let output = env.leasehold(args).env("LH", BINARY).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let text = stdout(&output);
    let lines: Vec<_> = text.lines().collect();
    assert_eq!((lines[0], &lines[3..]), ("demo,a,other", &["all", "64"][..]), "{output:?}");
    let tokens: Vec<_> = lines[2].split(',').map(|one| one.split_once('=').unwrap()).collect();
    assert_eq!(tokens.iter().map(|(name, _)| *name).collect::<Vec<_>>(), ["demo", "a", "other"]);
    assert_eq!(tokens[0].1, lines[1]);
    assert!(
        stderr(&output).contains("cannot identify the lease: LEASE_NAME lists several locks"),
        "{output:?}"
    );
    assert!(env.is_free("demo") && env.is_free("a") && env.is_free("other"));
}

#[test]
fn busy_lock_is_named_and_the_others_stay_free() {
    let env = TestEnv::new();
    let _holder = env.start(&[], "sleep 60");
    let args = ["run", "a", "--also", "demo", "--busy", "fail", "--", "touch", "ran"];
    let output = env.leasehold(args).output().unwrap();
    assert_eq!(code(output.status), 75, "{output:?}");
    let text = stderr(&output);
    assert!(
        text.starts_with("error[LH0011]: demo is held by ") && text.contains("leasehold status demo"),
        "{text}"
    );
    assert!(env.is_free("a"));
    let args = ["run", "a", "--also", "demo", "--wait", "300ms", "--", "touch", "ran"];
    assert_eq!(code(env.leasehold(args).output().unwrap().status), 75);
    assert!(env.is_free("a"));
    let output = env.leasehold(["pause", "other", "--for", "1h"]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let output = env.leasehold(["run", "a", "--also", "other", "-v", "--", "touch", "ran"]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(stderr(&output).contains("skipped, other is paused"), "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn opposite_orders_do_not_deadlock() {
    let env = TestEnv::new();
    let script = "mkdir inside || exit 99; sleep 0.02; rmdir inside";
    let run = |one: &str, other: &str| {
        Running::spawn(env.leasehold(["run", one, "--also", other, "-w30s", "--", "sh", "-c", script]))
    };
    let all: Vec<_> = (0..4).flat_map(|_| [run("demo", "other"), run("other", "demo")]).collect();
    for one in all {
        let output = one.output();
        assert_eq!(code(output.status), 0, "{output:?}");
    }
}

#[test]
fn losing_one_lock_stops_the_command_and_releases_the_rest() {
    let env = TestEnv::new();
    let flags = ["--also", "other", "--ttl", "9s"];
    let holder = env.start(&flags, "trap 'echo term > received; exit 3' TERM; while :; do sleep 0.02; done");
    let token = env.status("other")["token"].to_string();
    let output = env.leasehold(["break", "other", "--yes", "--token", &token]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let output = holder.output();
    assert_eq!((code(output.status), env.read("received").as_str()), (79, "term\n"), "{output:?}");
    wait_until("the other lock is free", || env.is_free("demo"));
}

#[test]
fn nested_run_needs_all_locks_held() {
    let env = TestEnv::new();
    for (outer, inner, exit) in [
        ("--also other", "other", 0),
        ("--also other", "other --also demo", 0),
        ("", "demo --also other", 75),
        ("", "other --also demo", 75),
    ] {
        let inner = format!("\"$LH\" run {inner} -w forever -- sh -c 'echo $LEASE_NAME $LEASE_TOKENS'");
        let script = format!("\"$LH\" run demo {outer} -- sh -c 'echo $LEASE_TOKENS; eval \"$INNER\"'");
        let (output, took) = timed(|| env.shell(&script).env("INNER", &inner).output().unwrap());
        assert_eq!(code(output.status), exit, "{inner}: {output:?}");
        assert!(took < MAX_DELAY, "{took:?}");
        if exit == 75 {
            assert!(stderr(&output).starts_with("error[LH0042]: demo is held by an outer run: "));
            assert!(env.is_free("other"));
        }
    }
}

#[test]
fn ctrl_z_keeps_all_locks() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = TestEnv::new();
    let (shell, _) = start_suspended(&env, "--also other --ttl 4s");
    let tokens = || ["demo", "other"].map(|name| env.status(name)["token"].clone());
    let before = tokens();
    sleep_for(Duration::from_secs(6));
    assert_eq!(tokens(), before, "the leases must not change");
    env.write("done", "");
    assert_eq!(foreground(&env, shell), "code 0\n");
    assert!(env.is_free("demo") && env.is_free("other"));
}

#[test]
fn waits_for_all_locks_at_a_terminal() {
    if !has("script") {
        return;
    }
    let env = TestEnv::new();
    let holder = env.start(&[], "while [ ! -e done ]; do sleep 0.02; done");
    let line = format!("exec {BINARY} run a --also demo -w60s -- sh -c 'echo $LEASE_TOKENS > tokens'");
    let waiter = spawn_in_terminal(&env, &line);
    wait_until("the progress line is shown", || env.read("typescript").contains("waiting for a,demo"));
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    assert_eq!(code(waiter.output().status), 0, "{}", env.read("typescript"));
    let tokens = env.read("tokens");
    assert!(tokens.starts_with("a=") && tokens.contains(",demo="), "{tokens}");
}

#[test]
fn incompatible_options_are_refused() {
    let env = TestEnv::new();
    let run = |flags: &str, exit: i32, part: &str| {
        let args = BOTH.into_iter().chain(flags.split_whitespace()).chain(["--", "touch", "ran"]);
        let output = env.leasehold(args).env_remove("LEASEHOLD_STORE").output().unwrap();
        assert_eq!(code(output.status), exit, "{flags}: {output:?}");
        assert!(stderr(&output).contains(part), "{flags}: {output:?}");
    };
    let file = |more: &str| {
        env.write(".config/leasehold/config.toml", &format!("store = '{}'\n{more}", env.url()));
    };
    file("");
    run("--shared", 64, "--also cannot be used with --shared");
    run("--also a*", 64, "not a lock name");
    file(&format!("[[lock]]\nmatch = 'other'\nstore = '{}'\n", env.store.other_url()));
    run("", 64, "--also: other is in the store ");
    file("[[lock]]\nmatch = 'demo'\nalso = ['b']\n");
    let output = env.leasehold(["run", "demo", "--", "sh", "-c", "echo $LEASE_NAME"]).output().unwrap();
    assert_eq!(stdout(&output), "demo,b\n", "{output:?}");
    let output = env.leasehold(["try", "demo"]).output().unwrap();
    assert_eq!(code(output.status), 78, "{output:?}");
    assert!(!env.path("ran").exists());
}
