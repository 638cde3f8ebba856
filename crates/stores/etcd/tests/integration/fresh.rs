//! First attempts on shared leases: batches, their limits, lost replies and late requests.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimKind, ClaimStatus, Clock, Code, QueuePolicy, Release, Renewal, Result, State, Store,
    SuspectedLoss, Token,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::faults::proxy::{Fault, Mode, Proxy};
use leasehold_testbed::servers::etcd::{Etcd, encode_base64, keys_from, query, url, url_at};
use leasehold_testbed::servers::{Server, or_skip, patient};

fn open(url: &str) -> EtcdStore {
    EtcdStore::open(&format!("{url}?timeout=20s").parse().unwrap()).unwrap()
}

/// Returns the results in the order of the requests, each of which must have exactly one.
fn in_order<T>(results: Mutex<Vec<(usize, T)>>, count: usize) -> Vec<T> {
    let mut results = results.into_inner().unwrap();
    results.sort_by_key(|(index, _)| *index);
    assert!(results.iter().map(|(index, _)| *index).eq(0..count));
    results.into_iter().map(|(_, result)| result).collect()
}

pub(crate) async fn fresh(store: &EtcdStore, claims: &[Claim]) -> Vec<Result<ClaimStatus>> {
    let results = Mutex::new(Vec::new());
    store.claim_fresh(claims, &|index, result| results.lock().unwrap().push((index, result))).await;
    in_order(results, claims.len())
}

pub(crate) async fn fresh_one(store: &EtcdStore, claim: &Claim) -> Result<ClaimStatus> {
    fresh(store, std::slice::from_ref(claim)).await.remove(0)
}

pub(crate) async fn settle(store: &EtcdStore, claims: &[Claim]) -> Vec<Result<Release>> {
    let leases: Vec<_> = claims.iter().map(|claim| (claim.name.clone(), claim.id)).collect();
    let results = Mutex::new(Vec::new());
    store.release_settled(&leases, &|index, result| results.lock().unwrap().push((index, result))).await;
    in_order(results, claims.len())
}

pub(crate) fn token(status: Result<ClaimStatus>) -> Token {
    match status.unwrap().state {
        State::Granted(grant) => grant.token,
        other => panic!("{other:?}"),
    }
}

/// Acquires and releases `count` locks as one batch.
pub(crate) async fn cycle(store: &EtcdStore, count: usize) {
    let claims: Vec<_> = (0..count).map(|number| claim(&format!("cycle:{number}"))).collect();
    for status in fresh(store, &claims).await {
        token(status);
    }
    for released in settle(store, &claims).await {
        assert_eq!(released.unwrap(), Release::Released);
    }
}

/// Returns the etcd lease of the first key of a lock.
pub(crate) fn lease_of(server: &Server, name: &str) -> i64 {
    let [key, end] = ["/", "0"].map(|suffix| encode_base64(&format!("lock/{name}{suffix}")));
    let stored = query(server, "/v3/kv/range", &format!(r#"{{"key":"{key}","range_end":"{end}"}}"#)).unwrap();
    stored.split("\"lease\":\"").nth(1).unwrap().split_once('"').unwrap().0.parse().unwrap()
}

pub(crate) fn revoke(server: &Server, lease: i64) {
    query(server, "/v3/lease/revoke", &format!(r#"{{"ID":"{lease}"}}"#)).unwrap();
}

#[tokio::test]
async fn batch_grants_each_free_lock_once_and_nothing_else() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    // The form of the transaction depends on how many locks in a row were free.
    for free_before in [0, 10, 200] {
        let store = open(&format!("{}/{free_before}", url(&server)));
        let spent = claim("spent");
        granted(&store, &claim("busy")).await;
        granted(&store, &claim("tried")).await;
        end(&store, &spent).await;
        cycle(&store, free_before).await;
        let tried = Claim { queue_policy: QueuePolicy::Now, ..claim("tried") };
        let claims = [claim("free"), claim("busy"), tried, spent, claim("twice"), claim("twice")];
        let states: Vec<_> =
            fresh(&store, &claims).await.into_iter().map(|status| status.unwrap().state).collect();
        assert!(
            matches!(
                states[..],
                [State::Granted(_), State::Waiting { .. }, State::Waiting { .. }, State::Spent, ..]
            ),
            "{states:?}"
        );
        assert_eq!(states[4..].iter().filter(|state| matches!(state, State::Granted(_))).count(), 1);
        assert!(store.inspect(&claims[2].name).await.unwrap().waiters.is_empty());
        cycle(&store, free_before).await;
        assert_eq!(fresh_one(&store, &claims[3]).await.unwrap().state, State::Spent);
    }
}

#[tokio::test]
async fn renewal_and_persist_move_a_key_to_the_lease_that_names_it() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let claims = ["renewed", "resumed", "persisted", "left"].map(claim);
    let tokens: Vec<_> = fresh(&store, &claims).await.into_iter().map(token).collect();
    let shared = lease_of(&server, "left");
    assert_eq!(lease_of(&server, "renewed"), shared);
    let ttl = claims[0].ttl;
    let kept = Renewal::Kept { ttl, server_time: None };
    assert_eq!(renewed(&store, &claims[0], tokens[0]).await.unwrap(), kept);
    let shorter = Claim { ttl: Duration::from_secs(2), ..claims[1].clone() };
    assert_eq!(renewed(&other, &shorter, tokens[1]).await.unwrap(), kept);
    store.persist(&claims[2]).await.unwrap();
    revoke(&server, shared);
    for (claim, token) in claims.iter().zip(&tokens).take(3) {
        // The key is named after its lease.
        let name = claim.name.as_str();
        let queue = format!("lock/{}/", claim.name);
        assert_eq!(keys_from(&server, &queue).unwrap(), [format!("{queue}{:x}", lease_of(&server, name))]);
        assert_eq!(renewed(&store, claim, *token).await.unwrap(), kept);
    }
    assert_eq!(soon("a suspected loss", store.suspected_loss()).await, SuspectedLoss::Cut);
    assert_eq!(renewed(&store, &claims[3], tokens[3]).await.unwrap(), Renewal::Lost);
    for released in settle(&store, &claims[..3]).await {
        assert_eq!(released.unwrap(), Release::Released);
    }
    assert_eq!(other.claim(&claims[2], ClaimKind::Ordinary).await.unwrap().state, State::Spent);
}

#[tokio::test]
async fn revoked_shared_lease_is_replaced() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
            .unwrap();
    token(fresh_one(&store, &claim("job")).await);
    revoke(&server, lease_of(&server, "job"));
    cycle(&store, 2).await;
}

#[tokio::test]
async fn old_shared_lease_takes_no_new_key() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let clock = Clock::frozen();
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), clock.clone(), PROCESS_VARIABLES)
            .unwrap();
    for name in ["first", "second", "third"] {
        token(fresh_one(&store, &claim(name)).await);
        clock.advance(Duration::from_millis(500));
    }
    assert_eq!(lease_of(&server, "first"), lease_of(&server, "second"));
    assert_ne!(lease_of(&server, "first"), lease_of(&server, "third"));
}

#[tokio::test]
async fn dead_waiter_expires_while_another_of_its_process_keeps_waiting() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let dead = claim("job");
    let live = claim("job");
    granted(&store, &held).await;
    for waiter in [&dead, &live] {
        assert!(matches!(fresh_one(&store, waiter).await.unwrap().state, State::Waiting { .. }));
    }
    end(&store, &held).await;
    let turn = async {
        while !matches!(store.claim(&live, ClaimKind::Ordinary).await.unwrap().state, State::Granted(_)) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    soon("the dead waiter expires", turn).await;
}

#[tokio::test]
async fn batches_fit_any_limit_on_operations() {
    for limit in [4, 16] {
        let Some(server) = or_skip(Etcd::default().arg(format!("--max-txn-ops={limit}")).start()) else {
            return;
        };
        let store = open(&url(&server));
        for count in [20, 20, 20, 20, 1, 1, 60, 20, 20, 1] {
            cycle(&store, count).await;
        }
    }
}

#[tokio::test]
async fn late_first_attempt_is_refused_after_persist_or_release() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let slow = open(&url_at(&server, proxy.address()));
    let other = open(&url(&server));
    cycle(&slow, 1).await;
    let claims = ["persisted", "released"].map(claim);
    proxy.set(Mode::Freeze);
    let overtake = async {
        other.persist(&claims[0]).await.unwrap();
        end(&other, &claims[1]).await;
        proxy.set(Mode::Pass);
    };
    for status in tokio::join!(fresh(&slow, &claims), overtake).0 {
        assert_eq!(status.unwrap().state, State::Spent);
    }
    assert!(other.list("", None).await.unwrap().is_empty());
}

#[tokio::test]
async fn lost_reply_is_an_unknown_outcome_that_persist_and_release_resolve() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let mut errors = 0;
    for request in 0.. {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let store = open(&url_at(&server, proxy.address()));
        cycle(&store, 1).await;
        let held = claim(&format!("job{request}"));
        proxy.fail_at_request(request, Fault::LostReply);
        match fresh_one(&store, &held).await {
            Ok(status) => {
                token(Ok(status));
                match settle(&store, std::slice::from_ref(&held)).await.remove(0) {
                    Ok(released) => assert_eq!(released, Release::Released),
                    Err(error) => assert!(error.outcome_unknown(), "{error}"),
                }
            }
            Err(error) => {
                errors += 1;
                assert!(error.outcome_unknown() && error.is_retryable(), "{error}");
                store.persist(&held).await.unwrap();
                granted(&store, &held).await;
                end(&store, &held).await;
                assert_eq!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
            }
        }
        assert_eq!(keys_from(&server, "lock/job").unwrap(), [""; 0]);
        if proxy.has_pending_fault() {
            break;
        }
    }
    println!("{errors} first attempts had an unknown outcome");
}

#[tokio::test]
async fn full_cluster_rejects_a_batch_and_renews_no_shared_lease() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store =
        EtcdStore::open_with(&patient(&url(&server)).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
            .unwrap();
    let held = claim("job");
    let token = token(fresh_one(&store, &held).await);
    query(&server, "/v3/maintenance/alarm", r#"{"action":"ACTIVATE","memberID":"1","alarm":"NOSPACE"}"#)
        .unwrap();
    assert_eq!(fresh_one(&store, &claim("other")).await.unwrap_err().code(), Code::FULL);
    assert_eq!(renewed(&store, &held, token).await.unwrap_err().code(), Code::FULL);
    assert_eq!(settle(&store, &[held]).await.remove(0).unwrap(), Release::Released);
}
