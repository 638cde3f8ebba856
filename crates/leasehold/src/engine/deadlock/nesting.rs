//! Tracks the context of an acquire: the task that polls it, the scope that requests it, and the runs that
//! enclose it.
//!
//! Async Rust has no task identity. A lease may have moved to another task, and one task may poll several
//! unrelated futures. Only the context recorded here is certain.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Waker;
use std::thread::{self, ThreadId};

use leasehold_core::{LockMode, LockName};

use crate::engine::state::Hold;

thread_local! {
    /// The runs whose work is currently being polled on this thread, outermost first.
    static AROUND: RefCell<Vec<Frame>> = const { RefCell::new(Vec::new()) };
    /// The waker of the blocking call that is currently polling on this thread.
    static BLOCKED: Cell<Option<WakerMark>> = const { Cell::new(None) };
}

/// A waker's address.
type WakerMark = (usize, usize);

/// A run whose work is being polled.
#[derive(Debug, Clone)]
struct Frame {
    client: usize,
    hold: Arc<Hold>,
    task: TaskMark,
}

/// Identifies a task on any executor by its waker: two futures with the same waker are polled by the same
/// task.
///
/// Only the address is stored. Keeping the waker would keep its task alive, and the task may own the lease
/// that keeps the waker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TaskMark {
    Waker(WakerMark),
    /// A thread in a blocking call. Each call creates a new waker, whose address another thread may have just
    /// used, so the thread id is used instead.
    Thread(ThreadId),
}

impl TaskMark {
    pub(crate) fn of(waker: &Waker) -> Self {
        let mark = mark(waker);
        // Thread-locals are unavailable while a thread exits. It then counts as an ordinary task.
        if BLOCKED.try_with(Cell::get).ok().flatten() == Some(mark) {
            Self::this_thread()
        } else {
            Self::Waker(mark)
        }
    }

    pub(crate) fn this_thread() -> Self {
        Self::Thread(thread::current().id())
    }

    /// Returns whether this task is certainly part of the work that `work` is polling. A blocked thread does
    /// nothing else until its call returns, so it is part of every run on its stack.
    fn is_part_of(self, work: Self) -> bool {
        matches!(self, Self::Thread(_)) || self == work
    }
}

fn mark(waker: &Waker) -> WakerMark {
    (waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr())
}

/// The identity of a scope.
#[derive(Debug, Clone)]
pub(crate) struct ScopeMark {
    pub(crate) id: usize,
    pub(crate) label: Arc<str>,
}

/// The caller that requests a lease.
#[derive(Debug, Clone)]
pub(crate) struct Asker {
    pub(crate) task: TaskMark,
    /// The requested share.
    pub(crate) share: LockMode,
    /// `None` in the common case of no enclosing scope or run.
    nest: Option<Arc<Nest>>,
}

/// The scope and runs that enclose an acquire.
#[derive(Debug)]
pub(crate) struct Nest {
    pub(crate) scope: Option<ScopeMark>,
    /// The holds of runs that certainly cannot end before this acquire does, because it is part of their
    /// work.
    pub(crate) within: Vec<u64>,
    /// The holds of runs inside which the acquire was polled with a different waker. It is most likely part
    /// of their work, as in a `FuturesUnordered`, but may be another task of an executor that the work
    /// drives.
    pub(crate) perhaps_within: Vec<u64>,
}

impl Asker {
    /// Returns the caller whose future is being polled, and whether it would deadlock because an enclosing
    /// run holds a conflicting share of the same lock.
    pub(crate) fn now(
        waker: &Waker,
        client: usize,
        name: &LockName,
        share: LockMode,
        scope: Option<ScopeMark>,
    ) -> (Self, bool) {
        let task = TaskMark::of(waker);
        let frames = AROUND.try_with(|around| around.borrow().clone()).unwrap_or_default();

        let (mut within, mut perhaps_within, mut own) = (Vec::new(), Vec::new(), false);
        for Frame { client: theirs, hold, task: polled } in frames {
            if theirs != client || hold.reason().is_some() {
                continue;
            }
            if task.is_part_of(polled) {
                let held = hold.asker().map_or(LockMode::EXCLUSIVE, |asker| asker.share);
                own |= hold.name == *name && held.excludes(share);
                within.push(hold.id);
            } else {
                perhaps_within.push(hold.id);
            }
        }
        let nested = scope.is_some() || !within.is_empty() || !perhaps_within.is_empty();
        (Self { task, share, nest: nested.then(|| Arc::new(Nest { scope, within, perhaps_within })) }, own)
    }

    pub(crate) fn nest(&self) -> &Nest {
        static NOTHING: Nest = Nest { scope: None, within: Vec::new(), perhaps_within: Vec::new() };
        self.nest.as_deref().unwrap_or(&NOTHING)
    }
}

/// Polls a future that this thread blocks on, so that an acquire inside it is attributed to the thread.
pub(crate) async fn blocked_for<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _blocked = Blocked::by(context.waker());
        future.as_mut().poll(context)
    })
    .await
}

/// Restores the previous `BLOCKED` value on drop, including on a panic.
struct Blocked(Option<WakerMark>);

impl Blocked {
    fn by(waker: &Waker) -> Self {
        Self(BLOCKED.try_with(|blocked| blocked.replace(Some(mark(waker)))).ok().flatten())
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let _ended = BLOCKED.try_with(|blocked| blocked.set(self.0));
    }
}

/// Removes the frames that it added to `AROUND` on drop, including on a panic.
pub(crate) struct Around(usize);

impl Around {
    /// Adds a frame for each lease, given with the id of its client.
    pub(crate) fn enter(leases: impl Iterator<Item = (usize, Arc<Hold>)>, task: TaskMark) -> Self {
        // Thread-locals are unavailable while a thread exits. Nesting then goes undetected.
        let entered = AROUND.try_with(|around| {
            let mut around = around.borrow_mut();
            let before = around.len();
            around.extend(leases.map(|(client, hold)| Frame { client, hold, task }));
            around.len() - before
        });
        Self(entered.unwrap_or(0))
    }
}

impl Drop for Around {
    fn drop(&mut self) {
        let left = |around: &RefCell<Vec<Frame>>| {
            let mut around = around.borrow_mut();
            let keep = around.len().saturating_sub(self.0);
            around.split_off(keep)
        };
        // Drop the frames outside the borrow: dropping the last reference to a hold may run arbitrary code.
        drop(AROUND.try_with(left));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task() -> TaskMark {
        pollster::block_on(blocked_for(poll_fn(|context| {
            std::task::Poll::Ready(TaskMark::of(context.waker()))
        })))
    }

    #[test]
    fn a_thread_that_blocks_is_one_task_and_no_other_is_the_same() {
        assert_eq!(task(), task());
        // Run them in sequence, so that the second waker is likely to reuse the first one's address.
        assert_ne!(task(), std::thread::spawn(task).join().unwrap());
        let driven = pollster::block_on(blocked_for(async { TaskMark::of(Waker::noop()) }));
        assert_ne!(driven, task(), "a future polled by a blocking call must not count as the calling task");
    }
}
