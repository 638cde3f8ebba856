//! User code that panics or blocks stops neither renewals nor the report of a loss.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use crate::engine::common::{Fault, FaultyStore, Log, TTL, ms, until};
use futures_util::FutureExt;
use leasehold::{Clock, Error, Event, Leasehold, Ledger, MemoryStore, Observer, Op};

const LONG_TTL: Duration = Duration::from_secs(2);

/// Panics without running the panic hook, which may spend seconds on a backtrace.
fn fail() -> ! {
    std::panic::resume_unwind(Box::new("user code has failed"))
}

#[derive(Debug)]
struct Panics;

impl Observer for Panics {
    fn on(&self, _: &Event) {
        fail()
    }
}

impl Wake for Panics {
    fn wake(self: Arc<Self>) {
        fail()
    }
}

/// Blocks until the sender is dropped.
#[derive(Debug)]
struct Blocks(Mutex<mpsc::Receiver<()>>);

impl Observer for Blocks {
    fn on(&self, _: &Event) {
        self.0.lock().unwrap().recv().unwrap_err();
    }
}

impl leasehold::AsyncLedger<()> for Blocks {
    fn run(self, _: &dyn Ledger) -> futures_util::future::BoxFuture<'_, Result<(), Error>> {
        self.0.lock().unwrap().recv().unwrap_err();
        async { Ok(()) }.boxed()
    }
}

/// Loses one lease, then holds another for longer than its ttl, then loses that too.
async fn assert_renews_and_reports(client: &Leasehold) {
    let first = client.lock("first").max_hold(ms(50)).acquire().await.unwrap();
    first.lost().await;
    let lease = client.lock("second").ttl(LONG_TTL).acquire().await.unwrap();
    tokio::time::sleep(LONG_TTL + ms(200)).await;
    client.break_lease("second", lease.check().unwrap()).await.unwrap().unwrap();
    tokio::time::timeout(LONG_TTL * 10, lease.lost()).await.unwrap();
}

#[tokio::test]
async fn an_observer_that_panics_stops_neither_renewals_nor_other_observers() {
    let log = Arc::new(Log::default());
    let client = Leasehold::builder().observer(Arc::new(Panics)).observer(log.clone()).memory();
    assert_renews_and_reports(&client).await;
    until("both losses are seen", async || log.count(|event| matches!(event, Event::Lost { .. })) == 2).await;
}

#[tokio::test]
async fn an_observer_that_blocks_stops_no_renewals_and_gets_its_events_later() {
    let log = Arc::new(Log::default());
    let (unblock, blocked) = mpsc::channel();
    let builder = Leasehold::builder().observer(Arc::new(Blocks(Mutex::new(blocked))));
    let client = builder.observer(log.clone()).memory();
    assert_renews_and_reports(&client).await;
    drop(unblock);
    until("both losses are seen", async || log.count(|event| matches!(event, Event::Lost { .. })) == 2).await;
}

#[tokio::test]
async fn a_waker_that_panics_stops_no_renewals() {
    let client = Leasehold::memory();
    let waker = Waker::from(Arc::new(Panics));
    let mut context = Context::from_waker(&waker);
    let lease = client.lock("lost").max_hold(ms(200)).acquire().await.unwrap();
    let free = client.lock("free");
    let token = lease.cancelled();
    let mut futures = [
        lease.lost().map(drop).boxed(),
        token.cancelled().boxed(),
        lease.ensure(Duration::MAX).map(drop).boxed(),
        free.acquire().map(drop).boxed(),
    ];
    for future in &mut futures {
        _ = future.as_mut().poll(&mut context);
    }
    assert_renews_and_reports(&client).await;
    assert!(token.is_cancelled());
}

#[tokio::test]
async fn a_store_call_that_panics_is_retried() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().store(store.clone());
    for op in [Op::Claim, Op::Renew, Op::Release] {
        store.inject(op, Fault::Panic, 1);
    }
    assert_renews_and_reports(&client).await;
}

#[tokio::test]
async fn a_loss_is_reported_while_the_engine_thread_is_blocked() {
    let client = Leasehold::memory();
    let lease = client.lock("lease").ttl(TTL).acquire().await.unwrap();
    let term = client.election("term").ttl(TTL).campaign().await.unwrap();
    let set = client.lock_all(["a", "b"]).ttl(TTL).acquire().await.unwrap();
    let set_lost = set.cancelled();
    let (unblock, blocked) = mpsc::channel::<()>();
    let blocking = client.with_ledger(Blocks(Mutex::new(blocked)));
    let reported = async {
        let all = async { tokio::join!(lease.lost(), term.ends(), set_lost.cancelled()) };
        let reported = tokio::time::timeout(TTL * 20, all).await;
        drop(unblock);
        reported
    };
    tokio::join!(blocking, reported).1.unwrap();
}

#[tokio::test]
async fn when_an_engine_task_dies_all_leases_are_lost_and_acquires_fail() {
    // A panic of the clock is one that the engine cannot contain.
    let armed = Arc::new(AtomicBool::new(false));
    let clock = Clock::kept({
        let armed = armed.clone();
        move || {
            if std::thread::current().name() == Some("leasehold") && armed.swap(false, Ordering::SeqCst) {
                fail();
            }
            Duration::ZERO
        }
    });
    let client = Leasehold::builder().clock(clock.clone()).store(Arc::new(MemoryStore::new()));
    let lease = client.lock("x").acquire().await.unwrap();
    client.inspect("x").await.unwrap();
    armed.store(true, Ordering::SeqCst);
    // Wakes the watchdog.
    clock.advance(ms(1));
    tokio::time::timeout(TTL * 20, lease.lost()).await.unwrap();
    let error = client.lock("y").fail_open().acquire().await.unwrap_err();
    assert!(matches!(error, Error::Store(_)) && error.to_string().contains("panicked"), "{error}");
    client.lock_all(["a", "b"]).acquire().await.unwrap_err();
}
