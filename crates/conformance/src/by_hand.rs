//! Claims stated by hand: what a store's own tests of trouble beside the contract say to it.
//!
//! Each of these panics where the store answers otherwise, so a test reads as what should happen.
#![expect(clippy::unwrap_used, reason = "only tests come here, and one that cannot go on has failed")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{
    Aftermath, Claim, ClaimId, Cursor, Leave, LockName, Note, PLACE_LIFE, Release, Renew, Renewal, Result,
    Share, State, Store, Token, Turn,
};

/// What should happen has happened by then, however busy the machine is.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// An exclusive claim of its own for this name, that may wait, and is held for half a minute.
///
/// # Panics
///
/// When this is no name.
#[must_use]
pub fn claim(name: &str) -> Claim {
    Claim {
        name: LockName::parse(name).unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        share: Share::EXCLUSIVE,
        reshape: 0,
        turn: Turn::Any,
        ttl: Duration::from_secs(30),
        note: Note::NONE,
        anchored: false,
        aftermath: Aftermath::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

/// The token of a claim that is granted at once.
///
/// # Panics
///
/// When it is not.
pub async fn granted(store: &dyn Store, claim: &Claim) -> Token {
    match store.claim(claim).await.unwrap().state {
        State::Granted(grant) => grant.token,
        other => panic!("{other:?}"),
    }
}

/// The cursor of a claim that has to wait.
///
/// # Panics
///
/// When it has not.
pub async fn waits(store: &dyn Store, claim: &Claim) -> Cursor {
    let standing = store.claim(claim).await.unwrap();
    assert!(matches!(standing.state, State::Waiting { .. }), "{standing:?}");
    standing.cursor
}

/// What comes of a renewal.
///
/// # Errors
///
/// As [`Store::renew`].
///
/// # Panics
///
/// When it has no answer.
pub async fn renewed(store: &dyn Store, claim: &Claim, token: Token) -> Result<Renewal> {
    store.renew(&[Renew::first(claim, token)]).await.pop().unwrap()
}

/// Gives a claim back, whatever it has.
///
/// # Panics
///
/// When the store fails.
pub async fn end(store: &dyn Store, claim: &Claim) -> Release {
    store.release(&claim.name, claim.id, Leave::Open).await.unwrap()
}

/// Waits for what should happen.
///
/// # Panics
///
/// When it does not, [in time](PATIENCE).
pub async fn soon<T>(what: &str, happens: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, happens).await.unwrap_or_else(|_| panic!("in vain: {what}"))
}

/// How often claims were stated.
#[derive(Debug, Default)]
pub struct Asked {
    /// Each to take its place, and to take its turn.
    pub turns: AtomicUsize,
    /// Only to refresh a place: the more often, the busier the machine.
    pub refreshes: AtomicUsize,
}

/// Lets so many claims stand in line at two clients of one store, each for this share, and counts how often any of them
/// was stated until all have had their turn. `begins` is called when all of
/// them stand there and nobody has moved.
///
/// # Panics
///
/// When the store fails, or one of them is neither granted nor left to wait.
pub async fn asked_by_a_line(
    stores: [&dyn Store; 2],
    waiters: usize,
    share: Share,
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

async fn has_its_turn(store: &dyn Store, share: Share, asked: &Asked) {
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
                // As the engine does: on a busy machine the line is longer than the life of a place.
                let heard = tokio::time::timeout(PLACE_LIFE / 3, waits).await;
                refreshes = heard.map(Result::unwrap).is_err();
            }
            other => panic!("{other:?}"),
        }
    }
    end(store, &claim).await;
}
