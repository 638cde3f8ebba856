//! The engine: the client's background thread. It runs all I/O, timers, renewals and releases, so that none
//! of them depends on which async runtime the user's program has, if any.
//!
//! Each layer imports only from those below it:
//!
//! 1. [`thread`] starts and stops the engine, and executes its commands.
//! 2. [`ops`] has the operations: acquire, convert, renew and release.
//! 3. [`context`] is the state that only the engine's thread uses.
//! 4. [`shared`] is the state that callers' threads use too, such as the local queues.
//! 5. [`state`] is the state of one lease.
//! 6. [`claim`] has the rules of acquiring, as a state machine without I/O.
//! 7. [`options`], [`errors`] and [`panics`].

#[doc(hidden)]
pub(crate) mod claim;
pub(crate) mod context;
pub(crate) mod errors;
pub(crate) mod ops;
pub(crate) mod options;
pub(crate) mod panics;
pub(crate) mod shared;
pub(crate) mod state;
pub(crate) mod thread;

pub(crate) use self::context::Engine;
pub(crate) use self::thread::command::{Command, Handle, Work};

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;

    use crate::Leasehold;

    /// A leftover queue would leak memory in a program that acquires locks repeatedly.
    #[tokio::test]
    async fn idle_queues_are_removed() {
        let client = Leasehold::memory();
        for lock in
            [client.lock("x"), client.lock("x").fair(), client.rwlock("x").read(), client.semaphore("y", 2)]
        {
            lock.clone().anchored().acquire().await.unwrap().release().await.unwrap();
            lock.acquire().await.unwrap().release().await.unwrap();
            lock.try_acquire().await.unwrap().expect("it is free").release().await.unwrap();
        }
        assert_eq!(client.client.shared.queues.sizes(), [0; 3], "idle queues must be removed");
    }

    #[tokio::test]
    async fn a_queue_and_a_timer_exist_only_while_a_task_waits() {
        let client = Leasehold::memory();
        let lock = client.lock("x");
        let queues = &client.client.shared.queues;
        let first = lock.acquire().await.unwrap();
        assert_eq!(queues.sizes(), [0, 1, 0]);
        let mut second = std::pin::pin!(lock.acquire_within(Duration::from_secs(60)));
        assert!(second.as_mut().now_or_never().is_none());
        assert_eq!(queues.sizes(), [1, 0, 1]);
        first.release().await.unwrap();
        let second = second.await.unwrap();
        assert_eq!(queues.sizes(), [0, 1, 0]);
        second.release().await.unwrap();
        assert_eq!(queues.sizes(), [0; 3]);
    }
}
