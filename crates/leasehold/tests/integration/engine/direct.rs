//! Blocking callers that use the store's direct connection.

use std::sync::Arc;
use std::time::Duration;

use leasehold::sim::InjectedFault;
use leasehold::{Event, LeaseState, Leasehold, MemoryStore, Op, Store, blocking};

use crate::support::log::Log;
use crate::support::panicking::PanickingStore;
use crate::support::real_time::wait_until;
use crate::support::spy::Spy;
use crate::support::{is_free, secs};

fn client() -> (Arc<Spy>, blocking::Leasehold) {
    client_of(Arc::new(MemoryStore::new()))
}

fn client_of(store: Arc<dyn Store>) -> (Arc<Spy>, blocking::Leasehold) {
    let store = Spy::on(store);
    let client = blocking::Leasehold::from(Leasehold::builder().store(store.clone()));
    // Starts the engine.
    client.inspect("x").unwrap();
    (store, client)
}

#[test]
fn short_leases_do_not_go_through_the_engine() {
    let (store, client) = client();
    let mut tokens = Vec::new();
    for _ in 0..50 {
        let lease = client.lock("x").acquire().unwrap();
        tokens.push(lease.token());
        lease.release().unwrap();
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    let methods = store.take_methods();
    let count = |method| methods.iter().filter(|other| **other == method).count();
    assert_eq!((count("direct claim"), count("claim_fresh")), (50, 0));
    // The engine releases any lease that it has taken over in the meantime.
    assert!(count("direct release") > 0, "{methods:?}");
    assert_eq!(count("direct release") + count("release_settled"), 50);
}

#[test]
fn the_engine_renews_a_direct_lease() {
    let (store, client) = client();
    // The first lease starts the task that empties the inbox, and the second depends on it.
    let [_first, second] = ["a", "b"].map(|name| client.lock(name).ttl(secs(3600)).acquire().unwrap());
    // Only a client on the system clock makes direct requests.
    client.clone().into_async().clock().advance(secs(1800));
    wait_until("the lease is renewed", || second.remaining() > secs(1800));
    assert_eq!(store.take_methods(), ["direct claim"; 2]);
}

#[test]
fn a_dropped_direct_lease_is_released_and_a_local_waiter_follows() {
    let (_, client) = client();
    let first = client.lock("x").acquire().unwrap();
    let token = first.token();
    let lock = client.lock("x");
    let waiter = std::thread::spawn(move || lock.acquire().unwrap().token());
    drop(first);
    assert!(waiter.join().unwrap() > token);
    wait_until("the lock is free", || pollster::block_on(is_free(&client.clone().into_async(), "x")));
}

#[test]
fn threads_exclude_each_other() {
    let (_, client) = client();
    let tokens = std::sync::Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                for round in 0..200 {
                    let lease = client.lock("x").acquire().unwrap();
                    let mut tokens = tokens.try_lock().expect("two threads hold the lock");
                    tokens.push(lease.token());
                    std::thread::yield_now();
                    drop(tokens);
                    lease.release().unwrap();
                    std::thread::sleep(Duration::from_micros(round));
                }
            });
        }
    });
    assert!(tokens.into_inner().unwrap().is_sorted_by(|a, b| a < b));
}

#[test]
fn the_engine_takes_over_after_a_lost_reply_or_a_panic() {
    for panics in [false, true] {
        let panicking = Arc::new(PanickingStore::new(MemoryStore::new()));
        let (store, client) = client_of(panicking.clone());
        let fail_next =
            |op| if panics { panicking.arm(op) } else { store.faults.next(op, InjectedFault::ReplyLost, 1) };
        fail_next(Op::Claim);
        let lease = client.lock("x").acquire().unwrap();
        assert_eq!(store.take_methods(), ["direct claim", "persist"]);
        lease.release().unwrap();

        let lease = client.lock("x").acquire().unwrap();
        fail_next(Op::Release);
        lease.release().unwrap();
        assert!(client.inspect("x").unwrap().holders.is_empty());
    }
}

#[test]
fn a_busy_lock_is_reported_by_the_engine() {
    let (store, client) = client();
    let _held = client.lock("x").acquire().unwrap();
    assert!(client.lock("x").try_acquire().unwrap().is_none());
    assert_eq!(store.take_methods(), ["direct claim", "direct claim", "claim_fresh"]);
}

#[test]
fn closing_keeps_a_direct_lease_and_refuses_new_ones() {
    let (store, client) = client();
    let lease = client.lock("x").acquire().unwrap();
    client.clone().close().unwrap();
    assert_eq!(lease.state(), LeaseState::Held);
    client.lock("y").acquire().unwrap_err();
    assert_eq!(store.take_methods(), ["direct claim"]);
}

#[test]
fn an_observer_sees_direct_requests_and_does_not_turn_them_off() {
    let log = Arc::new(Log::default());
    let client = Leasehold::builder().observer(log.clone()).store(Spy::on(Arc::new(MemoryStore::new())));
    blocking::Leasehold::from(client.clone()).lock("x").acquire().unwrap().release().unwrap();
    assert_eq!(leasehold::bindings::paths(&client).direct, 1);
    wait_until("all events are delivered", || log.events().len() == 4);
    let events = log.events();
    let is_complete = matches!(
        events[..],
        [
            Event::Request { op: Op::Claim, .. },
            Event::Acquired { .. },
            Event::Request { op: Op::Release, .. },
            Event::Released { .. }
        ]
    );
    assert!(is_complete, "{events:?}");
}

#[test]
fn a_lock_with_a_stored_timeout_does_not_go_through_the_engine() {
    use leasehold::bindings::lock::Wait;
    use leasehold::bindings::poll_blocking;
    use leasehold::bindings::timed::{TimedLock, Timer};

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        let mut future = std::pin::pin!(future);
        pollster::block_on(std::future::poll_fn(|context| poll_blocking(future.as_mut(), context)))
    }

    let store = Spy::on(Arc::new(MemoryStore::new()));
    let client = Leasehold::builder().store(store.clone());
    let lock = TimedLock { name: "x".into(), timer: Timer::Store, longest_ttl: None };
    let acquire = || block_on(lock.acquire(&client, Some(Duration::from_secs(30)), Wait::Try, None)).unwrap();
    for _ in 0..50 {
        block_on(acquire().unwrap().release()).unwrap();
    }
    let methods = store.take_methods();
    let count = |method| methods.iter().filter(|other| **other == method).count();
    assert_eq!(count("direct claim"), 50);
    // The engine persists and releases any lease that it has taken over in the meantime.
    assert!(count("direct release") > 0, "{methods:?}");

    let lease = acquire().unwrap();
    store.faults.next(Op::Release, InjectedFault::ReplyLost, 1);
    block_on(lease.release()).expect("a release whose response is lost is no loss of the lease");
    assert!(block_on(is_free(&client, "x")));
}
