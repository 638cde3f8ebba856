//! How a workload calls the library: as a task or a blocking thread, with stalls, and checking each delivery.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use leasehold::bindings::poll_blocking;
use leasehold::{BootTime, Clock, Lease, LostReason, Result};
use leasehold_core::WAITER_TTL;
use leasehold_history::DELIVERED_LOST;

/// A lease as its caller received it.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) lease: Lease,
    /// Whether it was certainly lost by then.
    pub(crate) was_lost: bool,
}

impl Delivery {
    /// Checks a lease that came out of a poll that began at `polled`.
    fn check(lease: Lease, polled: BootTime, clock: &Clock) -> Self {
        let was_lost = lease.check().is_err_and(|lost| {
            // The delivery lies between the two readings of the clock, and a process can be frozen there. An expiry
            // after it takes a good part of the TTL, but the engine's thread can report another loss at any moment.
            let limit = if lost.reason == LostReason::Expired { lease.ttl() / 20 } else { Duration::ZERO };
            clock.now().since(polled) <= limit
        });
        Self { lease, was_lost }
    }

    /// Returns the deadline for the history. `now` is read before the call, so a freeze can only make it earlier.
    pub(crate) fn valid_until(&self, now: BootTime) -> BootTime {
        if self.was_lost { DELIVERED_LOST } else { now.after(self.lease.remaining()) }
    }
}

/// Awaits a call. If `blocking`, it is polled as the blocking APIs poll it, and may do its I/O on this thread.
pub(crate) async fn call<T>(blocking: bool, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(
        |context| {
            if blocking { poll_blocking(future.as_mut(), context) } else { future.as_mut().poll(context) }
        },
    )
    .await
}

/// Awaits an acquire, and checks the lease at the moment of its delivery.
pub(crate) fn receive(
    clock: &Clock,
    blocking: bool,
    acquire: impl Future<Output = Result<Lease>>,
) -> impl Future<Output = Result<Delivery>> {
    let mut acquire = Box::pin(call(blocking, acquire));
    poll_fn(move |context| {
        let polled = clock.now();
        acquire.as_mut().poll(context).map_ok(|lease| Delivery::check(lease, polled, clock))
    })
}

/// Polls `future` for the time `after`, and at least once. If it is still pending, leaves it alone until `stall` ends.
pub(crate) async fn with_stall<T>(
    future: impl Future<Output = T>,
    after: Duration,
    stall: impl Future<Output = ()>,
) -> T {
    let mut future = pin!(future);
    tokio::select! {
        biased;
        output = &mut future => return output,
        // Even a sleep of zero waits for the timer's next tick, which is long enough for a grant.
        () = async { if !after.is_zero() { tokio::time::sleep(after).await; } } => {}
    }
    stall.await;
    future.await
}

/// Returns stalls that are longer and shorter than the TTL, and than the short grant that a waiter gets first.
pub(crate) fn stall_lengths(ttl: Duration) -> [Duration; 4] {
    let short = ttl.min(WAITER_TTL);
    [ttl * 5 / 4, short / 5, short * 11 / 10, ttl * 3 / 5]
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use leasehold::Leasehold;
    use leasehold_history::{Violation, check_history};

    use super::*;
    use crate::MemoryRecorder;

    /// Checks the delivery of a 60 s lease, with the clock jumping so many seconds before and during the last poll.
    async fn violations(before: u64, during: u64) -> Vec<Violation> {
        let seconds = Arc::new(AtomicU64::new(1));
        let read = seconds.clone();
        let clock = Clock::kept(move || Duration::from_secs(read.load(Ordering::SeqCst)));
        let client = Leasehold::builder().clock(clock.clone()).memory();
        let lease = client.lock("x").ttl(Duration::from_secs(60)).acquire().await.unwrap();
        let recorder = MemoryRecorder::with_clock(clock.clone(), 1.0, 1);
        recorder.record_acquire(lease.name());
        seconds.fetch_add(before, Ordering::SeqCst);
        let acquire = async {
            seconds.fetch_add(during, Ordering::SeqCst);
            Ok(lease)
        };
        let Delivery { lease, was_lost } = receive(&clock, false, acquire).await.unwrap();
        recorder.granted(&lease, was_lost);
        check_history(&recorder.take()).violations
    }

    #[tokio::test]
    async fn expiry_before_delivery_is_a_violation() {
        assert_eq!(violations(0, 0).await, []);
        assert_eq!(violations(70, 0).await, [Violation::DeliveredLost { key: (1, 1) }]);
    }

    #[tokio::test]
    async fn freeze_just_after_delivery_is_no_violation() {
        assert_eq!(violations(0, 70).await, []);
    }
}
