//! Wakes those whom the client's thread has answered, all who were answered in one turn of it together.
//!
//! Woken one by one, the program's thread was done with each before the next answer was ready, and went to sleep again: two
//! changes of thread for each lock, however many were under way.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use leasehold_core::Result;
use tokio::sync::oneshot;

/// Somebody who has not heard yet.
#[derive(Debug)]
pub(crate) enum Call {
    /// His lease lies ready.
    Granted(Waker),
    /// What became of his release.
    Released(oneshot::Sender<Result<()>>, Result<()>),
}

/// Who is still to be woken. It rings also when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Bell {
    calls: RefCell<Vec<Call>>,
    /// The task that rings, while it sleeps.
    ringer: RefCell<Option<Waker>>,
}

impl Bell {
    /// One with a task on this thread, which ends with it.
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

    /// Rings for him once every task of this thread has run that is ready now.
    pub(crate) fn ring_soon(&self, call: Call) {
        self.calls.borrow_mut().push(call);
        self.ringer.take().into_iter().for_each(Waker::wake);
    }

    fn ring(&self) {
        // Whoever is woken may run right here, but reaches the engine only by its commands.
        for call in self.calls.borrow_mut().drain(..) {
            match call {
                Call::Granted(waker) => waker.wake(),
                // He may have stopped waiting.
                Call::Released(reply, result) => drop(reply.send(result)),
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
        assert!(answer.try_recv().is_err(), "others may be answered in the same turn");
        drop((entered, tasks, bell));
        assert!(matches!(answer.try_recv(), Ok(Ok(()))));
    }
}
