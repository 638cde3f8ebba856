//! Lock pairs: two locks in two stores, held as one.

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::engine::common::{Fault, FaultyStore, TTL, is_free, ms, until};
use leasehold::{Clock, Error, LeaseState, Leasehold, Op, Outcome};

fn client() -> (Arc<FaultyStore>, Leasehold) {
    let store = Arc::new(FaultyStore::new());
    (store.clone(), Leasehold::builder().timeout(TTL).store(store))
}

#[tokio::test]
async fn acquires_and_releases_both() {
    let (_, old) = client();
    let (_, new) = client();
    let lock = old.lock("cron:report").and(new.lock("report:daily"));
    let pair = lock.acquire().await.unwrap();
    assert_eq!(pair.first().name().as_str(), "cron:report", "the pair keeps its order");
    assert_eq!(pair.second().name().as_str(), "report:daily");
    assert_eq!(pair.check().unwrap(), (pair.first().token(), pair.second().token()));
    assert_eq!(pair.state(), LeaseState::Held);
    assert!(pair.remaining() > TTL);
    pair.ensure(ms(1)).await.unwrap();
    // A client that uses only one of the two locks is excluded, whichever it uses.
    assert!(old.lock("cron:report").try_acquire().await.unwrap().is_none());
    assert!(new.lock("report:daily").try_acquire().await.unwrap().is_none());
    assert!(lock.try_acquire().await.unwrap().is_none());
    pair.release().await.unwrap();
    assert!(is_free(&old, "cron:report").await && is_free(&new, "report:daily").await);
    assert_eq!(lock.run(async |pair| pair.check().is_ok()).await.ok(), Some(true));
    assert!(is_free(&old, "cron:report").await && is_free(&new, "report:daily").await);
}

#[tokio::test]
async fn an_incomplete_pair_starts_no_cooldown() {
    let (_, old) = client();
    let (_, new) = client();
    let hour = Duration::from_secs(3600);
    let lock = old.lock("x").at_least(hour).and(new.lock("y").at_least(hour));
    for ((client, name), (other, free)) in [((&old, "x"), (&new, "y")), ((&new, "y"), (&old, "x"))] {
        let blocker = client.lock(name).acquire().await.unwrap();
        assert!(lock.try_acquire().await.unwrap().is_none());
        assert!(tokio::time::timeout(ms(200), lock.acquire()).await.is_err());
        until("the other lock is released", async || is_free(other, free).await).await;
        assert_eq!(other.inspect(free).await.unwrap().closed, None);
        blocker.release().await.unwrap();
    }
}

#[tokio::test]
async fn acquires_both_or_neither_within_one_deadline() {
    let (_, old) = client();
    let (_, new) = client();
    let lock = old.lock("x").and(new.lock("y"));
    for (client, name) in [(&old, "x"), (&new, "y")] {
        let blocker = client.lock(name).acquire().await.unwrap();
        let Err(Error::Busy(busy)) = lock.attempt().await else { panic!("one is held") };
        assert_eq!(busy.name.as_str(), name, "the error names the busy lock");
        let clock = Clock::system();
        let started = clock.now();
        let Err(Error::TimedOut { waited, .. }) = lock.acquire_within(ms(200)).await else { panic!("held") };
        let took = clock.now().since(started);
        assert!(took >= ms(200) && took < Duration::from_secs(10), "{took:?}");
        assert!(waited >= ms(200), "the error reports the whole wait: {waited:?}");
        let ran = lock.try_run(async |_| panic!("one is held")).await.unwrap();
        assert!(matches!(ran, Outcome::Skipped(_)));
        blocker.release().await.unwrap();
        assert!(is_free(&old, "x").await && is_free(&new, "y").await, "half of the pair is still held");
    }
}

#[tokio::test]
async fn opposite_orders_do_not_deadlock() {
    let (_, old) = client();
    let (_, new) = client();
    let tasks: Vec<_> = (0..40)
        .map(|n| {
            let one = old.lock("x");
            let other = new.lock("x");
            let lock = if n % 2 == 0 { one.and(other) } else { other.and(one) };
            tokio::spawn(async move { lock.run_within(TTL * 50, async |pair| pair.check().is_ok()).await })
        })
        .collect();
    for task in tasks {
        assert!(task.await.unwrap().unwrap());
    }
    assert!(is_free(&old, "x").await && is_free(&new, "x").await);
}

#[tokio::test]
async fn losing_one_loses_both() {
    for first in [true, false] {
        let (_, old) = client();
        let (_, new) = client();
        let lock = old.lock("x").ttl(TTL).and(new.lock("y").ttl(TTL));
        let ran = lock
            .run(async |pair| {
                let (client, lease) = if first { (&old, pair.first()) } else { (&new, pair.second()) };
                client.break_lease(lease.name().as_str(), lease.token()).await.unwrap().unwrap();
                pair.lost().await;
                assert!(pair.check().is_err());
                assert_eq!((pair.state(), pair.remaining()), (LeaseState::Lost, Duration::ZERO));
                std::future::pending::<()>().await;
            })
            .await;
        assert!(matches!(ran, Err(Error::Lost(_))));
        until("the other lock is released", async || is_free(&old, "x").await && is_free(&new, "y").await)
            .await;
    }
}

#[tokio::test]
async fn lock_lost_while_waiting_is_reacquired() {
    let (_, old) = client();
    let (_, new) = client();
    // Block both locks, since either may be acquired first.
    let blockers = [old.lock("x").acquire().await.unwrap(), new.lock("x").acquire().await.unwrap()];
    let lock = old.lock("x").ttl(TTL).and(new.lock("x").ttl(TTL));
    let waits = tokio::spawn(async move { lock.acquire().await });
    let [one, other] = blockers;
    tokio::time::sleep(ms(20)).await;
    one.release().await.unwrap();
    tokio::time::sleep(ms(50)).await;
    if let Some(holder) = old.inspect("x").await.unwrap().holders.first() {
        // It holds the first and waits for the second.
        let token = holder.token.unwrap();
        old.break_lease("x", token).await.unwrap();
        until("the lock is reacquired", async || {
            let holders = old.inspect("x").await.unwrap().holders;
            holders.first().is_some_and(|holder| holder.token != Some(token))
        })
        .await;
    }
    other.release().await.unwrap();
    let pair = waits.await.unwrap().unwrap();
    pair.check().unwrap();
    pair.release().await.unwrap();
}

#[tokio::test]
async fn store_failure_leaves_neither_held() {
    for fault in [Fault::Refuse, Fault::LoseReply, Fault::Hang] {
        let (old_store, old) = client();
        let (new_store, new) = client();
        let lock = old.lock("x").and(new.lock("y"));
        for store in [&old_store, &new_store] {
            store.inject(Op::Claim, fault, u32::MAX);
            assert!(matches!(lock.acquire().await, Err(Error::Store(_))), "{fault:?}");
            store.inject(Op::Claim, Fault::None, 0);
            until("both locks are free", async || is_free(&old, "x").await && is_free(&new, "y").await).await;
        }
    }
    let (old_store, old) = client();
    let (_, new) = client();
    old_store.inject(Op::Claim, Fault::LoseReply, 2);
    old_store.inject(Op::Release, Fault::LoseReply, 2);
    let pair = old.lock("x").and(new.lock("y")).acquire().await.unwrap();
    pair.release().await.expect("lost replies are retried");
}

#[tokio::test]
async fn cancellation_leaves_nothing() {
    let (_, old) = client();
    let (_, new) = client();
    for polls in 0..10 {
        for held in [false, true] {
            let name = format!("x:{polls}:{held}");
            let blocker = if held { Some(new.lock(&name).acquire().await.unwrap()) } else { None };
            {
                let lock = old.lock(&name).and(new.lock(&name));
                let mut future = std::pin::pin!(lock.acquire());
                for _ in 0..polls {
                    if future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                        break;
                    }
                    tokio::time::sleep(ms(1)).await;
                }
            }
            drop(blocker);
            until("both locks are free", async || is_free(&old, &name).await && is_free(&new, &name).await)
                .await;
        }
    }
}

#[tokio::test]
async fn same_lock_twice_is_rejected() {
    let (store, client) = client();
    let again = Leasehold::builder().store(store);
    for lock in [client.lock("x").and(client.lock("x")), client.lock("x").and(again.lock("x"))] {
        let error = lock.acquire().await.unwrap_err();
        assert!(matches!(error, Error::Config(_)), "{error}");
        assert!(error.help().is_some());
    }
    client.lock("x").and(client.lock("y")).acquire().await.unwrap().release().await.unwrap();
    assert!(matches!(client.lock("").and(client.lock("y")).acquire().await, Err(Error::Name(_))));
}

#[test]
fn futures_are_send() {
    fn send<T: Send>(_: &T) {}
    let client = Leasehold::memory();
    let lock = client.lock("x").and(client.lock("y"));
    send(&lock.acquire());
    send(&lock.run(async |pair| pair.check().is_ok()));
    smol::block_on(async {
        let pair = lock.acquire().await.unwrap();
        send(&pair.lost());
        send(&pair.release());
    });
}
