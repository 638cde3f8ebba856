//! Polls futures for callers that block their own thread.

use std::pin::{Pin, pin};
use std::sync::{Arc, Condvar, Mutex};
use std::task::{Context, Poll, Wake};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;

use crate::engine::state::caller::poll_as_thread;

/// Polls a future for a thread that blocks on it, and so may use the store's direct connection.
pub fn poll_blocking<F: Future + ?Sized>(future: Pin<&mut F>, context: &mut Context<'_>) -> Poll<F::Output> {
    pin!(poll_as_thread(future)).poll(context)
}

/// Lets a thread sleep between two polls of a future, until the future is woken.
#[derive(Debug, Default)]
pub struct Parker {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// A thread is polling the future, and will then wait.
    #[default]
    Polling,
    /// That thread is waiting.
    Waiting,
    /// The future will be polled again, so further wake-ups need do nothing.
    Woken,
    /// No thread will wait for the next wake-up.
    Unattended,
}

impl Parker {
    /// Notes that a thread is about to poll the future, and will then [wait](Self::wait).
    pub fn attend(&self) {
        *self.state.lock().ignore_poison() = State::Polling;
    }

    /// Notes that the future is about to be polled by a thread that will not wait.
    pub fn leave(&self) {
        *self.state.lock().ignore_poison() = State::Unattended;
    }

    /// Returns whether the future was woken in time. If not, the thread has [left](Self::leave).
    pub fn wait(&self, timeout: Duration) -> bool {
        let mut state = self.state.lock().ignore_poison();
        if *state == State::Polling {
            *state = State::Waiting;
        }
        let waited = self.changed.wait_timeout_while(state, timeout, |state| *state == State::Waiting);
        let mut state = waited.ignore_poison().0;
        let is_woken = *state == State::Woken;
        *state = if is_woken { State::Polling } else { State::Unattended };
        is_woken
    }

    /// Ends the present or the next wait. Returns `false` if the thread has left, so that nobody sees this wake-up.
    pub fn unpark(&self) -> bool {
        let previous = std::mem::replace(&mut *self.state.lock().ignore_poison(), State::Woken);
        // A notification is a system call, even if nobody waits for it.
        if previous == State::Waiting {
            self.changed.notify_one();
        }
        previous != State::Unattended
    }
}

impl Wake for Parker {
    fn wake(self: Arc<Self>) {
        self.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_wake_up_after_a_wait_in_vain_is_unseen() {
        let parker = Parker::default();
        assert!(parker.unpark());
        assert!(parker.wait(Duration::ZERO));
        assert!(!parker.wait(Duration::ZERO));
        assert!(!parker.unpark());
        assert!(parker.unpark());
    }

    #[test]
    fn a_thread_that_has_come_back_is_woken_by_another() {
        let parker = Parker::default();
        parker.leave();
        parker.attend();
        std::thread::scope(|scope| {
            scope.spawn(|| assert!(parker.unpark()));
            assert!(parker.wait(Duration::from_secs(60)));
        });
    }
}
