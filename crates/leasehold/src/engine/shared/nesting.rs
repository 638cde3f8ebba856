//! Tracks the runs that enclose an acquire, for deadlock detection.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::Waker;

use leasehold_core::{LockMode, LockName};

use crate::engine::state::LeaseInner;
use crate::engine::state::caller::{Caller, Nesting, ScopeId, TaskId};

thread_local! {
    /// The runs whose work is currently being polled on this thread, outermost first.
    static RUNS: RefCell<Vec<Frame>> = const { RefCell::new(Vec::new()) };
}

/// A run whose work is being polled.
#[derive(Debug, Clone)]
struct Frame {
    client: usize,
    lease: Arc<LeaseInner>,
    task: TaskId,
}

impl Caller {
    /// Returns the caller whose future is being polled, and whether it would deadlock because an enclosing
    /// run holds a conflicting mode of the same lock.
    pub(crate) fn now(
        waker: &Waker,
        client: usize,
        name: &LockName,
        mode: LockMode,
        scope: Option<ScopeId>,
    ) -> (Self, bool) {
        let task = TaskId::of(waker);
        let frames = RUNS.try_with(|runs| runs.borrow().clone()).unwrap_or_default();

        let mut within = Vec::new();
        let mut perhaps_within = Vec::new();
        let mut self_deadlock = false;
        for Frame { client: theirs, lease, task: polled } in frames {
            if theirs != client || lease.reason().is_some() {
                continue;
            }
            if task.is_part_of(polled) {
                self_deadlock |= lease.name == *name && lease.mode().excludes(mode);
                within.push(lease.id);
            } else {
                perhaps_within.push(lease.id);
            }
        }
        let nested = scope.is_some() || !within.is_empty() || !perhaps_within.is_empty();
        (
            Self { task, nesting: nested.then(|| Arc::new(Nesting { scope, within, perhaps_within })) },
            self_deadlock,
        )
    }
}

/// Removes the frames that it added to `RUNS` on drop, including on a panic.
pub(crate) struct RunGuard(usize);

impl RunGuard {
    /// Adds a frame for each lease, given with the id of its client.
    pub(crate) fn enter(leases: impl Iterator<Item = (usize, Arc<LeaseInner>)>, task: TaskId) -> Self {
        // Thread-locals are unavailable while a thread exits. Nesting then goes undetected.
        let entered = RUNS.try_with(|runs| {
            let mut runs = runs.borrow_mut();
            let before = runs.len();
            runs.extend(leases.map(|(client, lease)| Frame { client, lease, task }));
            runs.len() - before
        });
        Self(entered.unwrap_or(0))
    }
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        let pop = |runs: &RefCell<Vec<Frame>>| {
            let mut runs = runs.borrow_mut();
            let keep = runs.len().saturating_sub(self.0);
            runs.split_off(keep)
        };
        // Drop the frames outside the borrow: dropping the last reference to a lease may run arbitrary code.
        drop(RUNS.try_with(pop));
    }
}
