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
pub(crate) enum Call {
    /// A waiter's lease is ready.
    Granted(Waker),
    /// The result of a release, and where to send it.
    Released(oneshot::Sender<Result<()>>, Result<()>),
}

/// The batch of pending wake-ups. Dropping it also delivers them.
#[derive(Debug, Default)]
pub(crate) struct Bell {
    calls: RefCell<Vec<Call>>,
    /// The waker of the delivery task, while that task is idle.
    ringer: RefCell<Option<Waker>>,
}

impl Bell {
    /// Creates an empty batch and spawns its delivery task, which ends when the batch is dropped.
    pub(crate) fn new() -> Rc<Self> {
        let bell = Rc::<Self>::default();
        let weak = Rc::downgrade(&bell);
        tokio::task::spawn_local(poll_fn(move |context| {
            let Some(bell) = weak.upgrade() else { return Poll::Ready(()) };
            bell.ring();
            bell.ringer.replace(Some(context.waker().clone()));
            Poll::Pending
        }));
        bell
    }

    /// Queues a wake-up, to be delivered after the tasks that are now ready on this thread have run.
    pub(crate) fn ring_soon(&self, call: Call) {
        self.calls.borrow_mut().push(call);
        self.ringer.take().into_iter().for_each(Waker::wake);
    }

    fn ring(&self) {
        // A woken task may run inline, but it reaches the engine only through commands, so the borrow is
        // safe.
        for call in self.calls.borrow_mut().drain(..) {
            match call {
                Call::Granted(waker) => panics::wake(waker),
                // The caller may have stopped waiting.
                Call::Released(reply, result) => _ = panics::contain(|| drop(reply.send(result))),
            }
        }
    }
}

impl Drop for Bell {
    fn drop(&mut self) {
        self.ring();
        self.ringer.take().into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_answered_hears_it_although_the_thread_ends_first() {
        let (tasks, (reply, mut answer)) = (tokio::task::LocalSet::new(), oneshot::channel());
        let entered = tasks.enter();
        let bell = Bell::new();
        bell.ring_soon(Call::Released(reply, Ok(())));
        assert!(answer.try_recv().is_err(), "the wake-up is deferred so that it can be batched");
        drop((entered, tasks, bell));
        assert!(matches!(answer.try_recv(), Ok(Ok(()))));
    }
}
