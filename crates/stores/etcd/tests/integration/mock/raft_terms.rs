//! A keep-alive counts only if the following transaction completes in the same Raft term. A paused leader can
//! respond to a keep-alive when it resumes, before it learns that a new leader has taken over lease expiry.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimId, ClaimKind, Clock, LockDelay, LockMode, LockName, Note, QueuePolicy, ReleaseMode, Renew,
    Renewal, Result, State, Store, Token,
};
use leasehold_etcd::EtcdStore;

use crate::mock::server::{Handled, MockServer};

const TTL: Duration = Duration::from_secs(30);
/// More elections than any test sends keep-alives.
const ALWAYS: usize = 1000;

fn claim() -> Claim {
    Claim {
        name: LockName::parse("job").unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        lock_mode: LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Any,
        ttl: TTL,
        note: Note::NONE,
        anchored: false,
        lock_delay: LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

/// Starts a server and a store with a frozen clock, so that remaining TTLs are exact.
async fn start() -> (MockServer, EtcdStore, Clock) {
    let server = MockServer::start().await;
    let clock = Clock::frozen();
    let store =
        EtcdStore::open_with(&server.url().parse().unwrap(), clock.clone(), PROCESS_VARIABLES).unwrap();
    (server, store, clock)
}

/// Expects a grant and returns its token and TTL.
async fn granted(store: &EtcdStore, claim: &Claim) -> (Token, Duration) {
    match store.claim(claim, ClaimKind::Ordinary).await.unwrap().state {
        State::Granted(grant) => (grant.token, grant.ttl),
        other => panic!("{other:?}"),
    }
}

async fn renewed(store: &EtcdStore, claim: &Claim, token: Token) -> Result<Renewal> {
    store.renew(&[Renew::first(claim, token)]).await.pop().unwrap()
}

/// Returns whether each keep-alive is followed by a transaction in the next term.
fn term_changes_after_each_keep_alive(handled: &[Handled]) -> bool {
    handled.chunks(2).enumerate().all(|(term, handled)| {
        let term = u64::try_from(term).unwrap();
        handled == [Handled::KeepAlive(term), Handled::Txn(term + 1)]
    })
}

#[tokio::test]
async fn renewal_across_two_terms_fails() {
    let (server, store, clock) = start().await;
    let held = claim();
    let (token, ttl) = granted(&store, &held).await;
    assert_eq!(ttl, TTL);
    clock.advance(Duration::from_secs(10));
    server.handled();
    server.elect_after_keep_alives(ALWAYS);
    let error = renewed(&store, &held, token).await.expect_err("a renewal across two leader terms must fail");
    assert!(error.outcome_unknown() && error.is_retryable(), "{error}");
    let handled = server.handled();
    assert!(handled.len() == 6 && term_changes_after_each_keep_alive(&handled), "{handled:?}");
    // The expiry is unchanged.
    assert_eq!(granted(&store, &held).await, (token, TTL - Duration::from_secs(10)));
    // Renewal succeeds again once the leader is stable.
    server.elect_after_keep_alives(0);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), kept());
    assert_eq!(granted(&store, &held).await, (token, TTL));
}

fn kept() -> Renewal {
    Renewal::Kept { ttl: TTL, server_time: None }
}

#[tokio::test]
async fn keep_alive_and_txn_are_retried_after_an_election() {
    let (server, store, _) = start().await;
    let held = claim();
    let (token, _) = granted(&store, &held).await;
    server.handled();
    server.elect_after_keep_alives(1);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), kept());
    let again = [Handled::KeepAlive(0), Handled::Txn(1), Handled::KeepAlive(1), Handled::Txn(1)];
    assert_eq!(server.handled(), again, "the transaction must follow the keep-alive response");
}

#[tokio::test]
async fn batch_confirms_only_the_keep_alives_of_its_own_term() {
    let (server, store, _) = start().await;
    let mut renews = Vec::new();
    for name in ["one", "two", "three"] {
        let held = Claim { name: LockName::parse(name).unwrap(), ..claim() };
        renews.push(Renew::first(&held, granted(&store, &held).await.0));
    }
    server.handled();
    server.elect_after_keep_alives(1);
    for renewal in store.renew(&renews).await {
        assert_eq!(renewal.unwrap(), kept());
    }
    let handled = server.handled();
    assert_eq!(
        handled[..4],
        [Handled::KeepAlive(0), Handled::KeepAlive(1), Handled::KeepAlive(1), Handled::Txn(1)]
    );
    assert_eq!(handled[4..], [Handled::KeepAlive(1), Handled::Txn(1)], "only the first must be repeated");
}

#[tokio::test]
async fn lock_delay_is_extended_in_the_same_term() {
    let (server, store, _) = start().await;
    let lock_delay = LockDelay { delay: Duration::from_secs(5), ..LockDelay::NONE };
    let held = Claim { lock_delay, ..claim() };
    let (token, _) = granted(&store, &held).await;
    server.handled();
    // The cooldown's etcd lease exists now, and is kept alive before the key's lease.
    server.elect_after_keep_alives(1);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), kept());
    let handled = server.handled();
    assert_eq!(handled.first(), Some(&Handled::KeepAlive(0)));
    assert_eq!(handled[1..3], [Handled::KeepAlive(1), Handled::Txn(1)]);
    assert_eq!(handled[3..], [Handled::KeepAlive(1), Handled::KeepAlive(1), Handled::Txn(1)]);
}

#[tokio::test]
async fn position_refreshed_in_another_term_is_not_granted() {
    let (server, store, _) = start().await;
    let held = claim();
    let waiter = claim();
    granted(&store, &held).await;
    assert!(matches!(store.claim(&waiter, ClaimKind::Ordinary).await.unwrap().state, State::Waiting { .. }));
    store.release(&held.name, held.id, ReleaseMode::Open).await.unwrap();
    server.handled();
    server.elect_after_keep_alives(ALWAYS);
    let error = store.claim(&waiter, ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.outcome_unknown() && error.is_retryable(), "{error}");
    let handled = server.handled();
    assert!(handled.len() == 8 && term_changes_after_each_keep_alive(&handled), "{handled:?}");
}
