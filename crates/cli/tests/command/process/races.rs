//! Process trees that a walk of `/proc` does not see in full. The lock must stay held while any part of them runs.

use std::os::unix::process::CommandExt as _;

use leasehold_testbed::wait;

use super::{guard_of, is_alive, pid_in, state};
use crate::fixture::{Fixture, Kind, Process, signal};
use crate::tools::preload;

/// Starts `run` with `race_shim.c`, after the shell line `setup`.
fn run_with_shim(fixture: &Fixture, setup: &str, job: &str) -> Option<Process> {
    let shim = preload(&fixture.path(""), include_str!("race_shim.c"))?;
    let line = format!("{setup}; exec \"$LH\" run job --ttl 5m -c \"$0\"");
    let mut command = fixture.command("sh");
    Some(Process::spawn(command.args(["-c", &line, job]).env("LD_PRELOAD", shim).process_group(0)))
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: finding a daemon")]
fn a_process_orphaned_during_the_kill_is_gone_before_the_release_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let job = "setsid sh -c 'echo $$ > escaped; exec sleep 100' & echo $$ > command; wait";
    let Some(wrapper) = run_with_shim(&fixture, "true", job) else { return };
    let escaped = pid_in(&fixture, "escaped");
    pid_in(&fixture, "command");
    std::fs::rename(fixture.path("command"), fixture.path("victim")).unwrap();
    wrapper.signal("KILL");
    wait::until("the lock is free", || fixture.status("job")["state"] == "free");
    assert!(fixture.path("killed").exists());
    assert_eq!(state(escaped), None);
}

/// A daemon forks and exits.
#[test]
fn the_lock_is_held_for_a_process_orphaned_while_its_parent_is_reaped_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job =
        "echo $$ > command; sh -c 'sleep 100 & echo $! > daemon; echo $$ > parent; wait' > /dev/null 2>&1 &";
    let Some(wrapper) = run_with_shim(&fixture, "exec 2> messages", job) else { return };
    let daemon = pid_in(&fixture, "daemon");
    let parent = pid_in(&fixture, "parent");
    wait::until("the command has ended", || fixture.read("messages").contains("still holding job"));
    std::fs::rename(fixture.path("parent"), fixture.path("victim")).unwrap();
    signal(guard_of(wrapper.pid()).unwrap(), "CHLD");
    wait::until("the parent is reaped", || state(parent).is_none());
    assert_eq!(fixture.status("job")["state"], "held");
    // `run` forwards this only while it still supervises the daemon.
    wrapper.signal("TERM");
    wrapper.wait();
    assert!(fixture.path("killed").exists() && !is_alive(daemon));
}

#[test]
fn a_tree_with_more_processes_than_the_guard_has_descriptors_is_killed_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let job =
        "i=0; while [ $((i += 1)) -le 60 ]; do sleep 100 & echo $! >> tree; done; echo $$ > command; wait";
    let Some(wrapper) = run_with_shim(&fixture, "ulimit -n 48", job) else { return };
    pid_in(&fixture, "command");
    wrapper.signal("KILL");
    wait::until("the lock is free", || fixture.status("job")["state"] == "free");
    assert!(!fixture.read("tree").lines().any(|pid| is_alive(pid.parse().unwrap())));
}
