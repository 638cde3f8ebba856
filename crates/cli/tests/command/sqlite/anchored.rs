//! SQLite leases are anchored: the kernel keeps the lease held while any process of the command is alive,
//! even if `run` and its guard are dead.
#![cfg_attr(xtask, tier(full))]

use std::time::Duration;

use leasehold_testbed::wait;

use crate::any_store::guard::{alive, guard_of, guard_of_pid};
use crate::any_store::job_control::queue_helpers;
use crate::any_store::kill_points::kill;
use crate::fixture::{Fixture, signal};
use crate::tools::has;

/// Nothing remains to kill processes that left the command's process group, so the lease must outlive its
/// TTL.
#[test]
fn lock_is_held_while_the_tree_outlives_run_and_guard() {
    let env = Fixture::sqlite().initialized();
    let script = "for i in 1 2; do setsid sh -c 'echo $$ >> pids; exec sleep 600' & done; wait";
    let running = env.hold(&["--ttl", "6s", "--grace", "500ms"], script);
    wait::until("the pids are written", || env.read("pids").lines().count() == 2);
    let pids: Vec<u32> = env.read("pids").lines().map(|line| line.parse().unwrap()).collect();
    let guard = guard_of(&running).expect("run has a guard");
    // Freeze `run` first, so that neither process can react to the other's death.
    env.freeze(running.pid());
    signal(guard, "KILL");
    signal(running.pid(), "KILL");
    let waiter = env.spawn(&["run", "demo", "-w30s", "--", "touch", "in"]);
    env.wait_for_waiters("demo", 1);
    // Well beyond the TTL.
    std::thread::sleep(Duration::from_secs(8));
    assert_eq!(alive(&pids), pids);
    assert!(!env.path("in").exists(), "the waiter started while the tree was alive");
    // Kill one of the two processes. The other still keeps the lease held.
    signal(pids[1], "KILL");
    wait::until("the process is dead", || alive(&pids).len() == 1);
    std::thread::sleep(Duration::from_millis(500));
    assert!(!env.path("in").exists(), "the waiter started while part of the tree was alive");
    let orphans = orphaned_sleeps(&env);
    pids.iter().chain(&orphans).copied().for_each(kill);
    wait::until("the waiter has started", || env.path("in").exists());
    assert_eq!(waiter.wait().exit_code(), 0);
}

/// Returns the `sleep 600` processes that a killed shell of this test left behind.
fn orphaned_sleeps(env: &Fixture) -> Vec<u32> {
    let home = std::fs::canonicalize(env.path("")).unwrap();
    let pids = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let is_ours = |pid: &u32| {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        name == "sleep\n" && std::fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == home)
    };
    pids.filter(is_ours).collect()
}

/// The lease is granted to a process other than the one that runs the command, and must still be anchored to
/// the command's tree.
#[test]
fn transferred_lease_stays_anchored() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = Fixture::sqlite().initialized();
    let holder = env.hold(&[], "until [ -e done ]; do sleep 0.02; done");
    let mut shell = env.spawn_in_terminal("exec bash --norc --noprofile -i");
    // In a session of its own, so that it outlives `run` and its guard.
    let line = "setsid -fw sh -c 'echo $$ > pid; exec sleep 600'";
    shell.type_in(&format!("$LH run demo -w60s --ttl 6s --grace 500ms -- {line}\n"));
    env.wait_for_waiters("demo", 1);
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
    wait::until("the command has started", || env.read("pid").ends_with('\n'));
    let command: u32 = env.read("pid").trim().parse().unwrap();
    let second = env.spawn(&["run", "demo", "-w60s", "--", "touch", "in"]);
    env.wait_for_waiters("demo", 1);
    let id = env.status("demo")["holders"][0]["id"].as_str().unwrap().to_owned();
    let run: u32 = id.split('/').nth(1).unwrap().parse().unwrap();
    assert!(queue_helpers(run).is_empty(), "the queue helper is still running");
    std::thread::sleep(Duration::from_secs(2));
    assert!(!env.path("in").exists(), "the lease ended with the queue helper");
    // Freeze `run` first, so that neither process can react to the other's death.
    env.freeze(run);
    signal(guard_of_pid(run).unwrap(), "KILL");
    signal(run, "KILL");
    std::thread::sleep(Duration::from_secs(8));
    assert_eq!(alive(&[command]), [command]);
    assert!(!env.path("in").exists(), "the waiter started while the command was alive");
    signal(command, "KILL");
    wait::until("the second waiter has started", || env.path("in").exists());
    drop(second.wait());
}
