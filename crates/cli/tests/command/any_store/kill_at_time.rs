//! Kills `run` and its guard at many moments between the fork of the command and the release. The next holder
//! must never start while a process of the command is alive.

use std::path::Path;
use std::time::Duration;

use leasehold::Clock;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};

use super::guard::guard_of;
use super::kill_points::{
    COMMAND_DURATION, KillOnDrop, Victim, in_pid_namespace, is_extended, kill, run_concurrently, spin_until,
    start_first, start_next, verify_no_overlap,
};
use crate::fixture::{Fixture, binary};

/// Kill points per victim, in the normal and the extended test.
const POINTS: usize = 18;
const EXTENDED_POINTS: usize = 100;
/// How long the command's descendants live: longer than the command, or shorter.
const DESCENDANT_LIFETIME: Duration = Duration::from_millis(600);
const SHORT_DESCENDANT_LIFETIME: Duration = Duration::from_millis(100);
/// Maximum attempts per point when the machine was starved and the command never started.
const MAX_ATTEMPTS: usize = 3;
/// A scheduling stall this long shows that the machine was too slow to use a one-second lease in time.
const STARVED: Duration = Duration::from_millis(250);

/// The event from which the delay before a kill is measured.
#[derive(Debug, Clone, Copy)]
enum Origin {
    /// The guard has forked.
    Fork,
    /// The command is a zombie.
    End,
}

/// The state observed just before a kill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The guard's child had not executed the command yet.
    Before,
    /// The command was running.
    During,
    /// The command had exited, and the lease was still held.
    Between,
    /// The lease was already released.
    After,
}

const PHASES: [(Phase, &str); 4] = [
    (Phase::Before, "before the command"),
    (Phase::During, "while it ran"),
    (Phase::Between, "between its end and the release"),
    (Phase::After, "after the release"),
];

/// One kill point.
#[derive(Debug, Clone, Copy)]
struct Point {
    victim: Victim,
    origin: Origin,
    micros: u64,
    /// Whether the command's descendants outlive it.
    lingers: bool,
    /// Whether the next holder queues before the kill, instead of starting after it.
    early: bool,
    /// Whether `run` is frozen from the fork until the kill.
    frozen: bool,
    /// With two victims, whether the guard is killed first.
    guard_first: bool,
}

/// A seeded pseudo-random number generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, max: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % max
    }

    fn flip(&mut self) -> bool {
        self.below(2) == 1
    }
}

/// Returns the same kill points for each victim: a third soon after the fork, a third during the command, and
/// a third after its exit. They are evenly spaced, with jitter.
fn points(count: usize, seed: u64) -> Vec<Point> {
    let mut rng = Rng(seed);
    let count = count as u64;
    let each = count.div_ceil(3);
    let mut points = Vec::new();
    for number in 0..count {
        let step = number / 3;
        let kind = number % 3;
        let lingers = if kind == 2 { step % 2 == 0 } else { rng.flip() };
        let (origin, max) = match (kind, lingers) {
            (0, _) => (Origin::Fork, 1_500),
            (1, _) => (Origin::Fork, COMMAND_DURATION.as_micros() as u64),
            (_, true) => (Origin::End, (DESCENDANT_LIFETIME - COMMAND_DURATION).as_micros() as u64),
            (_, false) => (Origin::End, 2_500),
        };
        let mut micros = (step * max + rng.below(max)) / each;
        if kind == 0 {
            // Skew towards the fork, because the child executes the command soon after it.
            micros = micros * micros / max;
        }
        for victim in [Victim::Run, Victim::Guard, Victim::Both] {
            let early = kind != 0 && rng.flip();
            let frozen = kind == 0 && step % 2 == 0 && victim != Victim::Guard;
            points.push(Point { victim, frozen, origin, micros, lingers, early, guard_first: rng.flip() });
        }
    }
    points
}

fn spin(micros: u64) {
    let clock = Clock::system();
    let start = clock.now();
    while clock.now().since(start) < Duration::from_micros(micros) {
        std::thread::yield_now();
    }
}

fn child_of(pid: u32) -> Option<u32> {
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
    children.split_whitespace().next()?.parse().ok()
}

/// Returns whether a process has exited, reaped or not.
fn has_ended(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with(['Z', 'X']))
}

/// Kills at one moment. Returns the phase of the kill, or a description of the violation.
fn kill_at(point: Point, tries: usize) -> Result<Phase, String> {
    let env = Fixture::any_store();
    let _cleanup = KillOnDrop(&env);
    let mut running =
        start_first(&env, &[], if point.lingers { DESCENDANT_LIFETIME } else { SHORT_DESCENDANT_LIFETIME });
    let guard = spin_until("run has a guard", || guard_of(&running));
    // Use a pidfd, because the pid can be reused after the guard exits.
    let pidfd = pidfd_open(Pid::from_raw(guard as i32).unwrap(), PidfdFlags::empty()).unwrap();
    let kill_guard = || _ = pidfd_send_signal(&pidfd, Signal::KILL);
    let clock = Clock::system();
    let mut polled = clock.now();
    let mut stalled = Duration::ZERO;
    let forks = spin_until("the guard has forked", || {
        let now = clock.now();
        stalled = stalled.max(now.since(std::mem::replace(&mut polled, now)));
        match child_of(guard) {
            None if !running.is_running() => Some(None),
            child => child.map(Some),
        }
    });
    let Some(command) = forks else {
        // On a busy machine a one-second lease can expire before the command starts, leaving nothing to kill.
        let output = running.wait();
        return if output.exit_code() == 79 && stalled >= STARVED && tries > 1 {
            println!("{point:?}: repeated, because the machine stalled this thread for {stalled:?}");
            kill_at(point, tries - 1)
        } else {
            Err(format!("{point:?}: longest stall {stalled:?}, {output:?}"))
        };
    };
    if point.frozen {
        // A stopped `run` sends nothing, so a child that is waiting for its go-ahead stays blocked.
        let _ = kill_process(Pid::from_raw(running.pid() as i32).unwrap(), Signal::STOP);
    }
    let waiter = point.early.then(|| start_next(&env));
    if matches!(point.origin, Origin::End) {
        spin_until("the command has ended", || has_ended(command).then_some(()));
    }
    spin(point.micros);
    // Test for the shortest phase first, and as cheaply as possible.
    let phase = if is_leasehold(command) {
        Phase::Before
    } else if !has_ended(command) {
        Phase::During
    } else if env.store.is_held_by(running.pid()) {
        Phase::Between
    } else {
        Phase::After
    };
    match point.victim {
        Victim::Run => kill(running.pid()),
        Victim::Guard => kill_guard(),
        Victim::Both if point.guard_first => {
            kill_guard();
            kill(running.pid());
        }
        Victim::Both => {
            kill(running.pid());
            kill_guard();
        }
    }
    let waiter = waiter.unwrap_or_else(|| start_next(&env));
    verify_no_overlap(&env, point.victim, running, waiter)
        .map(|()| phase)
        .map_err(|violations| format!("{point:?}, {phase:?}: {violations}"))
}

/// Returns whether a process is still executing the `leasehold` binary.
fn is_leasehold(pid: u32) -> bool {
    std::fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe == Path::new(&binary()))
}

#[test]
#[cfg_attr(xtask, tier(full), alone(kubernetes, mongodb))]
fn command_never_outlives_its_lease() {
    in_pid_namespace(kill_at_all_points);
}

fn kill_at_all_points() {
    let configured = std::env::var("LEASEHOLD_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = configured.unwrap_or(1);
    let points = points(if is_extended() { EXTENDED_POINTS } else { POINTS }, seed);
    let results = run_concurrently(&points, |point| (point.victim, kill_at(*point, MAX_ATTEMPTS)));
    println!("{} kills, seed {seed}:", results.len());
    for (phase, name) in PHASES {
        let of = |victim| results.iter().filter(|item| **item == (victim, Ok(phase))).count();
        let [run, guard, both] = [Victim::Run, Victim::Guard, Victim::Both].map(of);
        println!("  {name}: run {run}, guard {guard}, both {both}");
    }
    let violations: Vec<_> = results.iter().filter_map(|(_, end)| end.as_ref().err()).collect();
    assert!(
        violations.is_empty(),
        "LEASEHOLD_SEED={seed}: {} of {}: {violations:#?}",
        violations.len(),
        results.len()
    );
    for phase in [Phase::Before, Phase::During, Phase::Between] {
        assert!(results.iter().any(|(_, end)| *end == Ok(phase)), "no kill fell in {phase:?}");
    }
}
