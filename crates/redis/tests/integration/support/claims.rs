//! The default claim for these tests, and calls of the batch methods.

use std::sync::Mutex;

use leasehold_conformance::direct;
use leasehold_core::{Claim, QueuePolicy, Release, Result, State, Store, Token};

/// Creates an exclusive claim with a fresh ID and a 30 s TTL.
pub(crate) fn claim(text: &str, turn: QueuePolicy) -> Claim {
    Claim { turn, ..direct::claim(text) }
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
