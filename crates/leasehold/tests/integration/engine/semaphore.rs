//! Semaphore guarantees.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::engine::common::{TTL, is_free, ms, until};
use leasehold::{Code, Error, Leasehold, Lock, MemoryStore};
use leasehold_conformance::drop_after;

#[tokio::test]
async fn limits_permits_and_gives_distinct_tokens() {
    let client = Leasehold::memory();
    let lock = client.semaphore("smtp", 3);
    let one = lock.acquire().await.unwrap();
    let two = lock.clone().permits(2).acquire().await.unwrap();
    assert_ne!(one.token(), two.token());
    assert!(lock.try_acquire().await.unwrap().is_none());
    let Err(Error::TimedOut { busy, .. }) = lock.acquire_within(ms(20)).await else {
        panic!("no permit is free")
    };
    assert!(busy.holder.is_some());
    two.release().await.unwrap();
    assert!(lock.clone().permits(3).try_acquire().await.unwrap().is_none(), "one permit is still held");
    let two = lock.clone().permits(2).try_acquire().await.unwrap().expect("both permits are free");
    assert!(client.lock("smtp").try_acquire().await.unwrap().is_none(), "a mutex excludes permits");
    drop((one, two));
    client.lock("smtp").acquire_within(TTL).await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn invalid_permit_counts_are_rejected() {
    let client = Leasehold::memory();
    let wrong = async |lock: Lock| match lock.try_acquire().await {
        Err(Error::Config(error)) => error,
        other => panic!("{other:?}"),
    };
    for lock in [
        client.semaphore("x", 0),
        client.semaphore("x", u32::MAX),
        client.semaphore("x", 0).permits(1),
        client.semaphore("x", 5).permits(6),
        client.semaphore("x", 5).permits(0),
        client.lock("x").permits(1),
        client.rwlock("x").read().permits(1),
    ] {
        assert!(wrong(lock).await.help.is_some());
    }
    let _five = client.semaphore("x", 5).acquire().await.unwrap();
    let error = wrong(client.semaphore("x", 3)).await;
    assert_eq!(error.code, Code::DISAGREES);
}

#[tokio::test]
async fn dead_holders_permits_return_after_the_ttl() {
    let store = Arc::new(MemoryStore::new());
    let dies = Leasehold::builder().store(store.clone());
    let lives = Leasehold::builder().store(store.clone());
    let smtp = |client: &Leasehold, permits| client.semaphore("smtp", 3).permits(permits).ttl(TTL);
    // Simulate a killed process: no renewals and no release.
    smtp(&dies, 2).acquire().await.unwrap().keep();
    assert!(smtp(&lives, 2).try_acquire().await.unwrap().is_none());
    let all = smtp(&lives, 3).acquire_within(TTL * 5).await.expect("the permits expired");
    all.release().await.unwrap();
    assert!(is_free(&lives, "smtp").await);
}

#[tokio::test]
async fn large_request_is_not_starved() {
    let client = Leasehold::memory();
    let stop = Arc::new(AtomicBool::new(false));
    let few: Vec<_> = (0..4)
        .map(|_| {
            let lock = client.semaphore("x", 3);
            let stop = stop.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::SeqCst) {
                    lock.run(async |_| tokio::time::sleep(ms(5)).await).await.unwrap();
                }
            })
        })
        .collect();
    for _ in 0..3 {
        let all = client
            .semaphore("x", 3)
            .permits(3)
            .acquire_within(TTL * 5)
            .await
            .expect("the large request is granted");
        all.release().await.unwrap();
    }
    stop.store(true, Ordering::SeqCst);
    for task in few {
        task.await.unwrap();
    }
}

#[tokio::test]
async fn cancellation_leaves_nothing() {
    let store = Arc::new(MemoryStore::new());
    let client = Leasehold::builder().store(store.clone());
    let other = Leasehold::builder().store(store);
    for full in [false, true] {
        for polls in 0..8 {
            let full =
                if full { Some(other.semaphore("x", 3).permits(2).acquire().await.unwrap()) } else { None };
            let lock = client.semaphore("x", 3).permits(2);
            drop(drop_after(polls, lock.acquire()).await);
            drop(drop_after(polls, lock.try_acquire()).await);
            drop(drop_after(polls, lock.acquire_within(ms(5))).await);
            if let Some(full) = full {
                full.release().await.unwrap();
            }
            until("nothing is left", async || is_free(&other, "x").await).await;
        }
    }
}
