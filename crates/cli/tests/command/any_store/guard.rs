//! Checks 8, 9, 10 and 21: the command's process tree dies before its lease ends, whichever process is killed
//! or frozen.

use std::path::Path;
use std::time::Duration;

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process, now, signal, split_traps, timed};

/// A command with a child, a grandchild that left its session, and one orphaned by a double fork. Their pids
/// are written to the file `tree`.
pub(crate) const TREE: &str = concat!(
    "\
    me() { echo $1 >> tree; }; \
    sleep 600 & me $!; \
    setsid sh -c 'echo $$ >> tree; sleep 600 & echo $! >> tree; wait' & \
    (",
    daemon!(),
    "sh -c 'echo $$ >> tree; exec sleep 600' &) ; \
    me $$; \
    until [ $(wc -l < tree) -ge 5 ]; do sleep 0.01; done; \
    echo up > tree-ready; "
);
const TREE_SIZE: usize = 5;

/// Exits with 9 if any process in `tree` is alive. Zombies count as dead.
const FAIL_IF_TREE_ALIVE: &str = "for pid in $(cat tree); do \
    case $(sed -n 's/^State:[^A-Z]*\\(.\\).*/\\1/p' /proc/$pid/status 2> /dev/null) in Z | X | '') ;; *) exit 9 ;; esac; \
    done;";

/// Starts a command with a process tree. Returns the run and the tree's pids.
pub(crate) fn start_tree(env: &Fixture, flags: &[&str], script_tail: &str) -> (Process, Vec<u32>) {
    for file in ["tree", "tree-ready"] {
        let _ = std::fs::remove_file(env.path(file));
    }
    let (traps, script_tail) = split_traps(script_tail);
    let running = env.hold(flags, &format!("{traps} {TREE} {script_tail}"));
    wait::until("the process tree has started", || env.read("tree-ready") == "up\n");
    let tree: Vec<u32> = env.read("tree").lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(tree.len(), TREE_SIZE, "{tree:?}");
    assert_eq!(alive(&tree), tree);
    (running, tree)
}

/// Returns the pids that are alive. Zombies count as dead.
pub(crate) fn alive(pids: &[u32]) -> Vec<u32> {
    let is_alive = |pid: &u32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['Z', 'X']))
    };
    pids.iter().copied().filter(is_alive).collect()
}

/// Returns the pid of a `run`'s guard.
pub(crate) fn guard_of(running: &Process) -> Option<u32> {
    guard_of_pid(running.pid())
}

/// Like `guard_of`, but takes the pid of the `run`.
pub(crate) fn guard_of_pid(run: u32) -> Option<u32> {
    let children = std::fs::read_to_string(format!("/proc/{run}/task/{run}/children")).unwrap_or_default();
    let name = |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    children
        .split_whitespace()
        .filter_map(|pid| pid.parse().ok())
        .find(|pid| name(pid) == "leasehold-guard\n")
}

/// A TTL so long that no deadline passes during a test, which rules out lease expiry as the cause of a kill.
const LONG_TTL: [&str; 2] = ["--ttl", "5m"];

/// Waits until these processes are dead, and asserts that they did not outlive a lease with this TTL that is no longer
/// being renewed.
pub(crate) fn assert_die_within(pids: &[u32], ttl: Duration) {
    let deadline = now() + ttl;
    let mut last_seen = now();
    wait::until("the tree is dead", || {
        let looked_at = now();
        let is_dead = alive(pids).is_empty();
        if !is_dead {
            last_seen = looked_at;
        }
        is_dead
    });
    assert!(last_seen < deadline, "alive at {last_seen}, after {deadline}");
}

#[test]
#[cfg_attr(xtask, core, with(redlock))]
fn check_08_killing_run_kills_the_tree() {
    let env = Fixture::any_store();
    let (running, tree) = start_tree(&env, &LONG_TTL, "wait");
    running.signal("KILL");
    wait::until("the tree is dead", || alive(&tree).is_empty());
    // The next holder starts only after the tree is dead.
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let next = env.run(&["run", "demo", "-w30s", "--", "sh", "-c", &script]);
    assert_eq!(next.exit_code(), 0, "{next:?}");
}

#[test]
fn check_08_waiter_starts_after_the_tree_is_dead() {
    let env = Fixture::any_store();
    // The killed command cannot detect an overlap, so the next holder checks for one as soon as it starts.
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let (running, _) = start_tree(&env, &LONG_TTL, "wait");
    let waiter = env.spawn(&["run", "demo", "-w30s", "--", "sh", "-c", &script]);
    env.wait_for_waiters("demo", 1);
    running.signal("KILL");
    assert_eq!(waiter.wait().exit_code(), 0);
}

#[test]
fn check_09_guard_kills_the_tree_of_a_frozen_run() {
    let env = Fixture::any_store();
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.05; done";
    let (running, tree) = start_tree(&env, &["--ttl", "9s"], script);
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let waiter = env.spawn(&["run", "demo", "-w30s", "--", "sh", "-c", &script]);
    env.wait_for_waiters("demo", 1);
    env.freeze(running.pid());
    assert_die_within(&tree, Duration::from_secs(9));
    assert_eq!(env.read("received"), "term\n", "the guard sends SIGTERM first");
    assert_eq!(waiter.wait().exit_code(), 0, "the waiter started before the tree was dead");
    running.signal("CONT");
    let output = running.wait();
    assert_eq!(output.exit_code(), 79, "{output:?}");
    assert!(output.stderr.contains("error[LH0031]: lost demo (token "), "{output:?}");
}

#[test]
#[cfg_attr(xtask, with(redlock))]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn check_10_killed_guard_is_replaced_with_one_warning() {
    let env = Fixture::any_store();
    let (running, tree) = start_tree(&env, &[], "until [ -e done ]; do sleep 0.02; done; exit 6");
    let first = guard_of(&running).expect("run has a guard");
    signal(first, "KILL");
    wait::until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
    assert_eq!(alive(&tree), tree, "the command keeps running");
    // The replacement guard does the work of the original.
    env.write("done", "");
    wait::until("the command is dead", || !alive(&tree).contains(&tree[3]) || alive(&tree).len() < TREE_SIZE);
    let output = {
        running.signal("TERM");
        running.signal("TERM");
        running.wait()
    };
    let text = &output.stderr;
    assert_eq!(text.matches("warning: ").count(), 1, "{text}");
    assert!(text.contains("the guard process was killed; started a new one"), "{text}");
    assert!(alive(&tree).is_empty(), "{text}");
}

#[test]
#[cfg_attr(xtask, with(redlock))]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn check_10_replacement_guard_kills_the_command() {
    assert_replacement_guard_kills();
}

/// The session id is 0 when a container is entered from outside, or when init never created a session. A
/// replacement guard must not exit in that case.
#[test]
#[cfg_attr(xtask, with(redlock))]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn check_10_replacement_guard_works_with_session_id_0() {
    super::kill_points::in_pid_namespace(assert_replacement_guard_kills);
}

fn assert_replacement_guard_kills() {
    for (signal_name, ttl) in [("KILL", 300), ("STOP", 6)] {
        let env = Fixture::any_store();
        // These processes stay in the command's process group, which a replacement guard can always reach.
        let running = env.hold(
            &["--ttl", &format!("{ttl}s"), "--grace", "500ms"],
            "sleep 600 & echo $! > pids; echo $$ >> pids; wait; sleep 600",
        );
        wait::until("the pids are written", || env.read("pids").lines().count() == 2);
        let pids: Vec<u32> = env.read("pids").lines().map(|line| line.parse().unwrap()).collect();
        let first = guard_of(&running).unwrap();
        signal(first, "KILL");
        wait::until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
        // The guard sets its own process name just before it reads its instructions, so it is ready now.
        running.signal(signal_name);
        assert_die_within(&pids, Duration::from_secs(ttl));
    }
}

#[test]
#[cfg(leasehold_portable)]
fn check_10_without_a_subreaper_the_tree_dies_with_its_guard() {
    let env = Fixture::any_store();
    let (running, tree) = start_tree(&env, &LONG_TTL, "wait");
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let waiter = env.spawn(&["run", "demo", "-w30s", "--", "sh", "-c", &script]);
    env.wait_for_waiters("demo", 1);
    signal(guard_of(&running).unwrap(), "KILL");
    let output = running.wait();
    assert_eq!(output.exit_code(), 137, "{output:?}");
    assert!(output.stderr.contains("cannot be replaced on this system; killing the command"), "{output:?}");
    assert!(alive(&tree).is_empty());
    assert_eq!(waiter.wait().exit_code(), 0, "the waiter started before the tree was dead");
}

#[test]
fn check_21_at_most_stops_the_tree() {
    let env = Fixture::any_store();
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.05; done";
    let ((output, tree), took) = timed(|| {
        let (running, tree) = start_tree(&env, &["--at-most", "4s", "--grace", "2s"], script);
        (running.wait(), tree)
    });
    assert_eq!(output.exit_code(), 124, "{output:?}");
    assert!(took >= Duration::from_secs(6), "{took:?}");
    assert_eq!(env.read("received"), "term\n");
    assert!(alive(&tree).is_empty());
    assert!(env.is_free("demo"));
    let status = env.run(&["status", "demo"]);
    assert!(status.stdout.contains("recent    AT-MOST "), "{status:?}");
}

#[test]
fn guard_closes_the_command_pipes() {
    let env = Fixture::any_store();
    let running = env.hold(&[], "exec > /dev/null 2>&1; until [ -e done ]; do sleep 0.02; done");
    let guard = guard_of(&running).expect("run has a guard");
    for descriptor in 0..=2 {
        // The guard closes them after starting the command, so the command may get here first.
        wait::until(&format!("descriptor {descriptor} is released"), || {
            let file = std::fs::read_link(format!("/proc/{guard}/fd/{descriptor}")).unwrap();
            file == Path::new("/dev/null")
        });
    }
    env.write("done", "");
    assert_eq!(running.wait().exit_code(), 0);
}

#[test]
fn guard_flag_is_internal() {
    let env = Fixture::sqlite();
    for args in [vec!["--guard"], vec!["--guard", "1"], vec!["--guard", "77", "--", "true"]] {
        let output = env.run(&args);
        assert_eq!(output.exit_code(), 64, "{output:?}");
    }
    let running = env.hold(&[], "sleep 600");
    let guard = guard_of(&running).expect("run has a guard");
    let args = std::fs::read_to_string(format!("/proc/{guard}/cmdline")).unwrap();
    let number = args.split('\0').nth(2).unwrap();
    assert!(number.parse::<u32>().is_ok(), "{args:?}");
    assert_eq!(args.split('\0').nth(3), Some("--"), "{args:?}");
}

/// The loss is reported even if the command has already exited.
#[test]
fn frozen_run_loses_its_lease_after_the_command_exits() {
    let env = Fixture::any_store();
    let running = env.hold(&["--ttl", "6s", "--grace", "500ms"], "until [ -e done ]; do sleep 0.01; done");
    env.freeze(running.pid());
    env.write("done", "");
    let next = env.run(&["run", "demo", "-w20s", "--", "true"]);
    assert_eq!(next.exit_code(), 0, "{next:?}");
    running.signal("CONT");
    assert_eq!(running.wait().exit_code(), 79);
}

/// A command that has no cgroup after this long gets none.
const CGROUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the cgroup of a process, if leasehold created it.
fn cgroup_of(pid: u32) -> Option<std::path::PathBuf> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let path = text.lines().find_map(|line| line.strip_prefix("0::/"))?.to_owned();
    let dirs = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(|root| Path::new(root).join(&path));
    let ours = path.rsplit('/').next()?.starts_with("leasehold-");
    dirs.into_iter().find(|dir| ours && dir.join("cgroup.kill").exists())
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: cgroups")]
fn cgroup_kills_the_tree_after_the_guard_is_replaced() {
    let env = Fixture::any_store();
    let (running, tree) = start_tree(&env, &[], "wait");
    wait::within(CGROUP_TIMEOUT, || cgroup_of(tree[3]).is_some());
    let Some(dir) = cgroup_of(tree[3]) else {
        eprintln!("skipped: cannot create a v2 cgroup; run as root, or in a delegated cgroup");
        running.signal("KILL");
        return;
    };
    // The processes are moved one at a time.
    wait::until("the whole tree is in the cgroup", || {
        tree.iter().all(|pid| cgroup_of(*pid).as_ref() == Some(&dir))
    });
    let first = guard_of(&running).expect("run has a guard");
    assert_eq!(cgroup_of(first), None, "the guard must not kill itself");
    signal(first, "KILL");
    wait::until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
    running.signal("KILL");
    wait::until("the tree is dead", || alive(&tree).is_empty());
    wait::until("the cgroup is gone", || !dir.exists());
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: cgroups")]
fn released_descendants_leave_no_cgroup() {
    let env = Fixture::any_store();
    let running = env.hold(
        &["--descendants", "release"],
        "setsid sleep 600 > /dev/null 2>&1 & echo $! > left; until [ -e done ]; do sleep 0.02; done",
    );
    wait::until("the pids are written", || env.read("left").ends_with('\n'));
    let left: u32 = env.read("left").trim().parse().unwrap();
    wait::within(CGROUP_TIMEOUT, || cgroup_of(left).is_some());
    let dir = cgroup_of(left);
    env.write("done", "");
    assert_eq!(running.wait().exit_code(), 0);
    if let Some(dir) = dir {
        wait::until("the cgroup is gone", || !dir.exists());
    } else {
        eprintln!("skipped: cannot create a v2 cgroup; run as root, or in a delegated cgroup");
    }
    assert_eq!(alive(&[left]), [left]);
    signal(left, "KILL");
}
