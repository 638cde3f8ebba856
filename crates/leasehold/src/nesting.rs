//! What an acquire stands in, as far as that is certain: the task that polls it, the scope that asks, and the runs
//! whose work it is part of.
//!
//! Async Rust has no identity of its own. A lease may have moved to another task, and one task may poll several
//! that have nothing to do with each other. What is known for certain is only what is written down here.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Waker;
use std::thread::{self, ThreadId};

use leasehold_core::{LockName, Share};

use crate::client::Client;
use crate::hold::Hold;
use crate::lease::Lease;

thread_local! {
    /// The runs whose work is being polled on this thread right now, outermost first.
    static AROUND: RefCell<Vec<Frame>> = const { RefCell::new(Vec::new()) };
    /// Whom the blocking wait wakes that polls on this thread right now.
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

/// Tells tasks apart, on any executor, by whom they wake: two futures with the same waker are polled by one task.
///
/// Only the address: a waker that is kept would keep its task, which may own the very lease that keeps the waker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TaskMark {
    Waker(WakerMark),
    /// A thread that blocks until it has its answer. Each wait makes a waker of its own, whose address may have been
    /// that of another thread's a moment ago.
    Thread(ThreadId),
}

impl TaskMark {
    fn of(waker: &Waker) -> Self {
        let mark = mark(waker);
        // A thread that is ending has no place for it any more; then it is a task like any other.
        if BLOCKED.try_with(Cell::get).ok().flatten() == Some(mark) {
            Self::this_thread()
        } else {
            Self::Waker(mark)
        }
    }

    fn this_thread() -> Self {
        Self::Thread(thread::current().id())
    }

    /// Whether who asks is certainly part of a work that is being polled as this task. A thread that blocks does
    /// nothing else until it has its answer, whoever polls the runs on its stack.
    fn is_part_of(self, work: Self) -> bool {
        matches!(self, Self::Thread(_)) || self == work
    }
}

fn mark(waker: &Waker) -> WakerMark {
    (waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr())
}

/// A scope, as others need to know it.
#[derive(Debug, Clone)]
pub(crate) struct ScopeMark {
    pub(crate) id: usize,
    pub(crate) label: Arc<str>,
}

/// Who asks for a lease.
#[derive(Debug, Clone)]
pub(crate) struct Asker {
    pub(crate) task: TaskMark,
    /// How much it asks for.
    pub(crate) share: Share,
    /// None for most, who stand in nothing.
    nest: Option<Arc<Nest>>,
}

/// What somebody who asks stands in.
#[derive(Debug)]
pub(crate) struct Nest {
    pub(crate) scope: Option<ScopeMark>,
    /// The holds of the runs that certainly cannot end before this has an answer: it is part of their work.
    pub(crate) within: Vec<u64>,
    /// The holds of runs inside which it was polled by somebody else's waker: most likely a part of their work, as in
    /// a `FuturesUnordered`; perhaps another task of an executor that this work drives.
    pub(crate) perhaps_within: Vec<u64>,
}

impl Asker {
    /// The asker whose future is being polled now, and whether a run around it holds what excludes the share that
    /// it wants: then it would wait for itself.
    pub(crate) fn now(
        waker: &Waker,
        client: &Arc<Client>,
        name: &LockName,
        share: Share,
        scope: Option<ScopeMark>,
    ) -> (Self, bool) {
        let task = TaskMark::of(waker);
        let frames = AROUND.try_with(|around| around.borrow().clone()).unwrap_or_default();
        let client = address(client);
        let (mut within, mut perhaps_within, mut own) = (Vec::new(), Vec::new(), false);
        for Frame { client: theirs, hold, task: polled } in frames {
            if theirs != client || hold.reason().is_some() {
                continue;
            }
            if task.is_part_of(polled) {
                let held = hold.asker().map_or(Share::EXCLUSIVE, |asker| asker.share);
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

fn address(client: &Arc<Client>) -> usize {
    Arc::as_ptr(client).addr()
}

/// Polls the work of a run under these leases, so that an acquire inside it knows where it stands.
pub(crate) async fn polled_under<T>(leases: &[&Lease], work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let _around = Around::enter(leases, TaskMark::of(context.waker()));
        work.as_mut().poll(context)
    })
    .await
}

/// Does the work of a run under these leases, in this thread.
pub(crate) fn called_under<T>(leases: &[&Lease], work: impl FnOnce() -> T) -> T {
    let _around = Around::enter(leases, TaskMark::this_thread());
    work()
}

/// Polls what this thread blocks for, so that an acquire in it knows that.
pub(crate) async fn blocked_for<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _blocked = Blocked::by(context.waker());
        future.as_mut().poll(context)
    })
    .await
}

/// Takes back on drop who blocks this thread, also when the future panics.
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

/// Takes back on drop what it put around, also when the work panics.
struct Around(usize);

impl Around {
    fn enter(leases: &[&Lease], task: TaskMark) -> Self {
        let frame =
            |lease: &&Lease| Frame { client: address(lease.client()), hold: lease.hold().clone(), task };
        // A thread that is ending has no place for it any more; then nothing inside is known to be inside.
        let entered = AROUND.try_with(|around| {
            let mut around = around.borrow_mut();
            let before = around.len();
            around.extend(leases.iter().map(frame));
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
        // The frames are dropped outside the borrow: with the last handle of a hold anything may run.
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
        // One after the other, so that the second's waker may well lie where the first's did.
        assert_ne!(task(), std::thread::spawn(task).join().unwrap());
        let driven = pollster::block_on(blocked_for(async { TaskMark::of(Waker::noop()) }));
        assert_ne!(driven, task(), "what it drives meanwhile may be anybody's");
    }
}
