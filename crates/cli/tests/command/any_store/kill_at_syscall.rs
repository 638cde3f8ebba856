//! Kills `run` and its guard at chosen system calls between the fork of the command and the release. strace
//! delivers the signal right before the call. Reports a skip if strace cannot attach.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::Duration;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::guard::{guard_of, living};
use super::kill_points::{Cleared, Victim, aftermath, all, first, in_a_namespace, is_proof, next, soon};
use crate::store;
use crate::test_env::{Place, Running, stdout, until};
use crate::tools::{has, tool};

/// Kill points per victim, in the normal and the extended test.
const SHORT: usize = 5;
const LONG: usize = 50;
/// Runs differ by a few calls. A run that ends before the chosen call is checked as usual, and the test
/// retries with an earlier call.
const TRIES: u32 = 8;
/// How long the command's descendants live. They outlast the remaining TTL, except when both processes are
/// killed on a server store, where the tree does not keep the lease alive.
const OTHERS: Duration = Duration::from_millis(1800);
const OTHERS_LEFT_ALONE: Duration = Duration::from_millis(400);

fn others(victim: Victim) -> Duration {
    if victim == Victim::Both && store::selected().is_server { OTHERS_LEFT_ALONE } else { OTHERS }
}

/// The thread that makes a call. `run` has two or three threads, and its guard has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Who {
    Main,
    Engine,
    Store,
    Guard,
}

/// Returns the threads of `run`. The last one talks to the store.
fn threads() -> Vec<Who> {
    [Who::Main, Who::Engine].into_iter().chain(store::selected().thread.map(|_| Who::Store)).collect()
}

fn everybody() -> Vec<Who> {
    [threads(), vec![Who::Guard]].concat()
}

/// A system call as strace counts them: per thread and call name, from the time it attached.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Call {
    who: Who,
    name: String,
    nth: u32,
}

/// The command's progress at the time of the kill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Before,
    While,
    After,
}

/// A `run` queued behind the test's own lease. Its guard already exists and waits too, so strace can attach
/// to both in time.
struct Waiting<'a> {
    place: &'a Place,
    token: String,
    run: Running,
    guard: u32,
}

impl<'a> Waiting<'a> {
    fn new(place: &'a Place, others: Duration) -> Self {
        let held = place.leasehold(["acquire", "demo", "--ttl", "60s"]).output().unwrap();
        let token = stdout(&held).trim().to_owned();
        let run = first(place, &["-w30s"], others);
        let guard = soon("it has a guard", || guard_of(&run));
        until("it stands in line", || in_line(place) == 1);
        Self { place, token, run, guard }
    }

    fn thread(&self, who: Who) -> u32 {
        let run = self.run.pid();
        let called = |name: &str| {
            let threads = std::fs::read_dir(format!("/proc/{run}/task")).unwrap().flatten();
            let numbers = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
            let is = |tid: &u32| {
                let comm = std::fs::read_to_string(format!("/proc/{run}/task/{tid}/comm"));
                *tid != run && comm.is_ok_and(|comm| comm.trim_end() == name)
            };
            numbers.filter(is).last().unwrap_or_else(|| panic!("no thread is called {name}"))
        };
        match who {
            Who::Main => run,
            Who::Engine => called("leasehold"),
            Who::Store => called(self.place.traits.thread.unwrap()),
            Who::Guard => self.guard,
        }
    }

    /// Attaches strace to these threads. Returns `None` if that is not permitted.
    fn traced(&self, whom: &[Who], inject: Option<String>) -> Option<Running> {
        let mut strace = tool("strace");
        for who in whom {
            strace.args(["-p", &self.thread(*who).to_string()]);
        }
        strace.arg("-o").arg(self.place.path("trace"));
        strace.args(inject.iter().flat_map(|inject| ["-e", inject]));
        strace.stderr(File::create(self.place.path("said")).unwrap());
        let mut strace = Running::of(strace);
        let attached = || self.place.read("said").matches(" attached").count() == whom.len();
        until("strace has it, or may not", || attached() || !strace.is_running());
        attached().then_some(strace)
    }

    /// Releases the test's lease, so that the queued `run` acquires the lock.
    fn go(&self) {
        let mut release = self.place.leasehold(["release"]);
        release.env("LEASE_NAME", "demo").env("LEASE_TOKEN", &self.token);
        let output = release.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

fn in_line(place: &Place) -> usize {
    place.status("demo")["waiters"].as_array().unwrap().len()
}

/// Returns the calls of an undisturbed run in order, from the fork of the command to the release. Returns
/// `None` if strace cannot attach.
fn calls() -> Option<Vec<Call>> {
    let place = Place::new();
    let _cleared = Cleared(&place);
    let waiting = Waiting::new(&place, OTHERS);
    let tids: BTreeMap<u32, Who> = everybody().iter().map(|who| (waiting.thread(*who), *who)).collect();
    let mut strace = waiting.traced(&everybody(), None)?;
    waiting.go();
    until("it has ended", || living(&[waiting.run.pid(), waiting.guard]).is_empty());
    until("strace has seen it", || !strace.is_running());
    let trace = place.read("trace");
    let lines: Vec<(Who, &str)> = trace
        .lines()
        .filter_map(|line| {
            let (tid, call) = line.split_once(' ')?;
            Some((*tids.get(&tid.parse().ok()?)?, call.trim_start()))
        })
        .collect();
    let mut counts: BTreeMap<(Who, &str), u32> = BTreeMap::new();
    let calls: Vec<Option<Call>> = lines
        .iter()
        .map(|(who, line)| {
            let (name, _) = line.split_once('(')?;
            // A resumed call was already counted when it began.
            let is_call = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            let nth = counts.entry((*who, name)).or_default();
            *nth += u32::from(is_call);
            is_call.then(|| Call { who: *who, name: name.to_owned(), nth: *nth })
        })
        .collect();
    let is_fork = |(who, line): &(Who, &str)| {
        *who == Who::Guard
            && ["clone(", "clone3(", "vfork(", "fork("].iter().any(|name| line.starts_with(name))
    };
    let fork = lines.iter().position(is_fork).unwrap();
    // The release is the first write to the store after the last process of the tree has exited.
    let ended =
        lines.iter().rposition(|(who, line)| *who == Who::Guard && line.contains("CLD_EXITED, si_pid"));
    let from = |start: usize, wanted: &str| {
        let there = |(who, line): &(Who, &str)| Some(who) == threads().last() && line.contains(wanted);
        start + lines[start..].iter().position(there).unwrap_or_else(|| panic!("no {wanted} in {trace}"))
    };
    let [writes, done] = place.traits.release_calls;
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
fn strike(point: &Point) -> Result<Phase, String> {
    let Point { victim, call: Call { who, name, nth }, early } = point;
    let mut nth = *nth;
    for _ in 0..TRIES {
        let place = Place::new();
        let _cleared = Cleared(&place);
        let waiting = Waiting::new(&place, others(*victim));
        let waiter = early.then(|| next(&place));
        if *early {
            until("the next one stands in line", || in_line(&place) == 2);
        }
        // With two victims, freeze at the call until both are killed, so that neither can react to the
        // other's death.
        let signal = if *victim == Victim::Both { "STOP" } else { "KILL" };
        let inject = format!("inject={name}:signal={signal}:when={nth}");
        let mut strace = waiting.traced(&[*who], Some(inject)).ok_or("strace may not attach any more")?;
        // Use pidfds, because pids can be reused after the processes exit.
        let held = |pid: u32| pidfd_open(Pid::from_raw(pid as i32).unwrap(), PidfdFlags::empty()).unwrap();
        let (run, guard) = (held(waiting.run.pid()), held(waiting.guard));
        waiting.go();
        let hit = || {
            let trace = place.read("trace");
            let hit = trace.contains("+++ killed by SIGKILL") || trace.contains("--- stopped by SIGSTOP");
            hit.then_some(true)
        };
        let hit = soon("it is killed, or has ended", || hit().or((!strace.is_running()).then_some(false)));
        if !hit {
            aftermath(&place, *victim, waiting.run, waiter.unwrap_or_else(|| next(&place)))
                .map_err(|wrong| format!("{point:?}, not killed: {wrong}"))?;
            println!("{point:?}: the run ended before call {nth}; choosing an earlier one");
            nth = nth.saturating_sub(nth.div_ceil(5)).max(1);
            continue;
        }
        let phase = match (place.path("began").exists(), place.path("ended").exists()) {
            (false, _) => Phase::Before,
            (true, false) => Phase::While,
            (true, true) => Phase::After,
        };
        if *victim == Victim::Both {
            // Kill the process that is not frozen first.
            let both = if *who == Who::Guard { [&run, &guard] } else { [&guard, &run] };
            both.into_iter().for_each(|one| _ = pidfd_send_signal(one, Signal::KILL));
        }
        drop(strace);
        let waiter = waiter.unwrap_or_else(|| next(&place));
        return aftermath(&place, *victim, waiting.run, waiter)
            .map(|()| phase)
            .map_err(|wrong| format!("{point:?}, {phase:?}: {wrong}"));
    }
    Err(format!("{point:?}: it ended before it came to that call, {TRIES} times"))
}

#[test]
fn no_child_without_a_lease_at_whatever_call_run_and_guard_are_killed() {
    if has("strace") {
        in_a_namespace(strike_at_all_points);
    }
}

fn strike_at_all_points() {
    let Some(calls) = calls() else {
        eprintln!("skipped: strace may not attach here; run as root, or set kernel.yama.ptrace_scope to 0");
        return;
    };
    let count = if is_proof() { LONG } else { SHORT };
    let victims = [(Victim::Run, threads()), (Victim::Guard, vec![Who::Guard]), (Victim::Both, everybody())];
    let chosen = victims.iter().flat_map(|&(victim, ref whom)| {
        let theirs = calls.iter().filter(|call| whom.contains(&call.who));
        spread(theirs, count).enumerate().map(move |(number, call)| Point {
            victim,
            call,
            early: number % 2 == 1,
        })
    });
    let points: Vec<Point> = chosen.collect();
    let struck = all(&points, |point| (point.victim, strike(point)));
    println!("{} kills, each right before one of {} system calls:", struck.len(), calls.len());
    for (phase, name) in [
        (Phase::Before, "before the command began"),
        (Phase::While, "while it ran"),
        (Phase::After, "between its end and the release"),
    ] {
        let of = |victim| struck.iter().filter(|one| **one == (victim, Ok(phase))).count();
        let [run, guard, both] = [Victim::Run, Victim::Guard, Victim::Both].map(of);
        println!("  {name}: run {run}, guard {guard}, both {both}");
    }
    let wrong: Vec<_> = struck.iter().filter_map(|(_, end)| end.as_ref().err()).collect();
    assert!(wrong.is_empty(), "{} of {}: {wrong:#?}", wrong.len(), struck.len());
}
