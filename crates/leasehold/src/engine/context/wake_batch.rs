//! Batches wake-ups: the tasks that the engine answers in one scheduler pass are woken together.
//!
//! If they were woken one by one, the program's thread would finish each and go back to sleep before the next
//! was ready. That costs two context switches per lock, however many are in flight.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use leasehold_core::Result;
use tokio::sync::oneshot;

use crate::engine::panics;

/// A pending wake-up.
#[derive(Debug)]
pub(crate) enum Wakeup {
    /// A waiter's lease is ready.
    Granted(Waker),
    /// The result of a release, and where to send it.
    Released(oneshot::Sender<Result<()>>, Result<()>),
}

/// The batch of pending wake-ups. Dropping it also delivers them.
#[derive(Debug, Default)]
pub(crate) struct WakeBatch {
    wakeups: RefCell<Vec<Wakeup>>,
    /// The waker of the delivery task, while that task is idle.
    deliverer: RefCell<Option<Waker>>,
}

impl WakeBatch {
    /// Creates an empty batch and spawns its delivery task, which ends when the batch is dropped.
    pub(crate) fn new() -> Rc<Self> {
        let batch = Rc::<Self>::default();
        let weak = Rc::downgrade(&batch);
        tokio::task::spawn_local(poll_fn(move |context| {
            let Some(batch) = weak.upgrade() else { return Poll::Ready(()) };
            batch.deliver();
            batch.deliverer.replace(Some(context.waker().clone()));
            Poll::Pending
        }));
        batch
    }

    /// Queues a wake-up, to be delivered after the tasks that are now ready on this thread have run.
    pub(crate) fn push(&self, wakeup: Wakeup) {
        self.wakeups.borrow_mut().push(wakeup);
        self.deliverer.take().into_iter().for_each(Waker::wake);
    }

    fn deliver(&self) {
        // A woken task may run inline, but it reaches the engine only through commands, so the borrow is
        // safe.
        for wakeup in self.wakeups.borrow_mut().drain(..) {
            match wakeup {
                Wakeup::Granted(waker) => panics::wake(waker),
                // The caller may have stopped waiting.
                Wakeup::Released(reply, result) => _ = panics::contain(|| drop(reply.send(result))),
            }
        }
    }
}

impl Drop for WakeBatch {
    fn drop(&mut self) {
        self.deliver();
        self.deliverer.take().into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_wakeups_are_delivered_on_drop() {
        let tasks = tokio::task::LocalSet::new();
        let (reply, mut response) = oneshot::channel();
        let entered = tasks.enter();
        let batch = WakeBatch::new();
        batch.push(Wakeup::Released(reply, Ok(())));
        assert!(response.try_recv().is_err(), "the wake-up is deferred so that it can be batched");
        drop((entered, tasks, batch));
        assert!(matches!(response.try_recv(), Ok(Ok(()))));
    }
}
