//! Kills `run` and its guard at chosen system calls between the fork of the command and the release. strace
//! delivers the signal right before the call. Reports a skip if strace cannot attach.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::Duration;

use leasehold_testbed::wait;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::guard::{alive, guard_of};
use super::kill_points::{
    KillOnDrop, Victim, in_pid_namespace, is_extended, run_concurrently, spin_until, start_first, start_next,
    verify_no_overlap,
};
use crate::fixture::{Finish as _, Fixture, Process};
use crate::store;
use crate::tools::{has, tool};

/// Kill points per victim, in the normal and the extended test.
const POINTS: usize = 5;
const EXTENDED_POINTS: usize = 50;
/// Runs differ by a few calls. A run that ends before the chosen call is checked as usual, and the test
/// retries with an earlier call.
const MAX_ATTEMPTS: u32 = 8;
/// How long the command's descendants live. They outlast the remaining TTL, except when both processes are
/// killed on a server store, where the tree does not keep the lease alive.
const DESCENDANT_LIFETIME: Duration = Duration::from_millis(1800);
const SHORT_DESCENDANT_LIFETIME: Duration = Duration::from_millis(400);

fn descendant_lifetime(victim: Victim) -> Duration {
    if victim == Victim::Both && store::selected().is_server {
        SHORT_DESCENDANT_LIFETIME
    } else {
        DESCENDANT_LIFETIME
    }
}

/// The thread that makes a call. `run` has two or three threads, and its guard has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Thread {
    Main,
    Engine,
    Store,
    Guard,
}

/// Returns the threads of `run`. The last one talks to the store.
fn threads() -> Vec<Thread> {
    [Thread::Main, Thread::Engine]
        .into_iter()
        .chain(store::selected().thread.map(|_| Thread::Store))
        .collect()
}

fn all_threads() -> Vec<Thread> {
    [threads(), vec![Thread::Guard]].concat()
}

/// A system call as strace counts them: per thread and call name, from the time it attached.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Call {
    thread: Thread,
    name: String,
    nth: u32,
}

/// The command's progress at the time of the kill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Before,
    During,
    After,
}

/// A `run` queued behind the test's own lease. Its guard already exists and waits too, so strace can attach
/// to both in time.
struct QueuedRun<'a> {
    env: &'a Fixture,
    token: String,
    run: Process,
    guard: u32,
}

impl<'a> QueuedRun<'a> {
    fn new(env: &'a Fixture, descendant_lifetime: Duration) -> Self {
        let pidfd = env.run(&["acquire", "demo", "--ttl", "60s"]);
        let token = pidfd.stdout.trim().to_owned();
        let run = start_first(env, &["-w30s"], descendant_lifetime);
        let guard = spin_until("run has a guard", || guard_of(&run));
        env.wait_for_waiters("demo", 1);
        Self { env, token, run, guard }
    }

    fn tid(&self, thread: Thread) -> u32 {
        let run = self.run.pid();
        let tid_named = |name: &str| {
            let threads = std::fs::read_dir(format!("/proc/{run}/task")).unwrap().flatten();
            let numbers = threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            let is = |tid: &u32| {
                let comm = std::fs::read_to_string(format!("/proc/{run}/task/{tid}/comm"));
                *tid != run && comm.is_ok_and(|comm| comm.trim_end() == name)
            };
            numbers.filter(is).last().unwrap_or_else(|| panic!("no thread is called {name}"))
        };
        match thread {
            Thread::Main => run,
            Thread::Engine => tid_named("leasehold"),
            Thread::Store => tid_named(self.env.capabilities.thread.unwrap()),
            Thread::Guard => self.guard,
        }
    }

    /// Attaches strace to these threads. Returns `None` if that is not permitted.
    fn attach_strace(&self, traced_threads: &[Thread], inject: Option<String>) -> Option<Process> {
        let mut strace = tool("strace");
        for thread in traced_threads {
            strace.args(["-p", &self.tid(*thread).to_string()]);
        }
        strace.arg("-o").arg(self.env.path("trace"));
        strace.args(inject.iter().flat_map(|inject| ["-e", inject]));
        strace.stderr(File::create(self.env.path("stderr")).unwrap());
        let mut strace = Process::spawn(&mut strace);
        let attached = || self.env.read("stderr").matches(" attached").count() == traced_threads.len();
        wait::until("strace attaches or fails", || attached() || !strace.is_running());
        attached().then_some(strace)
    }

    /// Releases the test's lease, so that the queued `run` acquires the lock.
    fn release_lock(&self) {
        let mut release = self.env.leasehold(&["release"]);
        release.env("LEASE_NAME", "demo").env("LEASE_TOKEN", &self.token);
        let output = release.finish();
        assert!(output.code == Some(0), "{output:?}");
    }
}

/// Returns the calls of an undisturbed run in order, from the fork of the command to the release. Returns
/// `None` if strace cannot attach.
fn calls() -> Option<Vec<Call>> {
    let env = Fixture::any_store();
    let _cleanup = KillOnDrop(&env);
    let queued = QueuedRun::new(&env, DESCENDANT_LIFETIME);
    let tids: BTreeMap<u32, Thread> =
        all_threads().iter().map(|thread| (queued.tid(*thread), *thread)).collect();
    let mut strace = queued.attach_strace(&all_threads(), None)?;
    queued.release_lock();
    wait::until("the process exits", || alive(&[queued.run.pid(), queued.guard]).is_empty());
    wait::until("strace exits", || !strace.is_running());
    let trace = env.read("trace");
    let lines: Vec<(Thread, &str)> = trace
        .lines()
        .filter_map(|line| {
            let (tid, call) = line.split_once(' ')?;
            Some((*tids.get(&tid.parse().ok()?)?, call.trim_start()))
        })
        .collect();
    let mut counts: BTreeMap<(Thread, &str), u32> = BTreeMap::new();
    let calls: Vec<Option<Call>> = lines
        .iter()
        .map(|(thread, line)| {
            let (name, _) = line.split_once('(')?;
            // A resumed call was already counted when it began.
            let is_call = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            let nth = counts.entry((*thread, name)).or_default();
            *nth += u32::from(is_call);
            is_call.then(|| Call { thread: *thread, name: name.to_owned(), nth: *nth })
        })
        .collect();
    let is_fork = |(thread, line): &(Thread, &str)| {
        *thread == Thread::Guard
            && ["clone(", "clone3(", "vfork(", "fork("].iter().any(|name| line.starts_with(name))
    };
    let fork = lines.iter().position(is_fork).unwrap();
    // The release is the first write to the store after the last process of the tree has exited.
    let ended = lines
        .iter()
        .rposition(|(thread, line)| *thread == Thread::Guard && line.contains("CLD_EXITED, si_pid"));
    let from = |start: usize, wanted: &str| {
        let is_match =
            |(thread, line): &(Thread, &str)| Some(thread) == threads().last() && line.contains(wanted);
        start + lines[start..].iter().position(is_match).unwrap_or_else(|| panic!("no {wanted} in {trace}"))
    };
    let [writes, done] = env.capabilities.release_calls;
    let released = from(from(ended.unwrap(), writes), done);
    Some(calls[fork..=released].iter().flatten().cloned().collect())
}

/// Picks `count` evenly spaced calls.
fn spread<'a>(calls: impl Iterator<Item = &'a Call>, count: usize) -> impl Iterator<Item = Call> {
    let calls: Vec<Call> = calls.cloned().collect();
    assert!(calls.len() >= count, "only {} calls", calls.len());
    (0..count).map(move |number| calls[number * calls.len() / count].clone())
}

/// One kill point.
#[derive(Debug, Clone)]
struct Point {
    victim: Victim,
    /// The kill happens right before this call.
    call: Call,
    /// Whether the next holder queues before the kill, instead of starting after it.
    early: bool,
}

/// Kills at one call. Returns the phase of the kill, or a description of the violation.
fn kill_at(point: &Point) -> Result<Phase, String> {
    let Point { victim, call: Call { thread, name, nth }, early } = point;
    let mut nth = *nth;
    for _ in 0..MAX_ATTEMPTS {
        let env = Fixture::any_store();
        let _cleanup = KillOnDrop(&env);
        let queued = QueuedRun::new(&env, descendant_lifetime(*victim));
        let waiter = early.then(|| start_next(&env));
        if *early {
            wait::until("the next holder is queued", || env.waiters("demo") == 2);
        }
        // With two victims, freeze at the call until both are killed, so that neither can react to the
        // other's death.
        let signal = if *victim == Victim::Both { "STOP" } else { "KILL" };
        let inject = format!("inject={name}:signal={signal}:when={nth}");
        let mut strace =
            queued.attach_strace(&[*thread], Some(inject)).ok_or("strace may not attach any more")?;
        // Use pidfds, because pids can be reused after the processes exit.
        let pidfd = |pid: u32| pidfd_open(Pid::from_raw(pid as i32).unwrap(), PidfdFlags::empty()).unwrap();
        let run = pidfd(queued.run.pid());
        let guard = pidfd(queued.guard);
        queued.release_lock();
        let hit = || {
            let trace = env.read("trace");
            let hit = trace.contains("+++ killed by SIGKILL") || trace.contains("--- stopped by SIGSTOP");
            hit.then_some(true)
        };
        let hit =
            spin_until("the victim is killed or exits", || hit().or((!strace.is_running()).then_some(false)));
        if !hit {
            verify_no_overlap(&env, *victim, queued.run, waiter.unwrap_or_else(|| start_next(&env)))
                .map_err(|violations| format!("{point:?}, not killed: {violations}"))?;
            println!("{point:?}: the run ended before call {nth}; choosing an earlier one");
            nth = nth.saturating_sub(nth.div_ceil(5)).max(1);
            continue;
        }
        let phase = match (env.path("began").exists(), env.path("ended").exists()) {
            (false, _) => Phase::Before,
            (true, false) => Phase::During,
            (true, true) => Phase::After,
        };
        if *victim == Victim::Both {
            // Kill the process that is not frozen first.
            let both = if *thread == Thread::Guard { [&run, &guard] } else { [&guard, &run] };
            for item in both {
                _ = pidfd_send_signal(item, Signal::KILL);
            }
        }
        drop(strace);
        let waiter = waiter.unwrap_or_else(|| start_next(&env));
        return verify_no_overlap(&env, *victim, queued.run, waiter)
            .map(|()| phase)
            .map_err(|violations| format!("{point:?}, {phase:?}: {violations}"));
    }
    Err(format!("{point:?}: the run ended before that call, {MAX_ATTEMPTS} times"))
}

#[test]
#[cfg_attr(xtask, tier(full), alone(kubernetes, mongodb))]
fn command_never_outlives_its_lease() {
    if has("strace") {
        in_pid_namespace(kill_at_all_points);
    }
}

fn kill_at_all_points() {
    let Some(calls) = calls() else {
        eprintln!("skipped: strace may not attach here; run as root, or set kernel.yama.ptrace_scope to 0");
        return;
    };
    let count = if is_extended() { EXTENDED_POINTS } else { POINTS };
    let victims =
        [(Victim::Run, threads()), (Victim::Guard, vec![Thread::Guard]), (Victim::Both, all_threads())];
    let chosen = victims.iter().flat_map(|&(victim, ref traced_threads)| {
        let candidates = calls.iter().filter(|call| traced_threads.contains(&call.thread));
        spread(candidates, count).enumerate().map(move |(number, call)| Point {
            victim,
            call,
            // Without a queue, the next holder could get the lock before the first.
            early: number % 2 == 1 && store::selected().has_queue,
        })
    });
    let points: Vec<Point> = chosen.collect();
    let results = run_concurrently(&points, |point| (point.victim, kill_at(point)));
    println!("{} kills, each right before one of {} system calls:", results.len(), calls.len());
    for (phase, name) in [
        (Phase::Before, "before the command began"),
        (Phase::During, "while it ran"),
        (Phase::After, "between its end and the release"),
    ] {
        let of = |victim| results.iter().filter(|item| **item == (victim, Ok(phase))).count();
        let [run, guard, both] = [Victim::Run, Victim::Guard, Victim::Both].map(of);
        println!("  {name}: run {run}, guard {guard}, both {both}");
    }
    let violations: Vec<_> = results.iter().filter_map(|(_, end)| end.as_ref().err()).collect();
    assert!(violations.is_empty(), "{} of {}: {violations:#?}", violations.len(), results.len());
}
