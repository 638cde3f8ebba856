//! Request counts: each acquisition takes two claim requests, regardless of the number of waiters.

use leasehold_conformance::direct::{claim, count_queue_requests, end, granted, soon, waits};
use leasehold_core::{Claim, Clock, LockMode, Note, QueuePolicy, ReleaseMode, State, Store, WAITER_TTL};
use leasehold_etcd::EtcdStore;
use leasehold_harness::servers::etcd::{Etcd, requests, url};
use leasehold_harness::servers::or_skip;

const WAITERS: usize = 32;

async fn assert_two_claims_per_waiter(mode: LockMode) {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let stores: Vec<_> = (0..2).map(|_| EtcdStore::open(&url(&server).parse().unwrap()).unwrap()).collect();
    let started = Clock::system().now();
    let count = count_queue_requests([&stores[0], &stores[1]], WAITERS, mode, || {}).await.turns.into_inner();
    println!("{count} claims for {WAITERS} grants of {mode}");
    // On a busy machine each waiter may lose its position once per `WAITER_TTL`, and then asks again.
    let expiries = Clock::system().now().since(started).div_duration_f64(WAITER_TTL) as usize;
    assert!(count <= (2 + expiries) * WAITERS + WAITERS / 8, "{count} claims for {WAITERS} grants of {mode}");
}

#[tokio::test]
async fn mutex_waiter_claims_twice() {
    assert_two_claims_per_waiter(LockMode::EXCLUSIVE).await;
}

#[tokio::test]
async fn semaphore_waiter_claims_twice() {
    assert_two_claims_per_waiter(LockMode::permits(1, 3).unwrap()).await;
}

#[tokio::test]
async fn optimistic_claim_skips_the_read_and_never_gets_a_busy_lock() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let open = || EtcdStore::open_with(&url(&server).parse().unwrap(), Clock::frozen()).unwrap();
    let (store, other) = (open(), open());
    let (held, in_cooldown, spent) = (claim("held"), claim("shut"), claim("spent"));
    for one in [&held, &in_cooldown, &spent] {
        granted(&other, one).await;
    }
    other
        .release(
            &in_cooldown.name,
            in_cooldown.id,
            ReleaseMode::Closed { lasting: in_cooldown.ttl, note: Note::NONE },
        )
        .await
        .unwrap();
    end(&other, &spent).await;
    for refused in [claim("held"), claim("shut"), spent] {
        let mut count = 0;
        for free in (0..10).map(|_| claim("free")) {
            let before = requests(&server).unwrap();
            granted(&store, &free).await;
            count = requests(&server).unwrap() - before;
            end(&store, &free).await;
        }
        assert_eq!(count, 2, "one lease grant and one transaction");
        let state = store.claim(&Claim { turn: QueuePolicy::Now, ..refused }).await.unwrap().state;
        assert!(!matches!(state, State::Granted(_)), "{state:?}");
    }
}

#[tokio::test]
async fn queued_grant_is_one_request_unless_the_position_is_old() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let clock = Clock::frozen();
    let store = EtcdStore::open_with(&url(&server).parse().unwrap(), clock.clone()).unwrap();
    let requests_for_grant_after = async |waited| {
        let (held, waiter) = (claim("job"), claim("job"));
        granted(&store, &held).await;
        let cursor = waits(&store, &waiter).await;
        clock.advance(waited);
        end(&store, &held).await;
        soon("the waiter is woken", store.changed(&waiter.name, &cursor)).await.unwrap();
        let before = requests(&server).unwrap();
        granted(&store, &waiter).await;
        let count = requests(&server).unwrap() - before;
        end(&store, &waiter).await;
        count
    };
    // The watch opens meanwhile.
    requests_for_grant_after(WAITER_TTL / 10).await;
    assert_eq!(requests_for_grant_after(WAITER_TTL / 10).await, 1);
    assert_eq!(
        requests_for_grant_after(WAITER_TTL / 3).await,
        3,
        "an old queue position must be refreshed and reread"
    );
}
