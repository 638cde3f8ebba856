//! A keep-alive counts only if the following transaction completes in the same Raft term. A paused leader can
//! respond to a keep-alive when it resumes, before it learns that a new leader has taken over lease expiry.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Claim, ClaimId, Clock, LockDelay, LockMode, LockName, Note, QueuePolicy, ReleaseMode, Renew, Renewal,
    Result, State, Store, Token,
};
use leasehold_etcd::EtcdStore;

use crate::scripted::server::{Said, Scripted};

const TTL: Duration = Duration::from_secs(30);
/// More elections than any test sends keep-alives.
const EACH_TIME: usize = 1000;

fn claim() -> Claim {
    Claim {
        name: LockName::parse("job").unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        share: LockMode::EXCLUSIVE,
        reshape: 0,
        turn: QueuePolicy::Any,
        ttl: TTL,
        note: Note::NONE,
        anchored: false,
        aftermath: LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

/// Starts a server and a store with a frozen clock, so that remaining TTLs are exact.
async fn start() -> (Scripted, EtcdStore, Clock) {
    let (server, clock) = (Scripted::start().await, Clock::frozen());
    let store = EtcdStore::open_with(&server.url().parse().unwrap(), clock.clone()).unwrap();
    (server, store, clock)
}

/// Expects a grant and returns its token and TTL.
async fn granted(store: &EtcdStore, claim: &Claim) -> (Token, Duration) {
    match store.claim(claim).await.unwrap().state {
        State::Granted(grant) => (grant.token, grant.ttl),
        other => panic!("{other:?}"),
    }
}

async fn renewed(store: &EtcdStore, claim: &Claim, token: Token) -> Result<Renewal> {
    store.renew(&[Renew::first(claim, token)]).await.pop().unwrap()
}

/// Returns whether each keep-alive is followed by a transaction in the next term.
fn a_leader_each(said: &[Said]) -> bool {
    said.chunks(2).enumerate().all(|(term, said)| {
        let term = u64::try_from(term).unwrap();
        said == [Said::KeptAlive(term), Said::Wrote(term + 1)]
    })
}

#[tokio::test]
async fn a_keep_alive_of_one_term_and_a_step_of_the_next_prolong_nothing() {
    let (server, store, clock) = start().await;
    let held = claim();
    let (token, ttl) = granted(&store, &held).await;
    assert_eq!(ttl, TTL);
    clock.advance(Duration::from_secs(10));
    server.said();
    server.elects_after_keep_alives(EACH_TIME);
    let error = renewed(&store, &held, token).await.expect_err("a renewal across two leader terms must fail");
    assert!(error.outcome_unknown() && error.is_retryable(), "{error}");
    let said = server.said();
    assert!(said.len() == 6 && a_leader_each(&said), "{said:?}");
    // The expiry is unchanged.
    assert_eq!(granted(&store, &held).await, (token, TTL - Duration::from_secs(10)));
    // Renewal succeeds again once the leader is stable.
    server.elects_after_keep_alives(0);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), kept());
    assert_eq!(granted(&store, &held).await, (token, TTL));
}

fn kept() -> Renewal {
    Renewal::Kept { ttl: TTL, server_time: None }
}

#[tokio::test]
async fn after_an_election_both_are_asked_again() {
    let (server, store, _) = start().await;
    let held = claim();
    let (token, _) = granted(&store, &held).await;
    server.said();
    server.elects_after_keep_alives(1);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), kept());
    let again = [Said::KeptAlive(0), Said::Wrote(1), Said::KeptAlive(1), Said::Wrote(1)];
    assert_eq!(server.said(), again, "and the step after the answer, not beside it");
}

#[tokio::test]
async fn what_is_left_behind_is_prolonged_in_that_term_too() {
    let (server, store, _) = start().await;
    let aftermath = LockDelay { delay: Duration::from_secs(5), ..LockDelay::NONE };
    let held = Claim { aftermath, ..claim() };
    let (token, _) = granted(&store, &held).await;
    server.said();
    // The cooldown's etcd lease exists now, and is kept alive before the key's lease.
    server.elects_after_keep_alives(1);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), kept());
    let said = server.said();
    assert_eq!(said.first(), Some(&Said::KeptAlive(0)));
    assert_eq!(said[1..3], [Said::KeptAlive(1), Said::Wrote(1)]);
    assert_eq!(said[3..], [Said::KeptAlive(1), Said::KeptAlive(1), Said::Wrote(1)]);
}

#[tokio::test]
async fn a_place_that_was_refreshed_in_another_term_is_refreshed_again_before_its_turn_counts() {
    let (server, store, _) = start().await;
    let (held, waiter) = (claim(), claim());
    granted(&store, &held).await;
    assert!(matches!(store.claim(&waiter).await.unwrap().state, State::Waiting { .. }));
    store.release(&held.name, held.id, ReleaseMode::Open).await.unwrap();
    server.said();
    server.elects_after_keep_alives(EACH_TIME);
    let error = store.claim(&waiter).await.unwrap_err();
    assert!(error.outcome_unknown() && error.is_retryable(), "{error}");
    let said = server.said();
    assert!(said.len() == 8 && a_leader_each(&said), "{said:?}");
}
