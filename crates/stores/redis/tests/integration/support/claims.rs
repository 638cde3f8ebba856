//! The default claim for these tests, and calls of the batch methods and the direct ones.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_conformance::direct;
use leasehold_core::{Claim, Grant, QueuePolicy, Release, Result, State, Store, Token};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates an exclusive claim with a fresh ID and a 30 s TTL.
pub(crate) fn claim(text: &str, queue_policy: QueuePolicy) -> Claim {
    Claim { queue_policy, ..direct::claim(text) }
}

/// Submits fresh claims in one call, and returns their states in order.
pub(crate) async fn fresh(store: &dyn Store, claims: &[Claim]) -> Vec<Result<State>> {
    let results = Mutex::new(Vec::new());
    store
        .claim_fresh(claims, &|at, status| {
            results.lock().unwrap().push((at, status.map(|status| status.state)))
        })
        .await;
    in_order(results, claims.len())
}

/// Submits fresh claims that must be granted, and returns their tokens.
pub(crate) async fn fresh_grants(store: &dyn Store, claims: &[Claim]) -> Vec<Token> {
    let token = |state: Result<State>| match state.unwrap() {
        State::Granted(grant) => grant.token,
        other => panic!("expected a grant: {other:?}"),
    };
    fresh(store, claims).await.into_iter().map(token).collect()
}

/// Releases settled leases in one call, and returns the results in order.
pub(crate) async fn settle(store: &dyn Store, claims: &[Claim]) -> Vec<Result<Release>> {
    let leases: Vec<_> = claims.iter().map(|claim| (claim.name.clone(), claim.id)).collect();
    let results = Mutex::new(Vec::new());
    store.release_settled(&leases, &|at, released| results.lock().unwrap().push((at, released))).await;
    in_order(results, claims.len())
}

fn in_order<T>(results: Mutex<Vec<(usize, T)>>, count: usize) -> Vec<T> {
    let mut results = results.into_inner().unwrap();
    results.sort_by_key(|(at, _)| *at);
    assert!(results.iter().map(|(at, _)| *at).eq(0..count), "each request gets one result");
    results.into_iter().map(|(_, result)| result).collect()
}

/// Releases settled leases in one call. All must have been held.
pub(crate) async fn settle_all(store: &dyn Store, claims: &[Claim]) {
    for (claim, ended) in claims.iter().zip(settle(store, claims).await) {
        assert_eq!(ended.unwrap(), Release::Released, "{}", claim.name);
    }
}

/// Creates fresh claims that do not wait, for `count` locks whose names start with `stem`.
pub(crate) fn numbered(stem: &str, count: usize) -> Vec<Claim> {
    (0..count).map(|at| claim(&format!("{stem}:{at}"), QueuePolicy::Now)).collect()
}

/// Takes and releases a lock as the engine does for a blocking caller. Returns whether the socket was used.
pub(crate) async fn cycle(store: &dyn Store) -> bool {
    let direct = store.direct().unwrap();
    let claims = [claim("cycle", QueuePolicy::Any)];
    let is_direct = direct.claim(&claims[0], TIMEOUT).transpose().unwrap().is_some();
    if !is_direct {
        fresh_grants(store, &claims).await;
    }
    match direct.release(&claims[0].name, claims[0].id, TIMEOUT) {
        Some(released) => assert_eq!(released.unwrap(), Release::Released),
        None => settle_all(store, &claims).await,
    }
    is_direct
}

/// Makes requests until the store has opened its socket for blocking callers.
pub(crate) async fn open_socket(store: &dyn Store) {
    for _ in 0..20_000 {
        if cycle(store).await {
            return;
        }
    }
    panic!("the socket was never opened");
}

pub(crate) fn direct_grant(store: &dyn Store, claim: &Claim) -> Option<Grant> {
    store.direct().unwrap().claim(claim, TIMEOUT).map(|granted| granted.unwrap().0)
}
