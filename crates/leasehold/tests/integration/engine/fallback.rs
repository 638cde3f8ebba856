//! Fail-open and fallback policies apply only when the store is unreachable.

use std::sync::Arc;

use crate::engine::common::{ALWAYS, Fault, FaultyStore, Log, TTL, ms, until};
use leasehold::{Clock, Error, Event, FallbackLease, Held, Leasehold, MemoryStore, Outcome};
use leasehold::{Op, StoreErrorKind};

fn client() -> (Arc<FaultyStore>, Arc<Log>, Leasehold) {
    let store = Arc::new(FaultyStore::new());
    let log = Arc::new(Log::default());
    let builder = Leasehold::builder().timeout(TTL).observer(log.clone());
    (store.clone(), log, builder.store(store))
}

#[tokio::test]
async fn locks_fail_closed_by_default() {
    let (store, _, client) = client();
    store.inject(Op::Claim, Fault::Refuse, ALWAYS);
    assert!(matches!(client.lock("x").acquire().await, Err(Error::Store(_))));
    let ran = client.lock("x").run(async |_| panic!("nothing may run")).await;
    assert!(matches!(ran, Err(Error::Store(_))));
}

#[tokio::test]
async fn fails_open_only_when_the_store_is_unreachable() {
    let (store, log, client) = client();
    let lock = client.lock("x").fail_open();
    let Held::Lease(lease) = lock.acquire().await.unwrap() else { panic!("the store is reachable") };
    lease.release().await.unwrap();
    for fault in [Fault::Refuse, Fault::LoseReply, Fault::Hang] {
        store.inject(Op::Claim, fault, ALWAYS);
        let reported = log.count(|event| matches!(event, Event::WithoutStore { instead: None, .. }));
        let held = lock.acquire().await.unwrap();
        assert!(held.lease().is_none());
        let Held::Open(run) = held else { panic!("the store is unreachable") };
        assert_eq!(run.name().as_str(), "x");
        assert!(matches!(run.why(), Error::Store(error) if error.kind == StoreErrorKind::Unavailable));
        until("the event is reported", async || {
            log.count(|event| matches!(event, Event::WithoutStore { instead: None, .. })) > reported
        })
        .await;
        store.inject(Op::Claim, Fault::None, 0);
        until("the unacknowledged grant is released", async || {
            client.inspect("x").await.unwrap().holders.is_empty()
        })
        .await;
    }
}

#[tokio::test]
async fn fails_open_only_after_the_wait() {
    let (store, _, client) = client();
    let lock = client.lock("x").fail_open();
    for fault in [Fault::Refuse, Fault::Hang] {
        for op in [Op::Claim, Op::Inspect] {
            store.inject(op, fault, ALWAYS);
        }
        let clock = Clock::system();
        let started = clock.now();
        let held = lock.acquire_within(TTL / 3).await.unwrap();
        assert!(matches!(held, Held::Open(_)), "{fault:?}");
        assert!(clock.now().since(started) >= TTL / 3, "ended too early");
    }
}

#[tokio::test]
async fn busy_lock_does_not_fail_open() {
    let (store, log, client) = client();
    let other = Leasehold::builder().store(store.clone());
    let held = other.lock("x").acquire().await.unwrap();
    let lock = client.lock("x").fail_open();
    assert!(matches!(lock.attempt().await, Err(Error::Busy(_))), "a busy lock must not fail open");
    assert!(matches!(lock.acquire_within(ms(50)).await, Err(Error::TimedOut { .. })));
    let ran = lock.try_run(async |_| panic!("the lock is held")).await.unwrap();
    assert!(matches!(ran, Outcome::Skipped(_)));
    // Failing to look up the holder does not trigger the policy either.
    store.inject(Op::Inspect, Fault::Hang, ALWAYS);
    assert!(matches!(lock.acquire_within(ms(50)).await, Err(Error::TimedOut { .. })));
    store.inject(Op::Inspect, Fault::None, 0);
    let backed = client.lock("x").or_else(Leasehold::memory().lock("x"));
    assert!(matches!(backed.attempt().await, Err(Error::Busy(_))), "a busy lock must not fall back");
    assert_eq!(log.count(|event| matches!(event, Event::WithoutStore { .. })), 0);
    held.release().await.unwrap();
}

#[tokio::test]
async fn invalid_options_do_not_fail_open() {
    let (_, _, client) = client();
    assert!(matches!(client.lock("").fail_open().acquire().await, Err(Error::Name(_))));
    assert!(matches!(client.lock("x").ttl(ms(1)).fail_open().acquire().await, Err(Error::Unsupported(_))));
    client.clone().close().await.unwrap();
    assert!(client.lock("x").fail_open().acquire().await.is_err(), "a closed client must not fail open");
}

#[tokio::test]
async fn fail_open_run_stops_on_loss() {
    let (store, _, client) = client();
    let lock = client.lock("x").ttl(TTL).fail_open();
    let lost = lock
        .run(async |held| {
            let token = held.lease().unwrap().token();
            client.break_lease("x", token).await.unwrap();
            std::future::pending::<()>().await;
        })
        .await;
    assert!(matches!(lost, Err(Error::Lost(_))));
    assert!(lock.run(async |held| held.lease().is_some()).await.unwrap());
    store.inject(Op::Claim, Fault::Refuse, ALWAYS);
    assert!(lock.run_within(TTL, async |held| held.lease().is_none()).await.unwrap());
    assert!(matches!(lock.try_run(async |_| 7).await, Ok(Outcome::Ran(7))));
}

#[tokio::test]
async fn falls_back_to_the_second_store() {
    let (store, log, client) = client();
    let second = Leasehold::memory();
    let lock = client.lock("x").or_else(second.lock("x"));
    let FallbackLease::First(lease) = lock.acquire().await.unwrap() else {
        panic!("the first store is reachable")
    };
    lease.release().await.unwrap();
    store.inject(Op::Claim, Fault::LoseReply, ALWAYS);
    let FallbackLease::Second(lease) = lock.acquire_within(TTL / 3).await.unwrap() else {
        panic!("the first store is unreachable")
    };
    assert_eq!(second.inspect("x").await.unwrap().holders[0].token, Some(lease.token()));
    let reported = |event: &Event| matches!(event, Event::WithoutStore { instead: Some(store), .. } if store == "memory:");
    until("the event is reported", async || log.count(reported) > 0).await;
    assert!(matches!(lock.try_run(async |_| ()).await, Ok(Outcome::Skipped(_))), "the fallback lock is held");
    lease.release().await.unwrap();
    assert_eq!(lock.run(async |backed| backed.lease().name().to_string()).await.unwrap(), "x");
    store.inject(Op::Claim, Fault::None, 0);
    until("nothing is left in the first", async || client.inspect("x").await.unwrap().holders.is_empty())
        .await;
}

#[tokio::test]
async fn cancellation_leaves_nothing() {
    use std::task::{Context, Waker};
    let store = Arc::new(MemoryStore::new());
    let client = Leasehold::builder().store(store);
    for polls in 0..5 {
        let name = format!("x:{polls}");
        {
            let lock = client.lock(&name).fail_open();
            let mut future = std::pin::pin!(lock.acquire());
            for _ in 0..polls {
                if future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                    break;
                }
                tokio::time::sleep(ms(1)).await;
            }
        }
        until("nothing is left", async || client.inspect(&name).await.unwrap().holders.is_empty()).await;
    }
}

#[test]
fn futures_are_send() {
    fn send<T: Send>(_: &T) {}
    let client = Leasehold::memory();
    let open = client.lock("x").fail_open();
    let backed = client.lock("x").or_else(client.lock("y"));
    send(&open.acquire());
    send(&open.run(async |held| held.lease().is_some()));
    send(&backed.acquire());
    send(&backed.run(async |backed| backed.lease().token()));
}
