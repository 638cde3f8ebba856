//! Request counts: each acquisition takes two claim requests, regardless of the number of waiters, and renewals
//! share their writes.
#![cfg_attr(xtask, tier(default))]

use std::time::Duration;

use leasehold_conformance::direct::{claim, count_queue_requests, end, granted, soon, waits};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{ClaimKind, Clock, LockMode, State, Store, WAITER_TTL};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, keys_from, requests, url};
use leasehold_testbed::servers::{or_skip, patient};

use crate::fresh::{cycle, fresh_one, settle, token};
use crate::renewals::{assert_kept, hold, raft_writes};

const WAITERS: usize = 32;

async fn assert_two_claims_per_waiter(mode: LockMode) {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let stores: Vec<_> =
        (0..2).map(|_| EtcdStore::open(&patient(&url(&server)).parse().unwrap()).unwrap()).collect();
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
async fn batch_of_free_locks_takes_one_transaction_each_way() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
            .unwrap();
    cycle(&store, 1).await;
    // The first batch that half fills the shared lease also requests its successor.
    for (size, leases) in [(1, 0), (16, 0), (64, 1), (1, 0), (64, 0), (64, 0), (1, 0)] {
        let before = requests(&server).unwrap();
        cycle(&store, size).await;
        assert_eq!(requests(&server).unwrap() - before, 2 + leases, "{size} locks");
    }
    assert_eq!(keys_from(&server, "lock/").unwrap(), [""; 0], "no tombstone is written");
}

#[tokio::test]
async fn handoff_takes_three_writes_on_shared_leases() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let clock = Clock::frozen();
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), clock.clone(), PROCESS_VARIABLES)
            .unwrap();
    let requests_for_handoff = async || {
        let held = claim("job");
        let waiter = claim("job");
        let before = requests(&server).unwrap();
        clock.advance(WAITER_TTL / 2);
        token(fresh_one(&store, &held).await);
        let status = fresh_one(&store, &waiter).await.unwrap();
        assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
        settle(&store, &[held]).await.remove(0).unwrap();
        soon("the waiter is woken", store.changed(&waiter.name, &status.cursor)).await.unwrap();
        token(store.claim(&waiter, ClaimKind::Woken).await);
        end(&store, &waiter).await;
        requests(&server).unwrap() - before
    };
    // The leases for tombstones are granted meanwhile.
    requests_for_handoff().await;
    // Two shared leases, two writes for the holder, three for the waiter, and at most one read for its watch.
    let count = requests_for_handoff().await;
    assert!(count <= 8, "{count} requests");
}

#[tokio::test]
async fn queued_grant_is_one_request_unless_the_position_is_old() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let clock = Clock::frozen();
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), clock.clone(), PROCESS_VARIABLES)
            .unwrap();
    let requests_for_grant_after = async |waited| {
        let held = claim("job");
        let waiter = claim("job");
        let holder = EtcdStore::open(&patient(&url(&server)).parse().unwrap()).unwrap();
        granted(&holder, &held).await;
        let cursor = waits(&store, &waiter).await;
        clock.advance(waited);
        end(&holder, &held).await;
        // This waits for the revocation of its lease, which must not be counted.
        holder.close().await.unwrap();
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

/// With the release and its notification, a handoff takes one round trip more than the woken claim.
#[tokio::test]
async fn woken_claim_takes_one_request_or_two_after_a_long_wait() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let clock = Clock::frozen();
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), clock.clone(), PROCESS_VARIABLES)
            .unwrap();
    let requests_after = async |waited: Duration, refreshes: bool| {
        let held = claim("job");
        let waiter = claim("job");
        token(fresh_one(&store, &held).await);
        // The holders' lease is now about to stop taking keys.
        clock.advance(Duration::from_millis(800));
        let cursor = fresh_one(&store, &waiter).await.unwrap().cursor;
        if refreshes {
            waits(&store, &waiter).await;
        }
        clock.advance(waited);
        settle(&store, &[held]).await.remove(0).unwrap();
        soon("the waiter is woken", store.changed(&waiter.name, &cursor)).await.unwrap();
        let before = requests(&server).unwrap();
        let state = store.claim(&waiter, ClaimKind::Woken).await.unwrap().state;
        let count = requests(&server).unwrap() - before;
        assert!(matches!(state, State::Granted(grant) if grant.ttl == waiter.ttl), "{state:?}");
        end(&store, &waiter).await;
        count
    };
    // The lease for tombstones is granted meanwhile.
    requests_after(Duration::ZERO, false).await;
    assert_eq!(requests_after(Duration::from_millis(250), false).await, 1);
    assert_eq!(requests_after(Duration::from_secs(1), false).await, 2);
    assert_eq!(requests_after(Duration::from_secs(1), true).await, 2);
}

#[tokio::test]
async fn thousand_renewals_take_twenty_transactions_and_their_leases() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let (store, renews) = hold(&server, 1000).await;
    // The engine sends at most 100 at a time.
    let renew_all = async || {
        for batch in renews.chunks(100) {
            assert_kept(&store, batch).await;
        }
    };
    renew_all().await;
    // 64 tombstones share a lease. Each is requested ahead, so one may fall on either side of the count.
    let writes = raft_writes(&server, renew_all()).await;
    assert!((20 + 14..=20 + 17).contains(&writes), "{writes}");
}
