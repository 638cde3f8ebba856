//! Shared commands and assertions for the tests that kill `run`, its guard, or both. `kill_at_time` and
//! `kill_at_syscall` choose the kill points.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::Clock;
use rustix::process::{Pid, Signal, kill_process};

use crate::test_env::{Place, Running, code, stderr, stdout, until};
use crate::tools::unshare;

/// How many kill points run concurrently. Each spends most of its time waiting.
const AT_ONCE: usize = 3;

/// The first holder's command. It has a child that leaves its session and one orphaned by a double fork; they
/// may exit before or after it. It records its progress, and writes `wrong` if the next holder has already
/// started.
pub(crate) const FIRST: &str = "\
    echo > began; \
    [ ! -e in ] || echo late > wrong; \
    setsid sleep $OTHERS & \
    (setsid sh -c 'sleep $OTHERS; [ ! -e in ] || echo late > wrong' &); \
    sleep $ITSELF; \
    echo > ended; \
    [ ! -e in ] || echo late > wrong";

/// The next holder's command. It fails if a process of the first command is alive when it starts, or shortly
/// after. It identifies processes by the token in their environment, which is unreadable for zombies.
pub(crate) const NEXT: &str = "\
    echo in > in; \
    alone() { \
        for file in $(grep -lszxF \"HOME=$HOME\" /proc/[0-9]*/environ); do \
            token=$(tr '\\0' '\\n' 2> /dev/null < $file | sed -n 's/^LEASE_TOKEN=//p'); \
            [ -z \"$token\" ] || [ \"$token\" = \"$LEASE_TOKEN\" ] || { echo \"$file $token\" >> wrong; exit 9; }; \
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
pub(crate) const ITSELF: Duration = Duration::from_millis(250);

/// Longer than any process in the tree lives, unless it was stopped.
const STUCK: Duration = Duration::from_secs(4);

fn is_stopped(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
}

/// Polls until `look` returns a value, without pauses that could miss a short-lived state.
pub(crate) fn soon<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let clock = Clock::system();
    let start = clock.now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(clock.now().since(start) < Duration::from_secs(30), "in vain: {what}");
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
pub(crate) fn inhabitants(place: &Place) -> Vec<u32> {
    let home = format!("HOME={}", place.path("").display());
    let home = home.trim_end_matches('/').as_bytes();
    let lives_here = |pid: &u32| {
        let environ = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environ.split(|byte| *byte == 0).any(|entry| entry == home)
    };
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(lives_here).collect()
}

/// Kills all of a test's processes on drop, even if the test fails.
pub(crate) struct Cleared<'a>(pub(crate) &'a Place);

impl Drop for Cleared<'_> {
    fn drop(&mut self) {
        inhabitants(self.0).into_iter().for_each(kill);
    }
}

/// Starts the first holder with a TTL of one second. Its descendants live for `others`.
pub(crate) fn first(place: &Place, flags: &[&str], others: Duration) -> Running {
    let words = ["run", "demo", "-q", "--ttl", "1s"].iter().chain(flags).chain(&["--", "sh", "-c", FIRST]);
    let mut first = place.leasehold(words);
    first.env("ITSELF", ITSELF.as_secs_f64().to_string()).env("OTHERS", others.as_secs_f64().to_string());
    Running::of(first)
}

/// Starts the next holder.
pub(crate) fn next(place: &Place) -> Running {
    Running::of(place.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", NEXT]))
}

/// Checks the state after a kill: the next holder runs alone, and no process of the first remains. Returns a
/// description of any violation.
pub(crate) fn aftermath(
    place: &Place,
    victim: Victim,
    mut first: Running,
    mut next: Running,
) -> Result<(), String> {
    let waited = Clock::system();
    let start = waited.now();
    let mut stuck = Vec::new();
    until("the next one has been in", || {
        // A guard that is killed between stopping the tree and killing it would leave the tree stopped and
        // the lock held: safe, but forever. Resume the tree so that the other checks run, and report it at
        // the end.
        if victim == Victim::Both && waited.now().since(start) > STUCK {
            for pid in inhabitants(place).into_iter().filter(|pid| is_stopped(*pid)) {
                stuck.push(pid);
                let _ = kill_process(Pid::from_raw(pid as i32).unwrap(), Signal::CONT);
            }
        }
        !next.is_running()
    });
    let output = next.output();
    if !stuck.is_empty() {
        return Err(format!("left stopped, with the lock held: {stuck:?}"));
    }
    let wrong = place.read("wrong");
    if code(output.status) != 0 || !wrong.is_empty() {
        return Err(format!("{wrong:?}, {output:?}"));
    }
    until("the first one has ended", || !first.is_running());
    // Wait for all processes to exit, to catch late overlaps too.
    until("nobody is left", || inhabitants(place).is_empty());
    let wrong = place.read("wrong");
    if wrong.is_empty() { Ok(()) } else { Err(format!("{wrong:?}")) }
}

/// Runs `strike` on all points, a few at a time.
pub(crate) fn all<P: Sync, T: Send>(points: &[P], strike: impl Fn(&P) -> T + Sync) -> Vec<T> {
    let taken = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let strike_all = || {
            let next = || points.get(taken.fetch_add(1, Ordering::Relaxed));
            std::iter::from_fn(next).map(&strike).collect::<Vec<_>>()
        };
        let threads: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(strike_all)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

/// Returns whether the extended version of the tests is requested.
pub(crate) fn is_proof() -> bool {
    std::env::var_os("LEASEHOLD_PROVE").is_some()
}

/// Set when a test is rerun inside its own namespace.
const INSIDE: &str = "LEASEHOLD_TEST_INSIDE";

/// Runs the calling test again in a PID namespace, where a faulty guard can kill nothing outside of the test.
pub(crate) fn in_a_namespace(test: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        return test();
    }
    let Some(mut command) = unshare(&["--pid", "--fork", "--mount-proc", "--kill-child"]) else { return };
    // libtest names each thread after its test.
    let thread = std::thread::current();
    command.arg(std::env::current_exe().unwrap()).args(["--exact", thread.name().unwrap(), "--nocapture"]);
    let output = command.env(INSIDE, "1").output().unwrap();
    let (printed, said) = (stdout(&output), stderr(&output));
    println!("{printed}");
    assert!(output.status.success() && printed.contains("running 1 test"), "{said}");
    // Forwards any skip message.
    eprint!("{said}");
}
