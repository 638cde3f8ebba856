//! Helpers that call a store directly, for store-specific tests beyond the contract.
//!
//! Each panics on an unexpected response, so a test reads as a list of expectations.
#![expect(clippy::unwrap_used, reason = "only tests come here, and one that cannot go on has failed")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{
    Claim, ClaimId, ClaimKind, Cursor, LockDelay, LockMode, LockName, Note, QueuePolicy, Release,
    ReleaseMode, Renew, Renewal, Result, State, Store, Token, WAITER_TTL,
};

/// A timeout that is long enough even on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(20);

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
        lock_mode: LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Any,
        ttl: Duration::from_secs(30),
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

/// Sends a claim that must be granted immediately, and returns its token.
///
/// # Panics
///
/// Panics if it is not granted.
pub async fn granted(store: &dyn Store, claim: &Claim) -> Token {
    match store.claim(claim, ClaimKind::Ordinary).await.unwrap().state {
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
    let status = store.claim(claim, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
    status.cursor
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
/// Panics if it does not finish within [`TIMEOUT`].
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

/// Counts of claim requests.
#[derive(Debug, Default)]
pub struct RequestCounts {
    /// Requests made to join the queue or after a wake-up.
    pub turns: AtomicUsize,
    /// Requests made only to refresh a queue entry. A busier machine makes more.
    pub refreshes: AtomicUsize,
}

/// Queues `waiters` claims in mode `lock_mode` across two clients of one store, and counts their requests until
/// all have been granted. Calls `on_queued` once all are queued, before the lock is first released.
///
/// # Panics
///
/// Panics on a store error, or if a claim is neither granted nor queued.
pub async fn count_queue_requests(
    stores: [&dyn Store; 2],
    waiters: usize,
    lock_mode: LockMode,
    on_queued: impl FnOnce(),
) -> RequestCounts {
    let held = claim("counted");
    granted(stores[0], &held).await;
    let counts = RequestCounts::default();
    let queue = (0..waiters).map(|number| wait_and_release(stores[number % 2], lock_mode, &counts));
    let ends = async {
        while stores[0].inspect(&held.name).await.unwrap().waiters.len() < waiters {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        on_queued();
        end(stores[1], &held).await;
    };
    tokio::join!(join_all(queue), ends);
    counts
}

async fn wait_and_release(store: &dyn Store, lock_mode: LockMode, counts: &RequestCounts) {
    let claim = Claim { lock_mode, ..claim("counted") };
    let mut refreshes = false;
    loop {
        let counter = if refreshes { &counts.refreshes } else { &counts.turns };
        counter.fetch_add(1, Ordering::Relaxed);
        let status = store.claim(&claim, ClaimKind::Ordinary).await.unwrap();
        match status.state {
            State::Granted(_) => break,
            State::Waiting { .. } => {
                let waits = store.changed(&claim.name, &status.cursor);
                // Refresh as the engine does, because on a busy machine the wait outlasts the waiter TTL.
                let woken = tokio::time::timeout(WAITER_TTL / 3, waits).await;
                refreshes = woken.map(Result::unwrap).is_err();
            }
            other => panic!("{other:?}"),
        }
    }
    end(store, &claim).await;
}
