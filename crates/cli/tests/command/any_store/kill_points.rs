//! Shared commands and assertions for the tests that kill `run`, its guard, or both. `kill_at_time` and
//! `kill_at_syscall` choose the kill points.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::Clock;
use leasehold_testbed::wait;
use rustix::process::{Pid, Signal, kill_process};

use crate::fixture::{Fixture, Process};
use crate::tools::unshare;

/// How many kill points run concurrently. Each spends most of its time waiting.
const CONCURRENCY: usize = 3;

/// The first holder's command. It has a child that leaves its session and one orphaned by a double fork; they
/// may exit before or after it. It records its progress, and writes `violations` if the next holder has already
/// started.
pub(crate) const FIRST_SCRIPT: &str = concat!(
    "\
    echo > began; \
    [ ! -e in ] || echo late > violations; \
    ",
    daemon!(),
    "sleep $DESCENDANT_SECS & \
    (",
    daemon!(),
    "sh -c 'sleep $DESCENDANT_SECS; [ ! -e in ] || echo late > violations' &); \
    sleep $COMMAND_SECS; \
    echo > ended; \
    [ ! -e in ] || echo late > violations"
);

/// The next holder's command. It fails if a process of the first command is alive when it starts, or shortly
/// after. It identifies processes by the token in their environment, which is unreadable for zombies.
pub(crate) const NEXT_SCRIPT: &str = "\
    echo in > in; \
    alone() { \
        for file in $(grep -lszxF \"HOME=$HOME\" /proc/[0-9]*/environ); do \
            token=$(tr '\\0' '\\n' 2> /dev/null < $file | sed -n 's/^LEASE_TOKEN=//p'); \
            [ -z \"$token\" ] || [ \"$token\" = \"$LEASE_TOKEN\" ] || { echo \"$file $token\" >> violations; exit 9; }; \
        done 2> /dev/null; \
    }; \
    alone; sleep 0.05; alone";

/// Which process is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victim {
    Run,
    Guard,
    Both,
}

/// How long the command itself runs.
pub(crate) const COMMAND_DURATION: Duration = Duration::from_millis(250);

/// Longer than any process in the tree lives, unless it was stopped.
const STUCK: Duration = Duration::from_secs(4);

fn is_stopped(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
}

/// Polls until `probe` returns a value, without pauses that could miss a short-lived state.
pub(crate) fn spin_until<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let clock = Clock::system();
    let start = clock.now();
    loop {
        if let Some(found) = probe() {
            return found;
        }
        assert!(clock.now().since(start) < Duration::from_secs(30), "timed out waiting until {what}");
        std::thread::yield_now();
    }
}

pub(crate) fn kill(pid: u32) {
    if let Some(pid) = Pid::from_raw(pid as i32) {
        // The process may have just exited.
        let _ = kill_process(pid, Signal::KILL);
    }
}

/// Returns the live processes whose `HOME` is this test's directory: every `run`, guard and command.
pub(crate) fn test_processes(env: &Fixture) -> Vec<u32> {
    let home = format!("HOME={}", env.path("").display());
    let home = home.trim_end_matches('/').as_bytes();
    let has_test_home = |pid: &u32| {
        let environ = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environ.split(|byte| *byte == 0).any(|entry| entry == home)
    };
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(has_test_home).collect()
}

/// Kills all of a test's processes on drop, even if the test fails.
pub(crate) struct KillOnDrop<'a>(pub(crate) &'a Fixture);

impl Drop for KillOnDrop<'_> {
    fn drop(&mut self) {
        test_processes(self.0).into_iter().for_each(kill);
    }
}

/// Starts the first holder with a TTL of one second. Its descendants live for `descendant_lifetime`.
pub(crate) fn start_first(env: &Fixture, flags: &[&str], descendant_lifetime: Duration) -> Process {
    let mut first = env.leasehold(
        &[&["run", "demo", "-q", "--ttl", "1s"], flags, &["--", "sh", "-c", FIRST_SCRIPT]].concat(),
    );
    first
        .env("COMMAND_SECS", COMMAND_DURATION.as_secs_f64().to_string())
        .env("DESCENDANT_SECS", descendant_lifetime.as_secs_f64().to_string());
    Process::spawn(&mut first)
}

/// Starts the next holder.
pub(crate) fn start_next(env: &Fixture) -> Process {
    env.spawn(&["run", "demo", "-w30s", "--", "sh", "-c", NEXT_SCRIPT])
}

/// Checks the state after a kill: the next holder runs alone, and no process of the first remains. Returns a
/// description of any violation.
pub(crate) fn verify_no_overlap(
    env: &Fixture,
    victim: Victim,
    mut first: Process,
    mut next: Process,
) -> Result<(), String> {
    let clock = Clock::system();
    let start = clock.now();
    let mut stuck = Vec::new();
    wait::until("the next holder has run", || {
        // A guard that is killed between stopping the tree and killing it would leave the tree stopped and
        // the lock held: safe, but forever. Resume the tree so that the other checks run, and report it at
        // the end.
        if victim == Victim::Both && clock.now().since(start) > STUCK {
            for pid in test_processes(env).into_iter().filter(|pid| is_stopped(*pid)) {
                stuck.push(pid);
                let _ = kill_process(Pid::from_raw(pid as i32).unwrap(), Signal::CONT);
            }
        }
        !next.is_running()
    });
    let output = next.wait();
    if !stuck.is_empty() {
        return Err(format!("left stopped, with the lock held: {stuck:?}"));
    }
    let violations = env.read("violations");
    if output.exit_code() != 0 || !violations.is_empty() {
        return Err(format!("{violations:?}, {output:?}"));
    }
    wait::until("the first holder exits", || !first.is_running());
    // Wait for all processes to exit, to catch late overlaps too.
    wait::until("all processes exit", || test_processes(env).is_empty());
    let violations = env.read("violations");
    if violations.is_empty() { Ok(()) } else { Err(format!("{violations:?}")) }
}

/// Runs `kill_at` on all points, a few at a time.
pub(crate) fn run_concurrently<P: Sync, T: Send>(points: &[P], kill_at: impl Fn(&P) -> T + Sync) -> Vec<T> {
    let next_index = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let worker = || {
            let next = || points.get(next_index.fetch_add(1, Ordering::Relaxed));
            std::iter::from_fn(next).map(&kill_at).collect::<Vec<_>>()
        };
        let threads: Vec<_> = (0..CONCURRENCY).map(|_| scope.spawn(worker)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

/// Returns whether the extended version of the tests is requested.
pub(crate) fn is_extended() -> bool {
    std::env::var_os("LEASEHOLD_PROVE").is_some()
}

/// Set when a test is rerun inside its own namespace.
const IN_NAMESPACE: &str = "LEASEHOLD_TEST_INSIDE";

/// Runs the calling test again in a PID namespace, where a faulty guard can kill nothing outside of the test.
pub(crate) fn in_pid_namespace(test: impl FnOnce()) {
    if std::env::var_os(IN_NAMESPACE).is_some() {
        test();
        return;
    }
    let Some(mut command) = unshare(&["--pid", "--fork", "--mount-proc", "--kill-child"]) else { return };
    // libtest names each thread after its test.
    let thread = std::thread::current();
    command.arg(std::env::current_exe().unwrap()).args(["--exact", thread.name().unwrap(), "--nocapture"]);
    let output = command.env(IN_NAMESPACE, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    println!("{printed}");
    assert!(output.status.success() && printed.contains("running 1 test"), "{errors}");
    // Forwards any skip message.
    eprint!("{errors}");
}
