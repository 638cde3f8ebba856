//! Helpers that call a store directly, for store-specific tests beyond the contract.
//!
//! Each panics on an unexpected response, so a test reads as a list of expectations.
#![expect(clippy::unwrap_used, reason = "only tests come here, and one that cannot go on has failed")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{
    Claim, ClaimId, Cursor, LockDelay, LockMode, LockName, Note, QueuePolicy, Release, ReleaseMode, Renew,
    Renewal, Result, State, Store, Token, WAITER_TTL,
};

/// A timeout that is long enough even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// Returns a new exclusive claim for `name` that may wait and has a 30 s TTL.
///
/// # Panics
///
/// Panics if `name` is not a valid lock name.
#[must_use]
pub fn claim(name: &str) -> Claim {
    Claim {
        name: LockName::parse(name).unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        share: LockMode::EXCLUSIVE,
        reshape: 0,
        turn: QueuePolicy::Any,
        ttl: Duration::from_secs(30),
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

/// Sends a claim that must be granted immediately, and returns its token.
///
/// # Panics
///
/// Panics if it is not granted.
pub async fn granted(store: &dyn Store, claim: &Claim) -> Token {
    match store.claim(claim).await.unwrap().state {
        State::Granted(grant) => grant.token,
        other => panic!("{other:?}"),
    }
}

/// Sends a claim that must wait, and returns its cursor.
///
/// # Panics
///
/// Panics on any other response.
pub async fn waits(store: &dyn Store, claim: &Claim) -> Cursor {
    let standing = store.claim(claim).await.unwrap();
    assert!(matches!(standing.state, State::Waiting { .. }), "{standing:?}");
    standing.cursor
}

/// Renews a claim and returns the result.
///
/// # Errors
///
/// As [`Store::renew`].
///
/// # Panics
///
/// Panics if the store returns no result.
pub async fn renewed(store: &dyn Store, claim: &Claim, token: Token) -> Result<Renewal> {
    store.renew(&[Renew::first(claim, token)]).await.pop().unwrap()
}

/// Releases a claim, whether it holds, waits or has ended.
///
/// # Panics
///
/// Panics on a store error.
pub async fn end(store: &dyn Store, claim: &Claim) -> Release {
    store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap()
}

/// Awaits a future with a timeout.
///
/// # Panics
///
/// Panics if it does not finish within [`PATIENCE`].
pub async fn soon<T>(what: &str, happens: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, happens).await.unwrap_or_else(|_| panic!("in vain: {what}"))
}

/// Counts of claim requests.
#[derive(Debug, Default)]
pub struct Asked {
    /// Requests made to join the queue or after a wake-up.
    pub turns: AtomicUsize,
    /// Requests made only to refresh a queue entry. A busier machine makes more.
    pub refreshes: AtomicUsize,
}

/// Queues `waiters` claims in mode `share` across two clients of one store, and counts their requests until
/// all have been granted. Calls `begins` once all are queued, before the lock is first released.
///
/// # Panics
///
/// Panics on a store error, or if a claim is neither granted nor queued.
pub async fn asked_by_a_line(
    stores: [&dyn Store; 2],
    waiters: usize,
    share: LockMode,
    begins: impl FnOnce(),
) -> Asked {
    let held = claim("counted");
    granted(stores[0], &held).await;
    let asked = Asked::default();
    let line = (0..waiters).map(|number| has_its_turn(stores[number % 2], share, &asked));
    let ends = async {
        while stores[0].inspect(&held.name).await.unwrap().waiters.len() < waiters {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        begins();
        end(stores[1], &held).await;
    };
    tokio::join!(join_all(line), ends);
    asked
}

async fn has_its_turn(store: &dyn Store, share: LockMode, asked: &Asked) {
    let claim = Claim { share, ..claim("counted") };
    let mut refreshes = false;
    loop {
        let stated = if refreshes { &asked.refreshes } else { &asked.turns };
        stated.fetch_add(1, Ordering::Relaxed);
        let standing = store.claim(&claim).await.unwrap();
        match standing.state {
            State::Granted(_) => break,
            State::Waiting { .. } => {
                let waits = store.changed(&claim.name, &standing.cursor);
                // Refresh as the engine does, because on a busy machine the wait outlasts the waiter TTL.
                let heard = tokio::time::timeout(WAITER_TTL / 3, waits).await;
                refreshes = heard.map(Result::unwrap).is_err();
            }
            other => panic!("{other:?}"),
        }
    }
    end(store, &claim).await;
}
