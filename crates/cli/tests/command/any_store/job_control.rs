//! Checks 3 and 4: Ctrl-Z, `fg`, and closing the terminal. Reports a skip if `script` is not installed.
#![cfg_attr(xtask, tier(full))]

use std::time::Duration;

use leasehold_testbed::wait;

use super::guard::{alive, assert_die_within};
use crate::fixture::{Fixture, MAX_DELAY, Process, signal, timed};
use crate::tools::has;

/// Starts a command in a shell with job control and suspends it with Ctrl-Z. The command does not fork,
/// because a shell that is stopped in the middle of a fork is not reported as stopped.
pub(crate) fn start_suspended(env: &Fixture, flags: &str) -> (Process, Vec<u32>) {
    let mut shell = env.spawn_in_terminal("exec bash --norc --noprofile -i");
    shell.type_in(&format!(
        "$LH run demo {flags} -- sh -c 'echo $$ > up; until [ -e done ]; do :; done; echo end > end'\n"
    ));
    wait::until("the command has started", || env.read("up").ends_with('\n'));
    let pid = env.read("up").trim().parse().unwrap();
    shell.type_in("\u{1a}");
    shell.type_until("echo prompt > prompt\n", "the shell has its prompt", || {
        env.read("prompt") == "prompt\n"
    });
    (shell, vec![pid])
}

/// Runs `fg` and returns the line that reports its exit code.
pub(crate) fn foreground(env: &Fixture, mut shell: Process) -> String {
    shell.type_in("fg\n");
    shell.type_in("echo code $? > code\nexit\n");
    drop(shell.wait());
    env.read("code")
}

#[test]
fn check_03_ctrl_z_keeps_the_lease_and_fg_resumes() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let (shell, pids) = start_suspended(&env, "--ttl 6s --grace 500ms");
    let token = env.status("demo")["token"].clone();
    env.assert_outlasts_its_ttl("demo");
    assert_eq!(env.status("demo")["token"], token, "the lease must not change");
    assert_eq!(alive(&pids), pids);
    env.write("done", "");
    assert!(!env.path("end").exists(), "the stopped command made progress");
    assert_eq!(foreground(&env, shell), "code 0\n");
    assert_eq!(env.read("end"), "end\n");
    let screen = env.read("typescript");
    assert!(screen.contains("still holding demo while stopped"), "{screen}");
    assert!(env.is_free("demo"));
}

#[test]
fn check_03_stopped_command_does_not_resume_after_lease_loss() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let (shell, _) = start_suspended(&env, "--ttl 6s --grace 500ms");
    env.store.delete_leases();
    env.write("done", "");
    assert_eq!(foreground(&env, shell), "code 79\n");
    assert!(!env.path("end").exists(), "the command resumed without a lease");
}

#[test]
fn check_03_stopped_command_is_killed_before_the_lease_ends() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let (shell, pids) = start_suspended(&env, "-q --ttl 6s --grace 500ms");
    let blocked = env.store.block();
    assert_die_within(&pids, Duration::from_secs(6));
    drop(blocked);
    env.write("done", "");
    assert_eq!(foreground(&env, shell), "code 79\n");
    assert!(!env.path("end").exists(), "the command resumed without a lease");
}

#[test]
fn check_04_closing_the_terminal_sends_sighup_and_releases() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let mut shell = env.spawn_in_terminal("exec bash --norc --noprofile -i");
    shell.type_in("$LH run demo -- sh -c 'trap \"echo hup >> received; exit 0\" HUP; echo $$ > up; while :; do sleep 0.05; done'\n");
    wait::until("the command has started", || env.read("up").ends_with('\n'));
    let pid: u32 = env.read("up").trim().parse().unwrap();
    shell.signal("KILL");
    wait::until("the command is dead", || alive(&[pid]).is_empty());
    wait::until("the lock is free", || env.is_free("demo"));
    assert_eq!(env.read("received").lines().next(), Some("hup"));
}

/// Starts a waiter in a shell with job control, and suspends it with Ctrl-Z once it is queued.
fn start_suspended_waiter(env: &Fixture) -> Process {
    let mut shell = env.spawn_in_terminal("exec bash --norc --noprofile -i");
    shell.type_in("$LH run demo --ttl 5m -w5m -- sh -c 'echo first >> order'\n");
    wait_for_queue_helper(env);
    shell.type_in("\u{1a}");
    shell.type_until("echo prompt > prompt\n", "the shell has its prompt", || {
        env.read("prompt") == "prompt\n"
    });
    shell
}

/// Queues a second waiter, without a terminal.
fn second(env: &Fixture) -> Process {
    let waiter = env.spawn(&["run", "demo", "-w60s", "--", "sh", "-c", "echo second >> order"]);
    env.wait_for_waiters("demo", 2);
    waiter
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn ctrl_z_keeps_the_queue_position() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let holder = env.hold(&[], "until [ -e done ]; do sleep 0.02; done");
    let shell = start_suspended_waiter(&env);
    let second = second(&env);
    // More than twice the TTL of a queue entry that is not refreshed.
    std::thread::sleep(Duration::from_millis(4500));
    let status = env.status("demo");
    assert_eq!(status["waiters"].as_array().unwrap().len(), 2, "{status}");
    let waiter_pid = status["waiters"][0]["id"].as_str().unwrap().split('/').nth(1).unwrap().to_owned();
    let stat = std::fs::read_to_string(format!("/proc/{waiter_pid}/stat")).unwrap();
    assert!(stat.contains("(leasehold) T "), "the first waiter is not the stopped process: {stat}");
    let mut shell = shell;
    shell.type_in("fg\n");
    wait::until("the waiter resumes", || {
        std::fs::read_to_string(format!("/proc/{waiter_pid}/stat")).unwrap().contains("(leasehold) S ")
    });
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
    assert_eq!(second.wait().exit_code(), 0);
    assert_eq!(env.read("order"), "first\nsecond\n");
    shell.type_in("echo code $? > code\nexit\n");
    drop(shell.wait());
    assert_eq!(env.read("code"), "code 0\n");
    assert!(env.is_free("demo"));
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn stopped_waiter_is_passed_over_and_requeues() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let holder = env.hold(&[], "until [ -e done ]; do sleep 0.02; done");
    let shell = start_suspended_waiter(&env);
    let second = second(&env);
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
    let (output, took) = timed(|| second.wait());
    assert_eq!(output.exit_code(), 0);
    assert!(took < MAX_DELAY, "the stopped waiter delayed the next by {took:?}");
    wait::until("the lock is free", || env.is_free("demo"));
    assert_eq!(env.read("order"), "second\n");
    assert_eq!(foreground(&env, shell), "code 0\n");
    assert_eq!(env.read("order"), "second\nfirst\n");
    assert!(env.read("typescript").contains("lost the queue position"), "{}", env.read("typescript"));
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn interrupted_waiter_leaves_no_entry_or_helper() {
    if !has("script") || !has("bash") {
        return;
    }
    for interrupt in ["\u{3}", "KILL"] {
        let env = Fixture::any_store();
        let _holder = env.hold(&[], "sleep 600");
        let mut shell = env.spawn_in_terminal("exec bash --norc --noprofile -i");
        shell.type_in("$LH run demo -w60s -- touch ran\n");
        let (pid, helper) = wait_for_queue_helper(&env);
        if interrupt == "KILL" {
            signal(pid, interrupt);
        } else {
            shell.type_in(interrupt);
        }
        wait::until("the queue is empty", || env.waiters("demo") == 0);
        wait::until("the queue helper exits", || alive(&[helper]).is_empty());
        shell.type_in("echo code $? > code\nexit\n");
        drop(shell.wait());
        assert_eq!(env.read("code"), if interrupt == "KILL" { "code 137\n" } else { "code 130\n" });
        assert!(!env.path("ran").exists());
    }
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn run_queues_itself_if_its_helper_is_killed() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::any_store();
    let holder = env.hold(&[], "until [ -e done ]; do sleep 0.02; done");
    let mut shell = env.spawn_in_terminal("exec bash --norc --noprofile -i");
    shell.type_in("$LH run demo -w60s -- sh -c 'echo first >> order'\n");
    let (_, helper) = wait_for_queue_helper(&env);
    signal(helper, "KILL");
    wait::until("run has queued itself", || alive(&[helper]).is_empty() && env.waiters("demo") == 1);
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
    shell.type_in("echo code $? > code\nexit\n");
    drop(shell.wait());
    assert_eq!((env.read("code"), env.read("order")), ("code 0\n".into(), "first\n".into()));
}

/// Waits until the only waiter is queued through its helper, and returns the ids of both processes. Before that, the
/// first attempt of `run` itself is in the queue for a moment.
fn wait_for_queue_helper(env: &Fixture) -> (u32, u32) {
    let mut found = None;
    wait::until("the queue helper has started", || {
        let status = env.status("demo");
        let run = status["waiters"][0]["id"].as_str().and_then(|id| id.split('/').nth(1)?.parse().ok());
        found = run.map(|run| (run, queue_helpers(run))).filter(|(_, helpers)| !helpers.is_empty());
        found.is_some()
    });
    wait::until("the queue helper is queued", || env.waiters("demo") == 1);
    let (run, helpers) = found.unwrap();
    assert_eq!(helpers.len(), 1, "expected one queue helper");
    (run, helpers[0])
}

/// Returns the child processes that wait in the queue on behalf of a `run`.
pub(crate) fn queue_helpers(run: u32) -> Vec<u32> {
    let children = std::fs::read_to_string(format!("/proc/{run}/task/{run}/children")).unwrap_or_default();
    let name = |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    let children = children.split_whitespace().filter_map(|pid| pid.parse().ok());
    children.filter(|pid| name(pid) == "leasehold-queue\n").collect()
}
