//! Detects deadlocks within this process: a task that waits for its own lease, and scopes or runs that wait
//! for each other.
//!
//! The detector only reports, and never ends a wait: see [`Event::WaitsForItself`] and [`Event::Deadlock`].

pub(crate) mod nesting;

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{LockMode, LockName, fault};
use tokio::sync::Notify;

use crate::engine::Engine;
use crate::engine::deadlock::nesting::Nesting;
use crate::engine::state::LeaseInner;
use crate::engine::wait_queue::Waiter;
use crate::telemetry::event::{DeadlockedWaiter, Event};

/// Shorter waits are ignored. This matches PostgreSQL's default `deadlock_timeout`.
const MIN_WAIT: Duration = Duration::from_secs(1);
/// Detection uses at most one part in this many of the engine's time, which may have a million leases to
/// renew.
const TIME_BUDGET_DIVISOR: u32 = 100;

/// The deadlock detector's state: its wake-up signal and what it has reported.
#[derive(Debug, Default)]
pub(crate) struct DeadlockDetector {
    waiter_added: Notify,
    reported: RefCell<Reported>,
}

#[derive(Debug, Default)]
struct Reported {
    /// The locks reported for a self-deadlock. Each is reported once until it has no waiters, because a task
    /// that acquires a lock in a loop and passes each lease to another task looks the same.
    self_deadlocks: HashSet<LockName>,
    /// The reported cycles, identified by their leases, because several tasks of a scope may wait in the same
    /// cycle.
    cycles: HashSet<BTreeSet<u64>>,
}

impl DeadlockDetector {
    pub(crate) fn wake(&self) {
        self.waiter_added.notify_one();
    }
}

/// Checks for deadlocks about once a second while there are waiters.
pub(crate) async fn run(engine: Rc<Engine>) {
    let mut interval = MIN_WAIT;
    loop {
        engine.deadlocks.waiter_added.notified().await;
        loop {
            engine.clock.sleep_until(engine.clock.now().after(interval)).await;
            let began = engine.clock.now();
            let queues = &engine.settings.queues;
            let mut waiting = queues.waiting();
            if waiting.is_empty() {
                queues.set_detector_running(false);
                // Check again: a waiter that joined before the flag was cleared has not notified the engine.
                waiting = queues.waiting();
            }
            detect(&engine, &waiting).await;
            interval = MIN_WAIT.max(engine.clock.now().since(began) * TIME_BUDGET_DIVISOR);
            if waiting.is_empty() {
                engine.deadlocks.reported.take();
                break;
            }
            queues.set_detector_running(true);
        }
    }
}

async fn detect(engine: &Engine, waiting: &[Waiter]) {
    let now = engine.clock.now();
    let mut long_waiters: Vec<&Waiter> =
        waiting.iter().filter(|waiter| now.since(waiter.requested_at) >= MIN_WAIT).collect();
    let mut leases: HashMap<LockName, Vec<(Arc<LeaseInner>, LockMode)>> = HashMap::new();
    if !long_waiters.is_empty() {
        let wanted: HashSet<&LockName> = long_waiters.iter().map(|waiter| &waiter.options.name).collect();
        for (lease, mode) in engine.watchdog.leases(|lease| wanted.contains(&lease.name)).await {
            leases.entry(lease.name.clone()).or_default().push((lease, mode));
        }
        long_waiters.retain(|waiter| waiter.reply.is_waiting());
    }
    let mut reported = engine.deadlocks.reported.borrow_mut();
    reported.self_deadlocks.retain(|name| waiting.iter().any(|waiter| waiter.options.name == *name));
    let live: HashSet<u64> = leases.values().flatten().map(|(lease, _)| lease.id).collect();
    reported.cycles.retain(|cycle| cycle.iter().all(|id| live.contains(id)));
    let mut events = Vec::new();
    for waiter in &long_waiters {
        if let Some(lease) =
            own_lease(waiter, &leases).filter(|_| reported.self_deadlocks.insert(waiter.options.name.clone()))
        {
            let held = now.since(lease.since);
            events.push(Event::WaitsForItself { name: lease.name.clone(), token: lease.token(), held });
        }
    }
    for start in &long_waiters {
        if let Some(cycle) = cycle_through(start, &long_waiters, &leases)
            && reported.cycles.insert(cycle.iter().map(|(_, lease)| lease.id).collect())
        {
            events.push(Event::Deadlock { circle: cycle.iter().map(describe).collect() });
        }
    }
    drop(reported);
    events.iter().for_each(|event| engine.emit(event));
}

/// Returns this process's leases that block a waiter.
fn blockers<'a>(
    waiter: &Waiter,
    leases: &'a HashMap<LockName, Vec<(Arc<LeaseInner>, LockMode)>>,
) -> impl Iterator<Item = &'a Arc<LeaseInner>> {
    // Ignore leases that only fill a semaphore together, since any one of them could make room.
    let mode = waiter.options.mode;
    let all = leases.get(&waiter.options.name).into_iter().flatten();
    all.filter(move |(_, held)| held.excludes(mode)).map(|(lease, _)| lease)
}

/// Returns the blocking lease that a waiter without a timeout has most likely acquired itself.
fn own_lease<'a>(
    waiter: &Waiter,
    leases: &'a HashMap<LockName, Vec<(Arc<LeaseInner>, LockMode)>>,
) -> Option<&'a Arc<LeaseInner>> {
    let Nesting { perhaps_within, within, .. } = waiter.caller.nesting();
    let acquired_here = |lease: &&Arc<LeaseInner>| {
        let same_task = lease.was_acquired_by(waiter.caller.task);
        same_task || perhaps_within.contains(&lease.id) || within.contains(&lease.id)
    };
    blockers(waiter, leases).find(acquired_here).filter(|_| waiter.wait.is_none())
}

/// Returns whether the lease belongs to the waiter's scope or to a run that encloses it, and so depends on
/// the wait.
fn depends_on(waiter: &Waiter, lease: &LeaseInner) -> bool {
    let Nesting { scope, within, .. } = waiter.caller.nesting();
    let same = |nesting: &Nesting| match (&nesting.scope, scope) {
        (Some(theirs), Some(ours)) => theirs.id == ours.id,
        _ => false,
    };
    within.contains(&lease.id) || lease.nesting().is_some_and(same)
}

/// Returns the shortest cycle of waiters through `start`, found by breadth-first search. Each waiter is
/// paired with its lease that blocks the previous waiter.
fn cycle_through<'a>(
    start: &'a Waiter,
    long_waiters: &[&'a Waiter],
    leases: &'a HashMap<LockName, Vec<(Arc<LeaseInner>, LockMode)>>,
) -> Option<Vec<(&'a Waiter, &'a Arc<LeaseInner>)>> {
    if fault!("no_deadlock_seen") {
        return None;
    }
    let mut predecessors: HashMap<u64, (&'a Waiter, &'a Arc<LeaseInner>)> = HashMap::new();
    let mut next = VecDeque::from([start]);
    while let Some(waiter) = next.pop_front() {
        for lease in blockers(waiter, leases) {
            for other in long_waiters.iter().filter(|other| depends_on(other, lease)) {
                if predecessors.contains_key(&other.seq) {
                    continue;
                }
                predecessors.insert(other.seq, (waiter, lease));
                next.push_back(other);
            }
        }
    }
    // Follow the predecessors from `start` back to `start`.
    let (mut cycle, mut at) = (Vec::new(), start);
    loop {
        let (previous, lease) = *predecessors.get(&at.seq)?;
        cycle.push((at, lease));
        if previous.seq == start.seq {
            break;
        }
        at = previous;
    }
    cycle.reverse();
    // A cycle of one is a self-deadlock, which is reported separately.
    (cycle.len() > 1).then_some(cycle)
}

fn describe((waiter, lease): &(&Waiter, &Arc<LeaseInner>)) -> DeadlockedWaiter {
    let who = match &waiter.caller.nesting().scope {
        Some(scope) if !waiter.caller.nesting().within.contains(&lease.id) => {
            format!("scope {}", scope.label)
        }
        _ => format!("run of {}", lease.name),
    };
    DeadlockedWaiter { who, holds: lease.name.clone(), waits_for: waiter.options.name.clone() }
}
