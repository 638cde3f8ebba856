//! Idempotent calls that a blocking caller sends to Redis from its own thread.
#![cfg_attr(xtask, tier(default))]

use std::cell::Cell;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use leasehold::bindings::poll_blocking;
use leasehold::{Error, Lease, Leasehold, StoreErrorKind, blocking};
use leasehold_harness::faults::proxy::{Fault, Proxy};
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::{Server, or_skip};
use leasehold_testbed::wait;

/// Blocks on a future. Also returns whether it has had to wait for another thread.
fn block_on<T>(future: impl Future<Output = T>) -> (T, bool) {
    let mut future = pin!(future);
    let mut has_waited = false;
    loop {
        if let Poll::Ready(value) = poll_blocking(future.as_mut(), &mut Context::from_waker(Waker::noop())) {
            return (value, has_waited);
        }
        has_waited = true;
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns the result of a call, and whether it has gone through the engine.
fn call(client: &Leasehold, key: &str, value: &str) -> (String, bool) {
    let (result, has_waited) =
        block_on(Box::pin(client.idempotent(key).run(async |_| Ok::<_, ()>(value.to_owned()))));
    (result.unwrap().unwrap(), has_waited)
}

/// Makes calls until a first call and its repeat have both stayed on this thread.
fn call_until_direct(client: &Leasehold, value: &str) {
    let stays = |_| {
        let key = format!("warm:{}", fastrand::u64(..));
        let before = leasehold::bindings::paths(client).direct;
        let (first, first_has_waited) = call(client, &key, value);
        let (repeat, repeat_has_waited) = call(client, &key, "");
        assert!(first == value && repeat == value);
        !first_has_waited && !repeat_has_waited && leasehold::bindings::paths(client).direct > before
    };
    wait::until("a call needs no hand-off", || (0..20).any(stays));
}

/// Returns a client whose direct socket is open.
fn connect(server: &Server, timeout: &str) -> (Leasehold, Proxy) {
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("redis://{}?timeout={timeout}", proxy.address());
    let client = block_on(Leasehold::builder().timeout(wait::TIMEOUT).connect(&url)).0.unwrap();
    call_until_direct(&client, "receipt");
    (client, proxy)
}

/// The fault hits the claim of one call, and the marker and the release of another.
fn assert_survives(fault: Fault, timeout: &str) {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    for (key, is_claim) in [("claim", true), ("release", false)] {
        let (client, proxy) = connect(&server, timeout);
        let runs = Cell::new(0);
        let work = async |_: &Lease| {
            runs.set(runs.get() + 1);
            if !is_claim {
                proxy.fail_at_request(0, fault);
            }
            Ok::<_, ()>(key.to_owned())
        };
        if is_claim {
            proxy.fail_at_request(0, fault);
        }
        assert_eq!(block_on(Box::pin(client.idempotent(key).run(work))).0.unwrap().unwrap(), key);
        proxy.deliver_late_request();
        assert_eq!(call(&client, key, "").0, key);
        assert_eq!(runs.get(), 1);
        assert!(block_on(client.inspect(key)).0.unwrap().holders.is_empty());
    }
}

#[test]
fn a_call_on_redis_needs_no_hand_off_even_with_the_largest_result() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let (client, _proxy) = connect(&server, "30s");
    call_until_direct(&client, &"\"".repeat(32_000));
}

#[test]
fn a_call_on_redis_survives_a_lost_reply() {
    assert_survives(Fault::LostReply, "30s");
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn a_call_on_redis_survives_a_silent_socket() {
    assert_survives(Fault::WithheldReply, "3s");
    assert_survives(Fault::LateRequest, "3s");
}

#[test]
fn a_waiter_on_redis_gets_the_result_of_a_direct_call() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let (other, _others_proxy) = connect(&server, "30s");
    let (client, _proxy) = connect(&server, "30s");
    let observer = blocking::Leasehold::from(other.clone());
    let mut waiter = None;
    let result = blocking::Leasehold::from(client).idempotent("charge").run(|_| {
        waiter = Some(std::thread::spawn(move || call(&other, "charge", "second").0));
        wait::until("it waits", || !observer.inspect("charge").unwrap().waiters.is_empty());
        Ok::<_, ()>("first".to_owned())
    });
    assert_eq!(result.unwrap().unwrap(), "first");
    assert_eq!(waiter.unwrap().join().unwrap(), "first");
}

#[test]
fn a_full_redis_starts_no_work() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let (client, _proxy) = connect(&server, "30s");
    let mut admin = redis::Client::open(format!("redis://{}", server.address())).unwrap();
    redis::cmd("CONFIG").arg(&["SET", "maxmemory", "1"]).exec(&mut admin).unwrap();
    let charge = blocking::Leasehold::from(client).idempotent("charge");
    let error = charge.run(|_| -> Result<(), ()> { panic!("the work has started") }).unwrap_err();
    assert!(matches!(&error, Error::Store(error) if error.kind == StoreErrorKind::Full), "{error}");
}
