//! Every resource rejects a stale token, including with two concurrent transactions in either order.

mod http;
mod innodb;
mod postgres;
mod redis;
mod sqlite;

use std::time::Duration;

use leasehold_core::Clock;

/// The timeout for a condition, long enough for a slow machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns once the condition holds.
async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let clock = Clock::system();
    let end = clock.now().after(TIMEOUT);
    while !holds() {
        assert!(clock.now() < end, "timed out waiting for: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
