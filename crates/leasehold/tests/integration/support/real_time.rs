//! Waiting and blocking, for tests of real threads and of the system clock.

use std::sync::mpsc::channel;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::{Clock, Leasehold, Ledger, Result};

/// For a wait that must time out.
pub(crate) const SHORT_WAIT: Duration = Duration::from_millis(20);
/// For a wait that must succeed. It is half the default TTL, so that an expiry cannot pass for a release.
pub(crate) const LONG_WAIT: Duration = Duration::from_secs(15);
/// Only bounds the time that a failure takes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Blocks until `done` returns true. The testbed has the same helper, but does not build on every platform.
#[track_caller]
pub(crate) fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let clock = Clock::system();
    let deadline = clock.now().after(TIMEOUT);
    while !done() {
        assert!(clock.now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Blocks the client's thread, simulating a paused machine, until the returned future is awaited. A simulation cannot
/// advance meanwhile, since it waits for that thread.
pub(crate) async fn block_engine(client: &Leasehold) -> impl Future<Output = ()> + use<> {
    let (resume_sender, stopped) = channel::<()>();
    let (is_stopped, stops) = channel::<()>();
    let stop = for_all(move |_: &dyn Ledger| {
        is_stopped.send(()).unwrap();
        stopped.recv().unwrap();
        async { Ok(()) }.boxed()
    });
    let client = client.clone();
    let stopping = tokio::spawn(async move { client.with_ledger(stop).await });
    tokio::task::spawn_blocking(move || stops.recv().unwrap()).await.unwrap();
    async move {
        resume_sender.send(()).unwrap();
        stopping.await.unwrap().unwrap();
    }
}

/// Makes the compiler infer a higher-ranked lifetime for the closure.
fn for_all<F>(work: F) -> F
where
    F: for<'a> FnOnce(&'a dyn Ledger) -> BoxFuture<'a, Result<()>> + Send + 'static,
{
    work
}
