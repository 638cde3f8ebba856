//! Request counts: each acquisition takes two claim requests, regardless of the number of waiters.

use leasehold_conformance::by_hand::{asked_by_a_line, claim, end, granted, soon, waits};
use leasehold_core::{Claim, Clock, LockMode, Note, QueuePolicy, ReleaseMode, State, Store, WAITER_TTL};
use leasehold_etcd::EtcdStore;
use leasehold_harness::servers::etcd::{Etcd, requests, url};
use leasehold_harness::servers::there;

const WAITERS: usize = 32;

async fn two_for_each(share: LockMode) {
    let Some(server) = there(Etcd::default().start()) else { return };
    let stores: Vec<_> = (0..2).map(|_| EtcdStore::open(&url(&server).parse().unwrap()).unwrap()).collect();
    let began = Clock::system().now();
    let asked = asked_by_a_line([&stores[0], &stores[1]], WAITERS, share, || {}).await.turns.into_inner();
    println!("{asked} claims for {WAITERS} tenures of {share}");
    // On a busy machine each waiter may lose its position once per `WAITER_TTL`, and then asks again.
    let lapses = Clock::system().now().since(began).div_duration_f64(WAITER_TTL) as usize;
    assert!(asked <= (2 + lapses) * WAITERS + WAITERS / 8, "{asked} claims for {WAITERS} tenures of {share}");
}

#[tokio::test]
async fn whoever_waits_for_a_mutex_asks_twice() {
    two_for_each(LockMode::EXCLUSIVE).await;
}

#[tokio::test]
async fn whoever_waits_for_a_permit_asks_twice() {
    two_for_each(LockMode::permits(1, 3).unwrap()).await;
}

#[tokio::test]
async fn who_finds_names_free_stops_looking_first_and_gets_none_that_is_not() {
    let Some(server) = there(Etcd::default().start()) else { return };
    let open = || EtcdStore::open_with(&url(&server).parse().unwrap(), Clock::frozen()).unwrap();
    let (store, other) = (open(), open());
    let (held, shut, spent) = (claim("held"), claim("shut"), claim("spent"));
    for one in [&held, &shut, &spent] {
        granted(&other, one).await;
    }
    other
        .release(&shut.name, shut.id, ReleaseMode::Closed { lasting: shut.ttl, note: Note::NONE })
        .await
        .unwrap();
    end(&other, &spent).await;
    for refused in [claim("held"), claim("shut"), spent] {
        let mut asked = 0;
        for free in (0..10).map(|_| claim("free")) {
            let before = requests(&server).unwrap();
            granted(&store, &free).await;
            asked = requests(&server).unwrap() - before;
            end(&store, &free).await;
        }
        assert_eq!(asked, 2, "a lease and a key");
        let state = store.claim(&Claim { turn: QueuePolicy::Now, ..refused }).await.unwrap().state;
        assert!(!matches!(state, State::Granted(_)), "{state:?}");
    }
}

#[tokio::test]
async fn a_turn_is_one_request_unless_the_place_is_too_old_to_last() {
    let Some(server) = there(Etcd::default().start()) else { return };
    let clock = Clock::frozen();
    let store = EtcdStore::open_with(&url(&server).parse().unwrap(), clock.clone()).unwrap();
    let turn_after = async |waited| {
        let (held, waiter) = (claim("job"), claim("job"));
        granted(&store, &held).await;
        let cursor = waits(&store, &waiter).await;
        clock.advance(waited);
        end(&store, &held).await;
        soon("its turn", store.changed(&waiter.name, &cursor)).await.unwrap();
        let before = requests(&server).unwrap();
        granted(&store, &waiter).await;
        let asked = requests(&server).unwrap() - before;
        end(&store, &waiter).await;
        asked
    };
    // The watch opens meanwhile.
    turn_after(WAITER_TTL / 10).await;
    assert_eq!(turn_after(WAITER_TTL / 10).await, 1);
    assert_eq!(turn_after(WAITER_TTL / 3).await, 3, "an old queue position must be refreshed and reread");
}
