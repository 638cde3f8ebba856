//! Tracks the context of an acquire: the task that polls it, the scope that requests it, and the runs that
//! enclose it.
//!
//! Async Rust has no task identity. A lease may have moved to another task, and one task may poll several
//! unrelated futures. Only the context recorded here is certain.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::thread::{self, ThreadId};

thread_local! {
    /// The waker of the blocking call that is currently polling on this thread.
    static BLOCKED: Cell<Option<WakerId>> = const { Cell::new(None) };
}

/// A waker's address.
type WakerId = (usize, usize);

/// Identifies a task on any executor by its waker: two futures with the same waker are polled by the same
/// task.
///
/// Only the address is stored. Keeping the waker would keep its task alive, and the task may own the lease
/// that keeps the waker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum TaskId {
    Waker(WakerId),
    /// A thread in a blocking call. Each call creates a new waker, whose address another thread may have just
    /// used, so the thread id is used instead.
    Thread(ThreadId),
}

impl TaskId {
    pub(crate) fn of(waker: &Waker) -> Self {
        let id = waker_id(waker);
        // Thread-locals are unavailable while a thread exits. It then counts as an ordinary task.
        if BLOCKED.try_with(Cell::get).ok().flatten() == Some(id) {
            Self::this_thread()
        } else {
            Self::Waker(id)
        }
    }

    pub(crate) fn this_thread() -> Self {
        Self::Thread(thread::current().id())
    }

    /// Returns a hash that is never 0. It is smaller than the id, and exact enough for a warning.
    pub(crate) fn fingerprint(self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(self) | 1
    }

    /// Returns whether this is a thread in a blocking call.
    pub(crate) fn is_blocking(self) -> bool {
        matches!(self, Self::Thread(_))
    }

    /// Returns whether this task is certainly part of the work that `work` is polling. A blocked thread does
    /// nothing else until its call returns, so it is part of every run on its stack.
    pub(crate) fn is_part_of(self, work: Self) -> bool {
        self.is_blocking() || self == work
    }
}

fn waker_id(waker: &Waker) -> WakerId {
    (waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr())
}

/// The identity of a scope.
#[derive(Debug, Clone)]
pub(crate) struct ScopeId {
    pub(crate) id: usize,
    pub(crate) label: Arc<str>,
}

/// The caller that requests a lease.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) task: TaskId,
    /// `None` in the common case of no enclosing scope or run.
    pub(crate) nesting: Option<Arc<Nesting>>,
}

/// The scope and runs that enclose an acquire.
#[derive(Debug)]
pub(crate) struct Nesting {
    pub(crate) scope: Option<ScopeId>,
    /// The leases of runs that certainly cannot end before this acquire does, because it is part of their
    /// work.
    pub(crate) within: Vec<u64>,
    /// The leases of runs inside which the acquire was polled with a different waker. It is most likely part
    /// of their work, as in a `FuturesUnordered`, but may be another task of an executor that the work
    /// drives.
    pub(crate) perhaps_within: Vec<u64>,
}

impl Caller {
    pub(crate) fn nesting(&self) -> &Nesting {
        static EMPTY: Nesting = Nesting { scope: None, within: Vec::new(), perhaps_within: Vec::new() };
        self.nesting.as_deref().unwrap_or(&EMPTY)
    }
}

/// Polls a future that this thread blocks on, so that an acquire inside it is attributed to the thread.
pub(crate) async fn poll_as_thread<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _blocked = BlockingGuard::enter(context.waker());
        future.as_mut().poll(context)
    })
    .await
}

/// Returns whether the caller that awaits this is a thread in a blocking call.
pub(crate) fn is_blocking_caller() -> impl Future<Output = bool> {
    poll_fn(|context| Poll::Ready(TaskId::of(context.waker()).is_blocking()))
}

/// Restores the previous `BLOCKED` value on drop, including on a panic.
struct BlockingGuard(Option<WakerId>);

impl BlockingGuard {
    fn enter(waker: &Waker) -> Self {
        Self(BLOCKED.try_with(|blocked| blocked.replace(Some(waker_id(waker)))).ok().flatten())
    }
}

impl Drop for BlockingGuard {
    fn drop(&mut self) {
        let _ended = BLOCKED.try_with(|blocked| blocked.set(self.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task() -> TaskId {
        pollster::block_on(poll_as_thread(poll_fn(|context| {
            std::task::Poll::Ready(TaskId::of(context.waker()))
        })))
    }

    #[test]
    fn each_blocking_thread_has_its_own_task_id() {
        assert_eq!(task(), task());
        // Run them in sequence, so that the second waker is likely to reuse the first one's address.
        assert_ne!(task(), std::thread::spawn(task).join().unwrap());
        let driven = pollster::block_on(poll_as_thread(async { TaskId::of(Waker::noop()) }));
        assert_ne!(driven, task(), "a future polled by a blocking call must not count as the calling task");
    }
}
