//! SIGKILL of the wrapper, of its guard, or of both.

use leasehold_testbed::wait;

use super::{guard_of, is_alive, kill_with_guard, pid_in, spawn};
use crate::fixture::{Fixture, Kind, signal};

/// A command with a child in its process group. Both outlast every wait of a test.
const JOB: &str = "sleep 100 & echo $! > child; echo $$ > command; wait";

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: the kill switch")]
fn the_process_group_dies_with_the_wrapper_and_its_guard_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let wrapper = spawn(&fixture, &["run", "job", "-c", JOB]);
    let pids = ["command", "child"].map(|file| pid_in(&fixture, file));
    kill_with_guard(wrapper.pid());
    wait::until("the group is dead", || !pids.into_iter().any(is_alive));
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn the_command_survives_its_guard_alone_and_dies_with_the_replacement_on_sqlite() {
    let fixture = Fixture::sqlite();
    let wrapper = spawn(&fixture, &["run", "job", "-c", JOB]);
    let pids = ["command", "child"].map(|file| pid_in(&fixture, file));
    let first = guard_of(wrapper.pid()).unwrap();
    signal(first, "KILL");
    wait::until("the guard is replaced", || guard_of(wrapper.pid()).is_some_and(|guard| guard != first));
    assert!(pids.into_iter().all(is_alive));
    kill_with_guard(wrapper.pid());
    wait::until("the group is dead", || !pids.into_iter().any(is_alive));
}

#[test]
fn released_descendants_outlive_a_clean_exit_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job = "echo $PPID > guard; (until [ -e go ]; do sleep 0.02; done; touch survived) > /dev/null 2>&1 &";
    let finished = spawn(&fixture, &["run", "job", "--descendants", "release", "-c", job]).wait();
    assert_eq!(finished.code, Some(0), "{finished:?}");
    let guard = pid_in(&fixture, "guard");
    wait::until("the guard has exited", || !is_alive(guard));
    fixture.write("go", "");
    wait::until("the descendant keeps running", || fixture.path("survived").exists());
}

fn guard_releases_all_locks_after_killing_the_tree(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let job = "setsid sh -c 'echo $$ > escaped; exec sleep 100' & wait";
    let wrapper = spawn(&fixture, &["run", "a", "--also", "b", "--ttl", "5m", "-c", job]);
    pid_in(&fixture, "escaped");
    let waiter = spawn(
        &fixture,
        &["run", "b", "--wait", "40s", "-c", "! grep -qs ') [^ZX] ' /proc/$(cat escaped)/stat"],
    );
    fixture.wait_for_waiters("b", 1);
    wrapper.signal("KILL");
    let finished = waiter.wait();
    assert_eq!(finished.code, Some(0), "{kind:?}: {finished:?}");
    wait::until("the first lock is free", || fixture.status("a")["state"] == "free");
    let history = fixture.run(&["history", "a"]).stdout;
    assert!(history.contains("failed: leasehold was killed"), "{kind:?}: {history}");
}

#[test]
fn guard_releases_all_locks_after_killing_the_tree_on_redis() {
    guard_releases_all_locks_after_killing_the_tree(Kind::Redis);
}

#[test]
fn guard_releases_all_locks_after_killing_the_tree_on_etcd() {
    guard_releases_all_locks_after_killing_the_tree(Kind::Etcd);
}

#[test]
fn guard_releases_all_locks_after_killing_the_tree_on_zookeeper() {
    guard_releases_all_locks_after_killing_the_tree(Kind::Zookeeper);
}

#[test]
fn guard_releases_all_locks_after_killing_the_tree_on_postgres() {
    guard_releases_all_locks_after_killing_the_tree(Kind::Postgres);
}

#[test]
fn guard_releases_all_locks_after_killing_the_tree_on_mariadb() {
    guard_releases_all_locks_after_killing_the_tree(Kind::Mysql);
}

#[test]
fn the_guard_keeps_the_cooldown_unless_failures_release_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    for (on_fail, state) in [("hold", "cooling"), ("release", "free")] {
        let job = format!("echo $$ > {on_fail}; exec sleep 100");
        let args = ["run", on_fail, "--ttl", "5m", "--at-least", "1h", "--on-fail", on_fail, "-c", &job];
        let wrapper = spawn(&fixture, &args);
        pid_in(&fixture, on_fail);
        wrapper.signal("KILL");
        wait::until("the lease has ended", || fixture.status(on_fail)["state"] != "held");
        assert_eq!(fixture.status(on_fail)["state"], state);
    }
}

/// The kernel cuts a process name after 15 bytes, here in the middle of a character.
#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: finding a daemon")]
fn a_descendant_with_an_invalid_utf8_name_is_killed_on_sqlite() {
    let fixture = Fixture::sqlite();
    let command = "mkfifo pipe; setsid sh -c 'printf ежедневный > /proc/$$/comm; echo $$ > pid; read line < pipe' \
                   > /dev/null 2>&1 & until [ -s pid ]; do sleep 0.01; done";
    fixture.run(&["run", "a", "--descendants", "kill", "-c", command]);
    assert!(!is_alive(pid_in(&fixture, "pid")));
}
