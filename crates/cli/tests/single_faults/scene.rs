//! One case: two clients ask for the same work, and one request of the first meets a fault.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold_testbed::faults::proxy::{Fault, Proxy};
use leasehold_testbed::wait;

use crate::backend::Store;
use crate::client::{self, Client, Role, TTL, Work};
use crate::fixture::STALL;
use crate::sandbox::{Sandbox, stopwatch};

/// The least time for which the victim works. It includes the first renewal, which is due after a third of the TTL.
const VICTIM_WORKS: Duration = Duration::from_secs(6);
/// How long the rival works if it gets the lock before the victim.
const RIVAL_WORKS: Duration = Duration::from_secs(3);
/// Dozens of cases poll at once, so each does it rarely.
const POLL: Duration = Duration::from_millis(50);
/// The time for a late request to take effect.
const SETTLE: Duration = Duration::from_millis(500);

/// A part of the victim's life, relative to its work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Before,
    During,
    After,
}

impl Phase {
    /// The cases with a fault during the work take longest, so they come first.
    pub(crate) const ALL: [Self; 3] = [Self::During, Self::Before, Self::After];
}

/// A fault, and the request that it hits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Injection {
    pub(crate) fault: Fault,
    pub(crate) phase: Phase,
    /// Counted from the start of the phase, so that a varying number of earlier requests does not shift it.
    pub(crate) request: u64,
    /// How many requests the victim sent while it waited for the rival, in the run without a fault.
    pub(crate) while_waiting: u64,
}

pub(crate) struct Scene<'a> {
    sandbox: &'a Sandbox,
    work: Work,
    injection: Option<Injection>,
    /// Whether the proxy has been given the fault.
    is_armed: bool,
    /// The victim's request count at the start of each phase that it has reached.
    phase_starts: Vec<u64>,
    /// How many requests the victim had sent when a rival that was first ended its work.
    pub(crate) while_waiting: u64,
}

impl<'a> Scene<'a> {
    /// Plays a case to its end, and panics if a guarantee is broken.
    ///
    /// It holds `starting` while its clients start. Dozens of cases that start at once would starve each other.
    pub(crate) fn play(
        sandbox: &'a Sandbox,
        work: Work,
        injection: Option<Injection>,
        starting: &Mutex<()>,
    ) -> Self {
        let mut scene =
            Self { sandbox, work, injection, is_armed: false, phase_starts: Vec::new(), while_waiting: 0 };
        let turn = starting.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut victim, mut rival) = scene.start_clients();
        drop(turn);
        scene.wait_for_victims_turn(&mut victim, &rival);
        if victim.has_started_work() {
            scene.keep_working(&mut victim);
            scene.enter(Phase::After);
            victim.end_work();
        }
        scene.until("the work ends", || sandbox.logged("end") > 0 || victim.has_exited());
        victim.drain();
        scene.until("the victim exits", || victim.has_exited());
        victim.assert_success();

        scene.deliver_late_request(&rival);
        rival.end_work();
        rival.drain();
        scene.until("the rival exits", || rival.has_exited());
        rival.assert_success();
        scene.check_end();
        scene
    }

    pub(crate) fn has_fired(&self) -> bool {
        self.is_armed && !self.proxy().has_pending_fault()
    }

    /// Returns how many requests the victim has sent in a phase that it has reached.
    pub(crate) fn requests(&self, phase: Phase) -> u64 {
        let next_start = self.phase_starts.get(phase as usize + 1).copied();
        next_start.unwrap_or(self.proxy().counts().requests) - self.phase_starts[phase as usize]
    }

    /// The proxy that injects the fault. On Redlock, it is that of one node.
    fn proxy(&self) -> &Proxy {
        &self.sandbox.proxies[0]
    }

    fn enter(&mut self, phase: Phase) {
        self.phase_starts.push(self.proxy().counts().requests);
        if let Some(injection) = self.injection
            && injection.phase == phase
        {
            self.proxy().fail_at_request(injection.request, injection.fault);
            self.is_armed = true;
        }
    }

    /// Waits for a condition, and fails as soon as two clients work at once.
    #[track_caller]
    fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        wait::until(what, || {
            let has_held = holds();
            assert_eq!(self.sandbox.logged("overlap"), 0, "both clients worked at once");
            if !has_held {
                std::thread::sleep(POLL);
            }
            has_held
        });
    }

    /// Starts the victim, and then the rival as soon as the victim works or meets its fault.
    fn start_clients(&mut self) -> (Client<'a>, Client<'a>) {
        client::prepare(self.sandbox);
        self.enter(Phase::Before);
        let start = |role| Client::start(self.sandbox, self.work, role);
        if self.work == Work::HeldLock {
            let mut rival = start(Role::Rival);
            self.until("the rival works", || rival.has_started_work() || rival.has_exited());
            return (start(Role::Victim), rival);
        }
        let mut victim = start(Role::Victim);
        self.until("the victim works", || {
            victim.has_started_work() || self.has_fired() || victim.has_exited()
        });
        (victim, start(Role::Rival))
    }

    /// Returns when the victim works, or never will. If the rival is first, its work ends after a while.
    fn wait_for_victims_turn(&mut self, victim: &mut Client<'_>, rival: &Client<'_>) {
        self.until("a client works", || self.sandbox.logged("start") > 0 || victim.has_exited());
        if !rival.is_working() {
            return;
        }
        let elapsed = stopwatch();
        // A waiter that polls sends fewer requests on a busy machine, so the rival also waits for their number.
        let expected = self.injection.map_or(0, |injection| injection.while_waiting);
        self.until("the rival has worked", || {
            elapsed() > RIVAL_WORKS && (self.has_fired() || self.proxy().counts().requests >= expected)
        });
        self.while_waiting = self.proxy().counts().requests;
        rival.end_work();
        if !self.work.is_keyed() {
            self.until("the victim works", || victim.has_started_work() || victim.has_exited());
        }
    }

    /// Keeps the victim at work beyond a renewal. After a fault in that time, the work lasts for another TTL, which
    /// it can only do if the renewals recover.
    fn keep_working(&mut self, victim: &mut Client<'_>) {
        self.enter(Phase::During);
        let had_fired = self.has_fired();
        let elapsed = stopwatch();
        let mut fired_at = None;
        self.until("the victim has worked", || {
            if fired_at.is_none() && !had_fired && self.has_fired() {
                fired_at = Some(elapsed());
            }
            assert!(!victim.has_exited(), "the victim lost its lease");
            match fired_at {
                Some(fired_at) => elapsed() > fired_at + TTL,
                None => elapsed() > VICTIM_WORKS && self.requests(Phase::During) > 0,
            }
        });
    }

    /// Waits until the victim's lease is gone, and only then lets a late request arrive. A late claim then finds
    /// its own release behind it, and a late renewal or release finds the next holder.
    fn deliver_late_request(&self, rival: &Client<'_>) {
        let elapsed = stopwatch();
        self.until("the victim's lease ends", || {
            if self.work.is_keyed() {
                self.sandbox.inspect().holders.is_empty()
            } else {
                rival.has_started_work()
            }
        });
        self.assert_freed_in_time(elapsed());
        if self.proxy().deliver_late_request() {
            std::thread::sleep(SETTLE);
            if rival.is_working() {
                assert_eq!(self.sandbox.inspect().holders.len(), 1, "the holders after the late request");
            }
        }
    }

    fn check_end(&self) {
        let elapsed = stopwatch();
        let lease = self.sandbox.hold();
        self.assert_freed_in_time(elapsed());
        lease.release().unwrap();

        let runs = if self.work.is_keyed() { 1 } else { 2 };
        let logged = ["start", "end", "overlap"].map(|event| self.sandbox.logged(event));
        assert_eq!(logged, [runs, runs, 0], "the starts, ends and overlaps of the work");
        if self.work == Work::Firing {
            // The other rivals have shown that they skip the work, but a scheduler may have been stopped before it looked.
            assert_eq!(self.sandbox.json("status NAME")[0]["once"]["done"], true, "the firing's marker");
        }
    }

    /// At worst, a client that has exited blocks the lock for as long as a dead holder does.
    fn assert_freed_in_time(&self, blocked: Duration) {
        let documented = match self.sandbox.store {
            // The longest session for this TTL, and one tick.
            Store::Zookeeper => TTL + TTL / 2 + Duration::from_secs(2),
            Store::Kubernetes => TTL + Duration::from_secs(30),
            _ => TTL,
        };
        assert!(blocked < documented + 2 * STALL, "the lock stayed closed for {blocked:?}");
    }
}
