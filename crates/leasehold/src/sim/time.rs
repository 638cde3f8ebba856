//! Simulated time. It steps from one timer to the next and waits after each step until all clients are idle.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use leasehold_core::Clock;

use super::Sim;
use super::activity::WokenByEngine;

/// Maximum rounds to wait for a program that never goes idle.
const MAX_ROUNDS: usize = 1000;
/// How often each round yields to the test's own tasks.
const YIELDS: usize = 3;
impl Sim {
    /// Waits until simulated time has advanced by `time`. Does not advance it.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn sleep(&self, time: Duration) {
        self.0.clock.sleep_until(self.0.clock.now().after(time)).await;
    }

    /// Advances simulated time by `time`. Everything due in that interval has happened when it returns.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, time may have partly advanced.
    pub async fn advance(&self, time: Duration) {
        self.settle().await;
        let end = self.0.clock.now().after(time);
        loop {
            let left = end.since(self.0.clock.now());
            if left.is_zero() {
                return;
            }
            self.step(Some(left)).await;
        }
    }

    /// Advances simulated time, one timer at a time, until `future` completes. If no timer is pending, waits
    /// for the future in real time.
    ///
    /// # Cancel safety
    ///
    /// Dropping this drops `future`. Time may have partly advanced.
    pub async fn until<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            let woken = Arc::new(WokenByEngine::new());
            if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&woken.clone().into()))
            {
                return value;
            }
            // An engine may reply before `settle` begins to count, and time must not pass then.
            if self.settle().await || woken.get() || self.step(None).await {
                continue;
            }
            // No timer is pending, so only an external event can wake the future.
            let mut waited = false;
            let woken = poll_fn(|context| match future.as_mut().poll(context) {
                Poll::Pending if !std::mem::replace(&mut waited, true) => Poll::Pending,
                polled => Poll::Ready(ready(polled)),
            });
            if let Some(value) = woken.await {
                return value;
            }
        }
    }

    /// Advances to the next timer, by at most `limit`, and waits until all clients are idle. Returns `false`
    /// if there is neither a timer nor a limit.
    async fn step(&self, limit: Option<Duration>) -> bool {
        let advancing = self.0.advancing.lock().await;
        let clocks = self.running();
        let due = clocks.iter().filter_map(|clock| Some(clock.next_alarm()?.since(clock.now()))).min();
        let Some(by) = due.into_iter().chain(limit).min() else { return false };
        // The store's clock advances first, so that a woken client sees the store at the new time.
        for clock in clocks {
            clock.advance(by);
        }
        drop(advancing);
        self.settle().await;
        true
    }

    /// Returns the running clocks: the store's, then those of the hosts that are not frozen.
    fn running(&self) -> Vec<Clock> {
        let hosts = self.hosts();
        let running = hosts.iter().filter(|host| !host.frozen).map(|host| host.clock.clone());
        std::iter::once(self.0.clock.clone()).chain(running).collect()
    }

    /// Waits until all clients are idle, and returns whether there was any activity.
    pub(super) async fn settle(&self) -> bool {
        let mut happened = false;
        let mut quiet = 0;
        for _ in 0..MAX_ROUNDS {
            let before = self.0.activity.load(Ordering::SeqCst);
            let hosts = self.hosts().clone();
            for host in hosts {
                host.until_idle().await;
            }
            for _ in 0..YIELDS {
                yield_now().await;
            }
            // One host may have woken another that was already checked, so require two quiet rounds.
            if self.0.activity.load(Ordering::SeqCst) == before {
                quiet += 1;
            } else {
                happened = true;
                quiet = 0;
            }
            if quiet == 2 {
                break;
            }
        }
        happened
    }
}

fn ready<T>(poll: Poll<T>) -> Option<T> {
    match poll {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

/// Yields to the other tasks on this executor.
async fn yield_now() {
    let mut yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
