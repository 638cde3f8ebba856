//! Wakes those whom the client's thread has answered, all who were answered in one turn of it together.
//!
//! Woken one by one, the program's thread was done with each before the next answer was ready, and went to sleep again: two
//! changes of thread for each lock, however many were under way.

use std::cell::RefCell;
use std::rc::Rc;
use std::task::Waker;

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
pub(crate) struct Bell(RefCell<Vec<Call>>);

impl Bell {
    /// Rings for him once every task of this thread has run that is ready now.
    pub(crate) fn ring_soon(self: &Rc<Self>, call: Call) {
        let mut calls = self.0.borrow_mut();
        if calls.is_empty() {
            let bell = self.clone();
            tokio::task::spawn_local(async move { bell.ring() });
        }
        calls.push(call);
    }

    fn ring(&self) {
        // Whoever is woken may run right here, but reaches the engine only by its commands.
        for call in self.0.borrow_mut().drain(..) {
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_answered_hears_it_although_the_thread_ends_first() {
        let (tasks, (reply, mut answer)) = (tokio::task::LocalSet::new(), oneshot::channel());
        let entered = tasks.enter();
        Rc::<Bell>::default().ring_soon(Call::Released(reply, Ok(())));
        assert!(answer.try_recv().is_err(), "others may be answered in the same turn");
        drop((entered, tasks));
        assert!(matches!(answer.try_recv(), Ok(Ok(()))));
    }
}
