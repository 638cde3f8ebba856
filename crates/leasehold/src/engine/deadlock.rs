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
use crate::engine::deadlock::nesting::{Asker, Nest};
use crate::engine::state::Hold;
use crate::engine::wait_queue::Waiter;
use crate::telemetry::event::{Event, Stuck};

/// Shorter waits are ignored. This matches PostgreSQL's default `deadlock_timeout`.
const LOOK_AFTER: Duration = Duration::from_secs(1);
/// Detection uses at most one part in this many of the engine's time, which may have a million leases to
/// renew.
const PART_OF_TIME: u32 = 100;

/// The deadlock detector's state: its wake-up signal and what it has reported.
#[derive(Debug, Default)]
pub(crate) struct Knots {
    waits: Notify,
    told: RefCell<Told>,
}

#[derive(Debug, Default)]
struct Told {
    /// The locks reported for a self-deadlock. Each is reported once until it has no waiters, because a task
    /// that acquires a lock in a loop and passes each lease to another task looks the same.
    own: HashSet<LockName>,
    /// The reported cycles, identified by their holds, because several tasks of a scope may wait in the same
    /// cycle.
    circles: HashSet<BTreeSet<u64>>,
}

impl Knots {
    pub(crate) fn somebody_waits(&self) {
        self.waits.notify_one();
    }
}

/// Checks for deadlocks about once a second while there are waiters.
pub(crate) async fn watch(engine: Rc<Engine>) {
    let mut pause = LOOK_AFTER;
    loop {
        engine.knots.waits.notified().await;
        loop {
            engine.clock.sleep_until(engine.clock.now().after(pause)).await;
            let began = engine.clock.now();
            let lines = &engine.settings.lines;
            let mut waiting = lines.waiting();
            if waiting.is_empty() {
                lines.is_watched(false);
                // Check again: a waiter that joined before the flag was cleared has not notified the engine.
                waiting = lines.waiting();
            }
            look(&engine, &waiting).await;
            pause = LOOK_AFTER.max(engine.clock.now().since(began) * PART_OF_TIME);
            if waiting.is_empty() {
                engine.knots.told.take();
                break;
            }
            lines.is_watched(true);
        }
    }
}

async fn look(engine: &Engine, waiting: &[Waiter]) {
    let now = engine.clock.now();
    let mut long: Vec<&Waiter> =
        waiting.iter().filter(|waiter| now.since(waiter.asked) >= LOOK_AFTER).collect();
    let mut holds: HashMap<LockName, Vec<(Arc<Hold>, LockMode)>> = HashMap::new();
    if !long.is_empty() {
        let wanted: HashSet<&LockName> = long.iter().map(|waiter| &waiter.terms.name).collect();
        for (hold, share) in engine.watchdog.holds(|hold| wanted.contains(&hold.name)).await {
            holds.entry(hold.name.clone()).or_default().push((hold, share));
        }
        long.retain(|waiter| waiter.ticket.is_waiting());
    }
    let mut told = engine.knots.told.borrow_mut();
    told.own.retain(|name| waiting.iter().any(|waiter| waiter.terms.name == *name));
    let standing: HashSet<u64> = holds.values().flatten().map(|(hold, _)| hold.id).collect();
    told.circles.retain(|circle| circle.iter().all(|id| standing.contains(id)));
    let mut events = Vec::new();
    for waiter in &long {
        if let Some(hold) = own_lease(waiter, &holds).filter(|_| told.own.insert(waiter.terms.name.clone())) {
            let held = now.since(hold.since);
            events.push(Event::WaitsForItself { name: hold.name.clone(), token: hold.token(), held });
        }
    }
    for start in &long {
        if let Some(circle) = circle_through(start, &long, &holds)
            && told.circles.insert(circle.iter().map(|(_, hold)| hold.id).collect())
        {
            events.push(Event::Deadlock { circle: circle.iter().map(stuck).collect() });
        }
    }
    drop(told);
    events.iter().for_each(|event| engine.emit(event));
}

/// Returns this process's holds that block a waiter.
fn in_the_way<'a>(
    waiter: &Waiter,
    holds: &'a HashMap<LockName, Vec<(Arc<Hold>, LockMode)>>,
) -> impl Iterator<Item = &'a Arc<Hold>> {
    // Ignore holds that only fill a semaphore together, since any one of them could make room.
    let share = waiter.terms.share;
    let all = holds.get(&waiter.terms.name).into_iter().flatten();
    all.filter(move |(_, held)| held.excludes(share)).map(|(hold, _)| hold)
}

/// Returns the blocking lease that a waiter without a timeout has most likely acquired itself.
fn own_lease<'a>(
    waiter: &Waiter,
    holds: &'a HashMap<LockName, Vec<(Arc<Hold>, LockMode)>>,
) -> Option<&'a Arc<Hold>> {
    let Nest { perhaps_within, within, .. } = waiter.asker.nest();
    let taken_here = |hold: &&Arc<Hold>| {
        let same_task = hold.asker().is_some_and(|asker| asker.task == waiter.asker.task);
        same_task || perhaps_within.contains(&hold.id) || within.contains(&hold.id)
    };
    in_the_way(waiter, holds).find(taken_here).filter(|_| waiter.wait.is_none())
}

/// Returns whether the hold belongs to the waiter's scope or to a run that encloses it, and so depends on the
/// wait.
fn stands_on(waiter: &Waiter, hold: &Hold) -> bool {
    let Nest { scope, within, .. } = waiter.asker.nest();
    let same = |asker: &Asker| match (&asker.nest().scope, scope) {
        (Some(theirs), Some(ours)) => theirs.id == ours.id,
        _ => false,
    };
    within.contains(&hold.id) || hold.asker().is_some_and(same)
}

/// Returns the shortest cycle of waiters through `start`, found by breadth-first search. Each waiter is
/// paired with its hold that blocks the previous waiter.
fn circle_through<'a>(
    start: &'a Waiter,
    long: &[&'a Waiter],
    holds: &'a HashMap<LockName, Vec<(Arc<Hold>, LockMode)>>,
) -> Option<Vec<(&'a Waiter, &'a Arc<Hold>)>> {
    if fault!("no_deadlock_seen") {
        return None;
    }
    let mut before: HashMap<u64, (&'a Waiter, &'a Arc<Hold>)> = HashMap::new();
    let mut next = VecDeque::from([start]);
    while let Some(waiter) = next.pop_front() {
        for hold in in_the_way(waiter, holds) {
            for other in long.iter().filter(|other| stands_on(other, hold)) {
                if before.contains_key(&other.seq) {
                    continue;
                }
                before.insert(other.seq, (waiter, hold));
                next.push_back(other);
            }
        }
    }
    // Follow the predecessors from `start` back to `start`.
    let (mut circle, mut at) = (Vec::new(), start);
    loop {
        let (previous, hold) = *before.get(&at.seq)?;
        circle.push((at, hold));
        if previous.seq == start.seq {
            break;
        }
        at = previous;
    }
    circle.reverse();
    // A cycle of one is a self-deadlock, which is reported separately.
    (circle.len() > 1).then_some(circle)
}

fn stuck((waiter, holds): &(&Waiter, &Arc<Hold>)) -> Stuck {
    let who = match &waiter.asker.nest().scope {
        Some(scope) if !waiter.asker.nest().within.contains(&holds.id) => format!("scope {}", scope.label),
        _ => format!("run of {}", holds.name),
    };
    Stuck { who, holds: holds.name.clone(), waits_for: waiter.terms.name.clone() }
}
