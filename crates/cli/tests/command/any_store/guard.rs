//! Checks 8, 9, 10 and 21: the command's process tree dies before its lease ends, whichever process is killed
//! or frozen.

use std::path::Path;
use std::time::Duration;

use leasehold::Clock;

use crate::test_env::{PROMPTLY, Place, Running, code, signal, split_traps, stderr, stdout, timed, until};

/// A command with a child, a grandchild that left its session, and one orphaned by a double fork. Their pids
/// are written to the file `tree`.
pub(crate) const TREE: &str = "\
    me() { echo $1 >> tree; }; \
    sleep 600 & me $!; \
    setsid sh -c 'echo $$ >> tree; sleep 600 & echo $! >> tree; wait' & \
    (setsid sh -c 'echo $$ >> tree; exec sleep 600' &) ; \
    me $$; \
    until [ $(wc -l < tree) -ge 5 ]; do sleep 0.01; done; \
    echo up > planted; ";
const OF_TREE: usize = 5;

/// Exits with 9 if any process in `tree` is alive. Zombies count as dead.
const NOBODY_LIVES: &str = "for pid in $(cat tree); do \
    case $(sed -n 's/^State:[^A-Z]*\\(.\\).*/\\1/p' /proc/$pid/status 2> /dev/null) in Z | X | '') ;; *) exit 9 ;; esac; \
    done;";

/// Starts a command with a process tree. Returns the run and the tree's pids.
pub(crate) fn planted(place: &Place, flags: &[&str], then: &str) -> (Running, Vec<u32>) {
    for file in ["tree", "planted"] {
        let _ = std::fs::remove_file(place.path(file));
    }
    let (traps, then) = split_traps(then);
    let running = place.start(flags, &format!("{traps} {TREE} {then}"));
    until("the tree has grown", || place.read("planted") == "up\n");
    let tree: Vec<u32> = place.read("tree").lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(tree.len(), OF_TREE, "{tree:?}");
    assert_eq!(living(&tree), tree);
    (running, tree)
}

/// Returns the pids that are alive. Zombies count as dead.
pub(crate) fn living(pids: &[u32]) -> Vec<u32> {
    let lives = |pid: &u32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['Z', 'X']))
    };
    pids.iter().copied().filter(lives).collect()
}

/// Returns the pid of a `run`'s guard.
pub(crate) fn guard_of(running: &Running) -> Option<u32> {
    guard_under(running.pid())
}

/// Like `guard_of`, but takes the pid of the `run`.
pub(crate) fn guard_under(run: u32) -> Option<u32> {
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
pub(crate) fn watch(what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let clock = Clock::system();
    let start = clock.now();
    let mut last_false = Duration::ZERO;
    loop {
        let asked = clock.now().since(start);
        if holds() {
            return last_false;
        }
        assert!(asked < PROMPTLY, "in vain: {what}");
        last_false = asked;
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn check_08_a_killed_run_takes_its_whole_tree_with_it() {
    let place = Place::new();
    let (running, tree) = planted(&place, &LONG_TTL, "wait");
    running.signal("KILL");
    watch("the tree is dead", || living(&tree).is_empty());
    // The next holder starts only after the tree is dead.
    let script = format!("{NOBODY_LIVES} exit 0");
    let next = place.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]).output().unwrap();
    assert_eq!(code(next.status), 0, "{next:?}");
}

#[test]
fn check_08_nobody_enters_while_the_tree_lives() {
    let place = Place::new();
    // The killed command cannot detect an overlap, so the next holder checks for one as soon as it starts.
    let script = format!("{NOBODY_LIVES} exit 0");
    let (running, _) = planted(&place, &LONG_TTL, "wait");
    let waiter = Running::of(place.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]));
    until("it stands in line", || place.status("demo")["waiters"].as_array().unwrap().len() == 1);
    running.signal("KILL");
    assert_eq!(code(waiter.output().status), 0);
}

#[test]
fn check_09_a_frozen_run_is_a_dead_holder() {
    let place = Place::new();
    let script = "trap 'echo term >> heard' TERM; while :; do sleep 0.05; done";
    let (running, tree) = planted(&place, &["--ttl", "6s"], script);
    let script = format!("{NOBODY_LIVES} exit 0");
    let waiter = Running::of(place.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", &script]));
    until("it stands in line", || place.status("demo")["waiters"].as_array().unwrap().len() == 1);
    place.freeze(running.pid());
    let took = watch("the tree is dead", || living(&tree).is_empty());
    // The last renewal preceded the freeze, so less than one TTL remained.
    assert!(took < Duration::from_secs(6), "{took:?}");
    assert_eq!(place.read("heard"), "term\n", "the guard asks first");
    assert_eq!(code(waiter.output().status), 0, "the next one came before the tree was dead");
    running.signal("CONT");
    let output = running.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]: lost demo (token "), "{output:?}");
}

#[test]
fn check_10_a_killed_guard_is_replaced_with_one_warning() {
    let place = Place::new();
    let (running, tree) = planted(&place, &[], "until [ -e done ]; do sleep 0.02; done; exit 6");
    let first = guard_of(&running).expect("it has a guard");
    signal(first, "KILL");
    watch("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
    assert_eq!(living(&tree), tree, "the command goes on");
    // The replacement guard does the work of the original.
    place.write("done", "");
    until("the command is dead", || !living(&tree).contains(&tree[3]) || living(&tree).len() < OF_TREE);
    let output = {
        running.signal("TERM");
        running.signal("TERM");
        running.output()
    };
    let text = stderr(&output);
    assert_eq!(text.matches("warning: ").count(), 1, "{text}");
    assert!(text.contains("the guard process was killed; started a new one"), "{text}");
    assert!(living(&tree).is_empty(), "{text}");
}

#[test]
fn check_10_the_new_guard_guards() {
    the_new_guard_guards();
}

/// The session id is 0 when a container is entered from outside, or when init never created a session. A
/// replacement guard must not exit in that case.
#[test]
fn check_10_the_new_guard_guards_in_a_session_without_a_number() {
    super::kill_points::in_a_namespace(the_new_guard_guards);
}

fn the_new_guard_guards() {
    for (how, ttl) in [("KILL", 300), ("STOP", 6)] {
        let place = Place::new();
        // These processes stay in the command's process group, which a replacement guard can always reach.
        let running = place.start(
            &["--ttl", &format!("{ttl}s")],
            "sleep 600 & echo $! > pids; echo $$ >> pids; wait; sleep 600",
        );
        until("it is there", || place.read("pids").lines().count() == 2);
        let pids: Vec<u32> = place.read("pids").lines().map(|line| line.parse().unwrap()).collect();
        let first = guard_of(&running).unwrap();
        signal(first, "KILL");
        until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
        // The guard sets its own process name just before it reads its instructions, so it is ready now.
        running.signal(how);
        let took = watch("the command is dead", || living(&pids).is_empty());
        assert!(took < Duration::from_secs(ttl), "{how}: {took:?}");
    }
}

#[test]
fn check_21_a_command_that_takes_too_long_is_stopped_with_all_its_tree() {
    let place = Place::new();
    let script = "trap 'echo term >> heard' TERM; while :; do sleep 0.05; done";
    let ((output, tree), took) = timed(|| {
        let (running, tree) = planted(&place, &["--at-most", "4s", "--grace", "2s"], script);
        (running.output(), tree)
    });
    assert_eq!(code(output.status), 124, "{output:?}");
    assert!(took >= Duration::from_secs(6), "{took:?}");
    assert_eq!(place.read("heard"), "term\n");
    assert!(living(&tree).is_empty());
    assert!(place.is_free("demo"));
    let status = place.leasehold(["status", "demo"]).output().unwrap();
    assert!(stdout(&status).contains("recent    AT-MOST "), "{status:?}");
}

#[test]
fn a_guard_does_not_keep_the_pipes_of_its_command_open() {
    let place = Place::new();
    let running = place.start(&[], "exec > /dev/null 2>&1; until [ -e done ]; do sleep 0.02; done");
    let guard = guard_of(&running).expect("it has a guard");
    for descriptor in 0..=2 {
        // The guard closes them after starting the command, so the command may get here first.
        until(&format!("descriptor {descriptor} is let go of"), || {
            let file = std::fs::read_link(format!("/proc/{guard}/fd/{descriptor}")).unwrap();
            file == Path::new("/dev/null")
        });
    }
    place.write("done", "");
    assert_eq!(code(running.output().status), 0);
}

#[test]
fn nothing_secret_and_no_guard_of_their_own_for_people() {
    let place = Place::new();
    for words in [vec!["--guard"], vec!["--guard", "1"], vec!["--guard", "77", "--", "true"]] {
        let output = place.leasehold(words).output().unwrap();
        assert_eq!(code(output.status), 64, "{output:?}");
    }
    let running = place.start(&[], "sleep 600");
    let guard = guard_of(&running).expect("it has a guard");
    let words = std::fs::read_to_string(format!("/proc/{guard}/cmdline")).unwrap();
    let number = words.split('\0').nth(2).unwrap();
    assert!(number.parse::<u32>().is_ok(), "{words:?}");
    assert_eq!(words.split('\0').nth(3), Some("--"), "{words:?}");
}

/// The loss is reported even if the command has already exited.
#[test]
fn a_run_that_is_frozen_after_its_command_ended_lets_others_in() {
    let place = Place::new();
    let running = place.start(&["--ttl", "3s"], "until [ -e done ]; do sleep 0.01; done");
    place.freeze(running.pid());
    place.write("done", "");
    let next = place.leasehold(["run", "demo", "-w20s", "--", "true"]).output().unwrap();
    assert_eq!(code(next.status), 0, "{next:?}");
    running.signal("CONT");
    assert_eq!(code(running.output().status), 79);
}

/// Returns the cgroup of a process, if leasehold created it.
fn shelter_of(pid: u32) -> Option<std::path::PathBuf> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let path = text.lines().find_map(|line| line.strip_prefix("0::/"))?.to_owned();
    let folders = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(|root| Path::new(root).join(&path));
    let ours = path.rsplit('/').next()?.starts_with("leasehold-");
    folders.into_iter().find(|folder| ours && folder.join("cgroup.kill").exists())
}

#[test]
fn a_cgroup_reaches_all_of_the_tree_although_guard_and_run_are_killed_in_turn() {
    let place = Place::new();
    let (running, tree) = planted(&place, &[], "wait");
    let clock = Clock::system();
    let start = clock.now();
    until("the command has a cgroup, or gets none", || {
        shelter_of(tree[3]).is_some() || clock.now().since(start) > Duration::from_secs(5)
    });
    let Some(folder) = shelter_of(tree[3]) else {
        eprintln!("skipped: cannot create a v2 cgroup; run as root, or in a delegated cgroup");
        running.signal("KILL");
        return;
    };
    // The processes are moved one at a time.
    until("all of it is there", || tree.iter().all(|pid| shelter_of(*pid).as_ref() == Some(&folder)));
    let first = guard_of(&running).expect("it has a guard");
    assert_eq!(shelter_of(first), None, "the guard must not kill itself");
    signal(first, "KILL");
    until("there is a new guard", || guard_of(&running).is_some_and(|guard| guard != first));
    running.signal("KILL");
    watch("the tree is dead", || living(&tree).is_empty());
    until("the cgroup is gone", || !folder.exists());
}

#[test]
fn what_is_left_to_itself_leaves_no_cgroup_behind() {
    let place = Place::new();
    let running = place.start(
        &["--descendants", "release"],
        "setsid sleep 600 > /dev/null 2>&1 & echo $! > left; until [ -e done ]; do sleep 0.02; done",
    );
    until("it is there", || place.read("left").ends_with('\n'));
    let left: u32 = place.read("left").trim().parse().unwrap();
    let clock = Clock::system();
    let start = clock.now();
    until("the command has a cgroup, or gets none", || {
        shelter_of(left).is_some() || clock.now().since(start) > Duration::from_secs(5)
    });
    let folder = shelter_of(left);
    place.write("done", "");
    assert_eq!(code(running.output().status), 0);
    if let Some(folder) = folder {
        until("the cgroup is gone", || !folder.exists());
    } else {
        eprintln!("skipped: cannot create a v2 cgroup; run as root, or in a delegated cgroup");
    }
    assert_eq!(living(&[left]), [left]);
    signal(left, "KILL");
}
