//! A suspend advances the boot clock, and fires no timer.
#![expect(clippy::disallowed_methods, reason = "the runtime's paused clock is the simulated time")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Clock, Error, Leasehold};
use leasehold_core::MemoryStore;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const WAIT: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_wait_whose_deadline_passed_during_suspend_ends_after_the_resume() {
    for is_holder_local in [true, false] {
        let start = Instant::now();
        let has_resumed = Arc::new(AtomicBool::new(false));
        let clock = Clock::kept({
            let has_resumed = has_resumed.clone();
            move || start.elapsed() + if has_resumed.load(Ordering::SeqCst) { WAIT } else { Duration::ZERO }
        });
        let store = Arc::new(MemoryStore::with_clock(clock.clone()));
        let connect = || Leasehold::builder().on_local_set().clock(clock.clone()).store(store.clone());
        let client = connect();
        let holder = if is_holder_local { client.clone() } else { connect() };
        let _lease = holder.lock("x").ttl(WAIT * 6).acquire().await.unwrap();
        let lock = client.lock("x");
        let suspend = async {
            sleep(SECOND * 5).await;
            has_resumed.store(true, Ordering::SeqCst);
            Instant::now()
        };
        let (result, resumed_at) = tokio::join!(lock.acquire_within(WAIT), suspend);
        assert!(matches!(result, Err(Error::TimedOut { .. })), "{result:?}");
        assert!(resumed_at.elapsed() < SECOND * 2, "local holder: {is_holder_local}");
    }
}
