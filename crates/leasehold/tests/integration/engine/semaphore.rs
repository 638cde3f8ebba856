//! Semaphore guarantees.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold::config::DEFAULT_TTL;
use leasehold::sim::Sim;
use leasehold::{Error, Leasehold, Lock};

use crate::support::simulated::{poll_and_drop, settle};
use crate::support::{is_free, ms, secs};

#[tokio::test]
async fn limits_permits_and_gives_distinct_tokens() {
    let sim = Sim::new();
    let client = sim.client();
    let lock = client.semaphore("smtp", 3);
    let one = lock.acquire().await.unwrap();
    let two = lock.clone().permits(2).acquire().await.unwrap();
    assert_ne!(one.token(), two.token());
    assert!(lock.try_acquire().await.unwrap().is_none());
    let Err(Error::TimedOut { busy, .. }) = sim.until(lock.acquire_within(ms(20))).await else {
        panic!("no permit is free")
    };
    assert!(busy.holder.is_some());
    two.release().await.unwrap();
    assert!(lock.clone().permits(3).try_acquire().await.unwrap().is_none(), "one permit is still held");
    let two = lock.clone().permits(2).try_acquire().await.unwrap().expect("both permits are free");
    assert!(client.lock("smtp").try_acquire().await.unwrap().is_none(), "a mutex excludes permits");
    drop((one, two));
    sim.until(client.lock("smtp").acquire_within(secs(1))).await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn invalid_permit_counts_are_rejected() {
    let client = Sim::new().client();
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
}

#[tokio::test]
async fn a_raised_limit_applies_once_the_lower_one_has_left() {
    let sim = Sim::new();
    let client = sim.client();
    let limit = async || client.inspect("x").await.unwrap().limit();
    assert_eq!(limit().await, None);
    let old = client.semaphore("x", 1).acquire().await.unwrap();
    let waiters = [(); 4].map(|()| {
        let lock = client.semaphore("x", 4);
        tokio::spawn(async move { lock.acquire().await })
    });
    sim.advance(secs(5)).await;
    assert!(waiters.iter().all(|waiter| !waiter.is_finished()));
    assert_eq!(limit().await, Some(1));

    old.release().await.unwrap();
    let mut leases = Vec::new();
    for waiter in waiters {
        leases.push(sim.until(waiter).await.unwrap().unwrap());
    }
    assert_eq!(limit().await, Some(4));
    assert!(client.semaphore("x", 8).try_acquire().await.unwrap().is_none());
    drop(leases);
}

#[tokio::test]
async fn a_lowered_limit_is_not_starved_by_callers_with_the_old_one() {
    let sim = Sim::new();
    let client = sim.client();
    let stop = Arc::new(AtomicBool::new(false));
    let callers = [(); 12].map(|()| {
        let lock = client.semaphore("x", 8);
        let stop = stop.clone();
        let sim = sim.clone();
        tokio::spawn(async move {
            while !stop.load(Ordering::SeqCst) {
                lock.run(async |_| sim.sleep(ms(50)).await).await.unwrap();
            }
        })
    });
    sim.advance(ms(120)).await;
    let lease = sim.until(client.semaphore("x", 2).acquire_within(secs(3))).await.unwrap();
    for _ in 0..5 {
        let holders = client.inspect("x").await.unwrap().holders;
        assert!(holders.len() <= 2, "{holders:?}");
        sim.advance(ms(40)).await;
    }
    lease.release().await.unwrap();
    stop.store(true, Ordering::SeqCst);
    for caller in callers {
        sim.until(caller).await.unwrap();
    }
}

#[tokio::test]
async fn dead_holders_permits_return_after_the_ttl() {
    let sim = Sim::new();
    let dies = sim.host("dies");
    let lives = sim.host("lives");
    let smtp = |client: &Leasehold, permits| client.semaphore("smtp", 3).permits(permits);
    // Simulate a killed process: no renewals and no release.
    smtp(&dies, 2).acquire().await.unwrap().keep();
    assert!(smtp(&lives, 2).try_acquire().await.unwrap().is_none());
    let all = sim.until(smtp(&lives, 3).acquire_within(DEFAULT_TTL * 2)).await.expect("the permits expired");
    all.release().await.unwrap();
    assert!(is_free(&lives, "smtp").await);
}

#[tokio::test]
async fn large_request_is_not_starved() {
    let sim = Sim::new();
    let client = sim.client();
    let stop = Arc::new(AtomicBool::new(false));
    let few: Vec<_> = (0..4)
        .map(|_| {
            let lock = client.semaphore("x", 3);
            let stop = stop.clone();
            let sim = sim.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::SeqCst) {
                    lock.run(async |_| sim.sleep(ms(50)).await).await.unwrap();
                }
            })
        })
        .collect();
    for _ in 0..3 {
        sim.advance(ms(120)).await;
        let lock = client.semaphore("x", 3).permits(3);
        let all = sim.until(lock.acquire_within(secs(3))).await.expect("the large request is granted");
        all.release().await.unwrap();
    }
    stop.store(true, Ordering::SeqCst);
    for task in few {
        sim.until(task).await.unwrap();
    }
}

#[tokio::test]
async fn cancellation_leaves_nothing() {
    let sim = Sim::new();
    let client = sim.client();
    let other = sim.host("b");
    for full in [false, true] {
        for steps in 0..16 {
            let full =
                if full { Some(other.semaphore("x", 3).permits(2).acquire().await.unwrap()) } else { None };
            let lock = client.semaphore("x", 3).permits(2);
            drop(poll_and_drop(&sim, steps, lock.acquire()).await);
            drop(poll_and_drop(&sim, steps, lock.try_acquire()).await);
            drop(poll_and_drop(&sim, steps, lock.acquire_within(ms(5))).await);
            if let Some(full) = full {
                full.release().await.unwrap();
            }
            settle(&sim).await;
            assert!(is_free(&other, "x").await, "nothing is left");
        }
    }
}
