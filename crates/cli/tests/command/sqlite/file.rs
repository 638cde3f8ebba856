//! Behaviour specific to a file store: creation, ownership by another user, single-host scope, and hanging
//! I/O.

use leasehold_testbed::wait;

use crate::any_store::guard::alive;
use crate::any_store::lease_loss::{IGNORES_SIGTERM, TTL, assert_killed_before};
use crate::any_store::store_errors::run;
use crate::fixture::{Fixture, Process};
use crate::tools::{has, tool};

#[test]
fn file_creation_is_reported_once() {
    let env = Fixture::sqlite();
    let output = env.run(&["run", "demo", "--", "true"]);
    let text = &output.stderr;
    assert_eq!(output.exit_code(), 0);
    assert!(text.starts_with("leasehold: created ") && text.contains("this machine only"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    let output = env.run(&["run", "demo", "--", "true"]);
    assert!(output.stderr.is_empty(), "{output:?}");
}

#[test]
fn read_only_commands_create_nothing() {
    let env = Fixture::sqlite();
    for (args, expected) in [(&["status", "a"][..], 1), (&["history", "a"], 0), (&["list", "--all"], 0)] {
        let output = env.run(args);
        assert_eq!(output.exit_code(), expected, "{output:?}");
        assert!(!output.stdout.contains("memory:") && !env.path("locks.db").exists(), "{output:?}");
    }
    let before = env.status("a");
    assert!(env.run(&["init"]).code == Some(0));
    assert_eq!(before, env.status("a"));
}

#[test]
fn unrelated_file_is_left_alone() {
    let env = Fixture::sqlite();
    let path = env.write("foreign", &"this is somebody's diary\n".repeat(100));
    let before = std::fs::read(&path).unwrap();
    for flags in [&[][..], &["--store-down", "run"], &["--store-down", "skip"]] {
        let output = run(&env, &format!("sqlite:{}", path.display()), flags);
        assert_eq!(output.exit_code(), 76, "{output:?}");
        assert!(output.stderr.starts_with("error[LH0120]: "), "{output:?}");
        assert!(output.stderr.contains("effect   the command was not run"), "{output:?}");
    }
    assert_eq!(std::fs::read(&path).unwrap(), before);
    assert!(!env.path("ran").exists());
}

#[test]
fn insufficient_scope_is_refused() {
    let env = Fixture::sqlite();
    let output = run(&env, &env.url(), &["--scope", "fleet"]);
    assert_eq!(output.exit_code(), 78, "{output:?}");
    let text = &output.stderr;
    assert!(text.starts_with("error[LH0130]: ") && text.contains("this machine only"), "{text}");
    assert!(!env.path("locks.db").exists());
    assert_eq!(run(&env, "memory:", &["--scope", "host"]).exit_code(), 78);
    assert!(!env.path("ran").exists());
}

/// Hanging I/O is a file's equivalent of dropped packets. Each system call on the store's files is delayed
/// for longer than the test runs, so it returns neither a result nor an error.
#[test]
#[cfg_attr(xtask, tier(full))]
fn check_12_hanging_io_stops_the_command() {
    if !has("strace") {
        return;
    }
    let env = Fixture::sqlite().initialized();
    let holder = env.hold(&TTL, IGNORES_SIGTERM);
    let mut strace = tool("strace");
    strace.args(["-f", "-p", &holder.pid().to_string(), "-o", env.path("trace").to_str().unwrap()]);
    for file in ["locks.db", "locks.db-wal", "locks.db-shm"] {
        strace.arg("-P").arg(env.path(file));
    }
    strace
        .args(["-e", "inject=all:delay_enter=60s"])
        .stderr(std::fs::File::create(env.path("stderr")).unwrap());
    let mut strace = Process::spawn(&mut strace);
    wait::until("strace attaches or fails", || {
        env.read("stderr").contains("attached") || !strace.is_running()
    });
    if !strace.is_running() {
        eprintln!(
            "skipped: strace may not attach here ({}); run as root, or set kernel.yama.ptrace_scope to 0",
            env.read("stderr").trim()
        );
        return;
    }
    let expires = env.expires_at("demo").unwrap();
    wait::until("the run has ended", || alive(&[holder.pid()]).is_empty());
    // While it delays a call, strace does not pass the traced process's exit on to its parent.
    drop(strace);
    assert_killed_before(&env, &holder.wait(), expires);
    assert!(!env.read("trace").is_empty(), "no store call was delayed");
}
