//! Detects deadlocks within this process: a task that waits for its own lease, and scopes or runs that wait
//! for each other.
//!
//! The detector only reports, and never ends a wait: see [`Event::WaitsForItself`] and [`Event::Deadlock`].

mod graph;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{LockMode, LockName, fault};

use self::graph::Graph;
use crate::engine::context::Engine;
use crate::engine::shared::waiter::Waiter;
use crate::engine::state::LeaseInner;
use crate::engine::state::caller::Nesting;
use crate::telemetry::event::{DeadlockedWaiter, Event};

/// Shorter waits are ignored. This matches PostgreSQL's default `deadlock_timeout`.
const MIN_WAIT: Duration = Duration::from_secs(1);
/// Detection uses at most one part in this many of the engine's time, which may have a million leases to
/// renew.
const TIME_BUDGET_DIVISOR: u32 = 100;

#[derive(Debug, Default)]
struct Reported {
    /// The locks reported for a self-deadlock. Each is reported once until it has no waiters, because a task
    /// that acquires a lock in a loop and passes each lease to another task looks the same.
    self_deadlocks: HashSet<LockName>,
    /// The reported cycles, identified by their leases, because several tasks of a scope may wait in the same
    /// cycle.
    cycles: HashSet<BTreeSet<u64>>,
}

/// A node of the graph of what waits for what. Waiters and leases meet in shared nodes, so the number of edges is
/// linear in their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Node<'a> {
    /// The waiter with this index.
    Waiter(usize),
    /// A lock in a mode. It waits for each lease that excludes that mode.
    Lock(&'a LockName, LockMode),
    /// The lease with this id. It waits for its scope, and for the waiters inside its run.
    Lease(u64),
    Scope(usize),
    /// The task with this fingerprint. It has no edges, because it may have passed its leases on.
    Task(u64),
}

/// Checks for deadlocks about once a second while there are waiters.
pub(crate) async fn run(engine: Rc<Engine>) {
    loop {
        engine.shared.queues.waiter_added.notified().await;
        let mut interval = MIN_WAIT;
        let mut reported = Reported::default();
        loop {
            engine.clock.sleep_until(engine.clock.now().after(interval)).await;
            let began = engine.clock.now();
            let mut waiting = engine.shared.queues.waiting();
            waiting.extend(engine.blocked.borrow().values().cloned());
            if waiting.is_empty() {
                break;
            }
            detect(&engine, &waiting, &mut reported).await;
            interval = MIN_WAIT.max(engine.clock.now().since(began) * TIME_BUDGET_DIVISOR);
        }
    }
}

async fn detect(engine: &Engine, waiting: &[Arc<Waiter>], reported: &mut Reported) {
    let now = engine.clock.now();
    let wanted: HashSet<&LockName> = waiting.iter().map(|waiter| &waiter.options().name).collect();
    reported.self_deadlocks.retain(|name| wanted.contains(name));
    let mut waiters: Vec<_> =
        waiting.iter().filter(|waiter| now.since(waiter.requested_at) >= MIN_WAIT).collect();
    if waiters.is_empty() {
        reported.cycles.clear();
        return;
    }
    let leases = engine.watchdog.leases(|lease| wanted.contains(&lease.name)).await;
    waiters.retain(|waiter| waiter.reply.is_waiting());
    let mut by_id = HashMap::new();
    let mut by_name = HashMap::<_, Vec<_>>::new();
    for lease in &leases {
        by_id.insert(lease.id, lease);
        by_name.entry(&lease.name).or_default().push(lease);
    }
    reported.cycles.retain(|cycle| cycle.iter().all(|id| by_id.contains_key(id)));

    let mut graph = Graph::default();
    // The leases that block each lock, by their id, scope and task.
    let mut blockers = HashMap::new();
    for (index, waiter) in waiters.iter().enumerate() {
        let name = &waiter.options().name;
        let mode = waiter.options().mode;
        let lock = Node::Lock(name, mode);
        let Nesting { scope, within, perhaps_within } = waiter.caller.nesting();
        let blockers = &*blockers.entry(lock).or_insert_with(|| {
            // Ignore leases that only fill a semaphore together, since any one of them could make room.
            let leases = by_name.get(name).into_iter().flatten().filter(|lease| lease.mode().excludes(mode));
            add_blockers(&mut graph, lock, leases.map(|lease| &***lease))
        });
        let likely_own = within.iter().chain(perhaps_within).map(|id| Node::Lease(*id));
        let mut likely_own = likely_own.chain([Node::Task(waiter.caller.task.fingerprint())]);
        if let Some(lease) = likely_own.find_map(|node| blockers.get(&node))
            && waiter.request.wait.is_none()
            && reported.self_deadlocks.insert(name.clone())
        {
            engine.emit(&Event::WaitsForItself {
                name: name.clone(),
                token: lease.token(),
                held: now.since(lease.since),
            });
        }
        let dependents =
            within.iter().map(|id| Node::Lease(*id)).chain(scope.iter().map(|scope| Node::Scope(scope.id)));
        // A waiter that blocks itself would be a cycle of one.
        if !dependents.clone().any(|node| blockers.contains_key(&node)) && !fault!("deadlock_not_detected") {
            graph.add(Node::Waiter(index), lock);
            dependents.for_each(|node| graph.add(node, Node::Waiter(index)));
        }
    }
    for mut cycle in graph.cycles((0..waiters.len()).map(Node::Waiter)) {
        // Leases and waiters alternate. Pair each lease with the waiter that keeps it from ending.
        let first_lease = cycle.iter().position(|node| matches!(node, Node::Lease(_))).unwrap_or(0);
        cycle.rotate_left(first_lease);
        let held = cycle.iter().filter_map(|node| if let Node::Lease(id) = node { Some(*id) } else { None });
        let stuck = cycle
            .iter()
            .filter_map(|node| if let Node::Waiter(index) = node { Some(waiters[*index]) } else { None });
        if reported.cycles.insert(held.clone().collect()) {
            let circle = stuck.zip(held).map(|(waiter, id)| describe(waiter, by_id[&id])).collect();
            engine.emit(&Event::Deadlock { circle });
        }
    }
}

/// Adds the leases that block a lock to the graph, and returns them by their id, scope and task.
fn add_blockers<'a>(
    graph: &mut Graph<Node<'a>>,
    lock: Node<'a>,
    leases: impl Iterator<Item = &'a LeaseInner>,
) -> HashMap<Node<'a>, &'a LeaseInner> {
    let mut blockers = HashMap::new();
    for lease in leases {
        let node = Node::Lease(lease.id);
        graph.add(lock, node);
        blockers.extend([(node, lease), (Node::Task(lease.task()), lease)]);
        if let Some(scope) = lease.nesting().and_then(|nesting| nesting.scope.as_ref()) {
            graph.add(node, Node::Scope(scope.id));
            blockers.insert(Node::Scope(scope.id), lease);
        }
    }
    blockers
}

fn describe(waiter: &Waiter, lease: &LeaseInner) -> DeadlockedWaiter {
    let who = match &waiter.caller.nesting().scope {
        Some(scope) if !waiter.caller.nesting().within.contains(&lease.id) => {
            format!("scope {}", scope.label)
        }
        _ => format!("run of {}", lease.name),
    };
    DeadlockedWaiter { who, holds: lease.name.clone(), waits_for: waiter.options().name.clone() }
}
