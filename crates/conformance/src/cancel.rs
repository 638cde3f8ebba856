//! Tests cancellation by dropping a future after a given number of polls.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// The delay between polls. The future is polled even if it was not woken, which is always allowed. Otherwise
/// one that waits forever would never get a second poll.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Polls a future up to `polls` times, then drops it. Returns its output if it completed.
pub async fn drop_after<T>(polls: usize, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    for left in (0..polls).rev() {
        let polled = poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await;
        if let Poll::Ready(output) = polled {
            return Some(output);
        }
        if left > 0 {
            // Let other tasks run between polls, as they would in a real program.
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn three_polls() -> u32 {
        tokio::task::yield_now().await;
        tokio::task::yield_now().await;
        3
    }

    #[tokio::test]
    async fn future_is_dropped_after_its_last_poll() {
        for polls in 0..3 {
            assert_eq!(drop_after(polls, three_polls()).await, None);
        }
        assert_eq!(drop_after(3, three_polls()).await, Some(3));
    }
}
