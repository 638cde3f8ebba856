//! Checks 8, 9, 10 and 21: the command's process tree dies before its lease ends, whichever process is killed
//! or frozen.

use std::path::Path;
use std::time::Duration;

use leasehold::Clock;

use crate::test_env::{
    MAX_DELAY, Running, TestEnv, code, signal, split_traps, stderr, stdout, timed, wait_until,
};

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
pub(crate) fn start_tree(env: &TestEnv, flags: &[&str], script_tail: &str) -> (Running, Vec<u32>) {
    for file in ["tree", "tree-ready"] {
        let _ = std::fs::remove_file(env.path(file));
    }
    let (traps, script_tail) = split_traps(script_tail);
    let running = env.start(flags, &format!("{traps} {TREE} {script_tail}"));
    wait_until("the process tree has started", || env.read("tree-ready") == "up\n");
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
pub(crate) fn guard_of(running: &Running) -> Option<u32> {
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

/// Waits for a condition. Returns a lower bound on the time taken, so that a scheduling delay of this thread
/// does not inflate it.
pub(crate) fn time_until(what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let clock = Clock::system();
    let start = clock.now();
    let mut last_false = Duration::ZERO;
    loop {
        let elapsed = clock.now().since(start);
        if holds() {
            return last_false;
        }
        assert!(elapsed < MAX_DELAY, "timed out waiting until {what}");
        last_false = elapsed;
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn check_08_killing_run_kills_the_tree() {
    let env = TestEnv::new();
    let (running, tree) = start_tree(&env, &LONG_TTL, "wait");
    running.signal("KILL");
    time_until("the tree is dead", || alive(&tree).is_empty());
    // The next holder starts only after the tree is dead.
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let next = env.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]).output().unwrap();
    assert_eq!(code(next.status), 0, "{next:?}");
}

#[test]
fn check_08_waiter_starts_after_the_tree_is_dead() {
    let env = TestEnv::new();
    // The killed command cannot detect an overlap, so the next holder checks for one as soon as it starts.
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let (running, _) = start_tree(&env, &LONG_TTL, "wait");
    let waiter = Running::spawn(env.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]));
    wait_until("the waiter is queued", || env.waiters("demo") == 1);
    running.signal("KILL");
    assert_eq!(code(waiter.output().status), 0);
}

#[test]
fn check_09_guard_kills_the_tree_of_a_frozen_run() {
    let env = TestEnv::new();
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.05; done";
    let (running, tree) = start_tree(&env, &["--ttl", "6s"], script);
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let waiter = Running::spawn(env.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]));
    wait_until("the waiter is queued", || env.waiters("demo") == 1);
    env.freeze(running.pid());
    let took = time_until("the tree is dead", || alive(&tree).is_empty());
    // The last renewal preceded the freeze, so less than one TTL remained.
    assert!(took < Duration::from_secs(6), "{took:?}");
    assert_eq!(env.read("received"), "term\n", "the guard sends SIGTERM first");
    assert_eq!(code(waiter.output().status), 0, "the waiter started before the tree was dead");
    running.signal("CONT");
    let output = running.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]: lost demo (token "), "{output:?}");
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn check_10_killed_guard_is_replaced_with_one_warning() {
    let env = TestEnv::new();
    let (running, tree) = start_tree(&env, &[], "until [ -e done ]; do sleep 0.02; done; exit 6");
    let first = guard_of(&running).expect("run has a guard");
    signal(first, "KILL");
    time_until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
    assert_eq!(alive(&tree), tree, "the command keeps running");
    // The replacement guard does the work of the original.
    env.write("done", "");
    wait_until("the command is dead", || !alive(&tree).contains(&tree[3]) || alive(&tree).len() < TREE_SIZE);
    let output = {
        running.signal("TERM");
        running.signal("TERM");
        running.output()
    };
    let text = stderr(&output);
    assert_eq!(text.matches("warning: ").count(), 1, "{text}");
    assert!(text.contains("the guard process was killed; started a new one"), "{text}");
    assert!(alive(&tree).is_empty(), "{text}");
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn check_10_replacement_guard_kills_the_command() {
    assert_replacement_guard_kills();
}

/// The session id is 0 when a container is entered from outside, or when init never created a session. A
/// replacement guard must not exit in that case.
#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: replacing a killed guard")]
fn check_10_replacement_guard_works_with_session_id_0() {
    super::kill_points::in_pid_namespace(assert_replacement_guard_kills);
}

fn assert_replacement_guard_kills() {
    for (signal_name, ttl) in [("KILL", 300), ("STOP", 6)] {
        let env = TestEnv::new();
        // These processes stay in the command's process group, which a replacement guard can always reach.
        let running = env.start(
            &["--ttl", &format!("{ttl}s")],
            "sleep 600 & echo $! > pids; echo $$ >> pids; wait; sleep 600",
        );
        wait_until("the pids are written", || env.read("pids").lines().count() == 2);
        let pids: Vec<u32> = env.read("pids").lines().map(|line| line.parse().unwrap()).collect();
        let first = guard_of(&running).unwrap();
        signal(first, "KILL");
        wait_until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
        // The guard sets its own process name just before it reads its instructions, so it is ready now.
        running.signal(signal_name);
        let took = time_until("the command is dead", || alive(&pids).is_empty());
        assert!(took < Duration::from_secs(ttl), "{signal_name}: {took:?}");
    }
}

#[test]
#[cfg(leasehold_portable)]
fn check_10_without_a_subreaper_the_tree_dies_with_its_guard() {
    let env = TestEnv::new();
    let (running, tree) = start_tree(&env, &LONG_TTL, "wait");
    let script = format!("{FAIL_IF_TREE_ALIVE} exit 0");
    let waiter = Running::spawn(env.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]));
    wait_until("the waiter is queued", || env.waiters("demo") == 1);
    signal(guard_of(&running).unwrap(), "KILL");
    let output = running.output();
    assert_eq!(code(output.status), 137, "{output:?}");
    assert!(stderr(&output).contains("cannot be replaced on this system; killing the command"), "{output:?}");
    assert!(alive(&tree).is_empty());
    assert_eq!(code(waiter.output().status), 0, "the waiter started before the tree was dead");
}

#[test]
fn check_21_at_most_stops_the_tree() {
    let env = TestEnv::new();
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.05; done";
    let ((output, tree), took) = timed(|| {
        let (running, tree) = start_tree(&env, &["--at-most", "4s", "--grace", "2s"], script);
        (running.output(), tree)
    });
    assert_eq!(code(output.status), 124, "{output:?}");
    assert!(took >= Duration::from_secs(6), "{took:?}");
    assert_eq!(env.read("received"), "term\n");
    assert!(alive(&tree).is_empty());
    assert!(env.is_free("demo"));
    let status = env.leasehold(["status", "demo"]).output().unwrap();
    assert!(stdout(&status).contains("recent    AT-MOST "), "{status:?}");
}

#[test]
fn guard_closes_the_command_pipes() {
    let env = TestEnv::new();
    let running = env.start(&[], "exec > /dev/null 2>&1; until [ -e done ]; do sleep 0.02; done");
    let guard = guard_of(&running).expect("run has a guard");
    for descriptor in 0..=2 {
        // The guard closes them after starting the command, so the command may get here first.
        wait_until(&format!("descriptor {descriptor} is released"), || {
            let file = std::fs::read_link(format!("/proc/{guard}/fd/{descriptor}")).unwrap();
            file == Path::new("/dev/null")
        });
    }
    env.write("done", "");
    assert_eq!(code(running.output().status), 0);
}

#[test]
fn guard_flag_is_internal() {
    let env = TestEnv::new();
    for args in [vec!["--guard"], vec!["--guard", "1"], vec!["--guard", "77", "--", "true"]] {
        let output = env.leasehold(args).output().unwrap();
        assert_eq!(code(output.status), 64, "{output:?}");
    }
    let running = env.start(&[], "sleep 600");
    let guard = guard_of(&running).expect("run has a guard");
    let args = std::fs::read_to_string(format!("/proc/{guard}/cmdline")).unwrap();
    let number = args.split('\0').nth(2).unwrap();
    assert!(number.parse::<u32>().is_ok(), "{args:?}");
    assert_eq!(args.split('\0').nth(3), Some("--"), "{args:?}");
}

/// The loss is reported even if the command has already exited.
#[test]
fn frozen_run_loses_its_lease_after_the_command_exits() {
    let env = TestEnv::new();
    let running = env.start(&["--ttl", "3s"], "until [ -e done ]; do sleep 0.01; done");
    env.freeze(running.pid());
    env.write("done", "");
    let next = env.leasehold(["run", "demo", "-w20s", "--", "true"]).output().unwrap();
    assert_eq!(code(next.status), 0, "{next:?}");
    running.signal("CONT");
    assert_eq!(code(running.output().status), 79);
}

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
    let env = TestEnv::new();
    let (running, tree) = start_tree(&env, &[], "wait");
    let clock = Clock::system();
    let start = clock.now();
    wait_until("the command has a cgroup, or gets none", || {
        cgroup_of(tree[3]).is_some() || clock.now().since(start) > Duration::from_secs(5)
    });
    let Some(dir) = cgroup_of(tree[3]) else {
        eprintln!("skipped: cannot create a v2 cgroup; run as root, or in a delegated cgroup");
        running.signal("KILL");
        return;
    };
    // The processes are moved one at a time.
    wait_until("the whole tree is in the cgroup", || {
        tree.iter().all(|pid| cgroup_of(*pid).as_ref() == Some(&dir))
    });
    let first = guard_of(&running).expect("run has a guard");
    assert_eq!(cgroup_of(first), None, "the guard must not kill itself");
    signal(first, "KILL");
    wait_until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
    running.signal("KILL");
    time_until("the tree is dead", || alive(&tree).is_empty());
    wait_until("the cgroup is gone", || !dir.exists());
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: cgroups")]
fn released_descendants_leave_no_cgroup() {
    let env = TestEnv::new();
    let running = env.start(
        &["--descendants", "release"],
        "setsid sleep 600 > /dev/null 2>&1 & echo $! > left; until [ -e done ]; do sleep 0.02; done",
    );
    wait_until("the pids are written", || env.read("left").ends_with('\n'));
    let left: u32 = env.read("left").trim().parse().unwrap();
    let clock = Clock::system();
    let start = clock.now();
    wait_until("the command has a cgroup, or gets none", || {
        cgroup_of(left).is_some() || clock.now().since(start) > Duration::from_secs(5)
    });
    let dir = cgroup_of(left);
    env.write("done", "");
    assert_eq!(code(running.output().status), 0);
    if let Some(dir) = dir {
        wait_until("the cgroup is gone", || !dir.exists());
    } else {
        eprintln!("skipped: cannot create a v2 cgroup; run as root, or in a delegated cgroup");
    }
    assert_eq!(alive(&[left]), [left]);
    signal(left, "KILL");
}
