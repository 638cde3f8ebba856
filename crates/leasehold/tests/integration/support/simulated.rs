//! Drives futures in a simulation.

use std::pin::{Pin, pin};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Either, select};
use leasehold::sim::Sim;

use super::ms;

/// Waits until all clients are idle. No time passes.
pub(crate) async fn settle(sim: &Sim) {
    sim.advance(Duration::ZERO).await;
}

/// Advances time until a future completes, by at most `limit`. Unlike [`Sim::until`], it polls the future with the
/// task's own waker, by which deadlock detection recognizes the task.
pub(crate) fn within<F: Future>(
    sim: &Sim,
    limit: Duration,
    future: F,
) -> impl Future<Output = Option<F::Output>> {
    select(Box::pin(future), Box::pin(sim.advance(limit))).map(|first| match first {
        Either::Left((output, _)) => Some(output),
        Either::Right(((), _)) => None,
    })
}

/// Returns a future's result, and the simulated time that it took.
pub(crate) async fn timed<T>(sim: &Sim, future: impl Future<Output = T>) -> (T, Duration) {
    let started = sim.clock().now();
    let result = sim.until(future).await;
    (result, sim.clock().now().since(started))
}

/// Polls an acquire of a busy lock until it waits, and returns it. Nothing polls it meanwhile.
pub(crate) async fn queued<F: Future>(sim: &Sim, acquire: F) -> Pin<Box<F>> {
    let mut acquire = Box::pin(acquire);
    for _ in 0..4 {
        assert!(acquire.as_mut().now_or_never().is_none(), "the lock must be busy");
        sim.advance(ms(1)).await;
    }
    acquire
}

/// Takes up to `steps` steps, which alternately poll the future and advance time by 1 ms, and then drops the future.
/// After an odd number its request may be in flight, and after an even number the response is waiting for it.
pub(crate) async fn poll_and_drop<T>(sim: &Sim, steps: usize, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    for step in 0..steps {
        if step % 2 == 1 {
            sim.advance(ms(1)).await;
        } else if let Some(output) = future.as_mut().now_or_never() {
            return Some(output);
        }
    }
    None
}
