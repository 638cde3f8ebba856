//! SQLite leases are anchored: the kernel keeps the lease held while any process of the command is alive,
//! even if `run` and its guard are dead.

use std::time::Duration;

use leasehold::Clock;

use crate::any_store::guard::{guard_of, guard_under, living, watch};
use crate::any_store::job_control::{in_line, stands_for, wait_for};
use crate::any_store::kill_points::kill;
use crate::test_env::{BINARY, Place, Running, code, on_a_terminal, signal, until};
use crate::tools::has;

/// Nothing remains to kill processes that left the command's process group, so the lease must outlive its
/// TTL.
#[test]
fn nobody_enters_while_the_tree_lives_although_run_and_guard_are_killed() {
    let place = Place::sqlite();
    let script = "for i in 1 2; do setsid sh -c 'echo $$ >> pids; exec sleep 600' & done; wait";
    let running = place.start(&["--ttl", "3s"], script);
    until("it is there", || place.read("pids").lines().count() == 2);
    let pids: Vec<u32> = place.read("pids").lines().map(|line| line.parse().unwrap()).collect();
    let guard = guard_of(&running).expect("it has a guard");
    // Freeze `run` first, so that neither process can react to the other's death.
    place.freeze(running.pid());
    signal(guard, "KILL");
    signal(running.pid(), "KILL");
    let waiter = Running::of(place.leasehold(["run", "demo", "-w30s", "--", "touch", "in"]));
    until("it stands in line", || place.status("demo")["waiters"].as_array().unwrap().len() == 1);
    let clock = Clock::system();
    let start = clock.now();
    // Well beyond the TTL.
    until("five seconds have passed", || clock.now().since(start) > Duration::from_secs(5));
    assert_eq!(living(&pids), pids);
    assert!(!place.path("in").exists(), "another holder came in while the tree lived");
    // Kill one of the two processes. The other still keeps the lease held.
    signal(pids[1], "KILL");
    until("it is dead", || living(&pids).len() == 1);
    let start = clock.now();
    until("half a second has passed", || clock.now().since(start) > Duration::from_millis(500));
    assert!(!place.path("in").exists(), "another holder came in while a part of the tree lived");
    let orphans = children_of(&place);
    pids.iter().chain(&orphans).copied().for_each(kill);
    watch("the next one is in", || place.path("in").exists());
    assert_eq!(code(waiter.output().status), 0);
}

/// Returns the `sleep 600` processes that a killed shell of this test left behind.
fn children_of(place: &Place) -> Vec<u32> {
    let here = std::fs::canonicalize(place.path("")).unwrap();
    let numbers = std::fs::read_dir("/proc").unwrap().flatten();
    let numbers = numbers.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let is_ours = |pid: &u32| {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        name == "sleep\n" && std::fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == here)
    };
    numbers.filter(is_ours).collect()
}

/// The lease is granted to a process other than the one that runs the command, and must still be anchored to
/// the command's tree.
#[test]
fn a_lease_that_was_handed_over_is_held_as_long_as_the_tree_lives() {
    if !has("script") || !has("bash") {
        return;
    }
    let place = Place::sqlite();
    let holder = place.start(&[], "until [ -e done ]; do sleep 0.02; done");
    let mut shell = on_a_terminal(&place, "exec bash --norc --noprofile -i");
    // In a session of its own, so that it outlives `run` and its guard.
    let line = "setsid -fw sh -c 'echo $$ > pid; exec sleep 600'";
    shell.type_in(&format!("{BINARY} run demo -w60s --ttl 3s -- {line}\n"));
    until("it stands in line", || in_line(&place) == 1);
    place.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    until("the command has started", || place.read("pid").ends_with('\n'));
    let command: u32 = place.read("pid").trim().parse().unwrap();
    let second = Running::of(place.leasehold(["run", "demo", "-w60s", "--", "touch", "in"]));
    until("the second stands in line", || in_line(&place) == 1);
    let id = place.status("demo")["holders"][0]["id"].as_str().unwrap().to_owned();
    let run: u32 = id.split('/').nth(1).unwrap().parse().unwrap();
    assert!(stands_for(run).is_empty(), "who stood in line is still there");
    wait_for(Duration::from_secs(2));
    assert!(!place.path("in").exists(), "the lease ended with who stood in line");
    // Freeze `run` first, so that neither process can react to the other's death.
    place.freeze(run);
    signal(guard_under(run).unwrap(), "KILL");
    signal(run, "KILL");
    wait_for(Duration::from_secs(5));
    assert_eq!(living(&[command]), [command]);
    assert!(!place.path("in").exists(), "another holder came in while the command lived");
    signal(command, "KILL");
    until("the second is in", || place.path("in").exists());
    drop(second.output());
}
