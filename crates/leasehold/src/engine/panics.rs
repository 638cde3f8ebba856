//! Keeps a panic in user code (an observer, a waker, a subscriber) from unwinding into the engine.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Waker;

/// Runs user code, and returns `None` if it panics. The panic hook has reported that already.
pub(crate) fn contain<T>(user_code: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(user_code)).ok()
}

/// Wakes a user's task.
pub(crate) fn wake(waker: Waker) {
    contain(|| waker.wake());
}
