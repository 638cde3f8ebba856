//! Storage for the highest token of each lock.

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{LockName, Token};

/// The error returned by a [`Keeper`].
pub type KeeperError = Box<dyn std::error::Error + Send + Sync>;

/// Stores the highest token seen for each lock.
///
/// [`MemoryKeeper`] stores them in this process. To share tokens between instances of a service and keep them
/// across restarts, implement this trait on a database, using the statements in
/// [`postgres`](crate::postgres), [`mysql`](crate::mysql) or [`sqlite`](crate::sqlite).
pub trait Keeper: Send + Sync + 'static {
    /// Records `token` and returns the highest token seen for this lock, including `token` itself.
    ///
    /// # Errors
    ///
    /// Returns an error if the token cannot be checked. The layer then responds with 503 and discards the
    /// error, so the keeper should log it.
    ///
    /// # Cancel safety
    ///
    /// The future is dropped when the client disconnects. The token may already have been recorded, which is
    /// harmless.
    fn show(&self, name: &LockName, token: Token) -> impl Future<Output = Result<Token, KeeperError>> + Send;
}

/// A [`Keeper`] that stores the highest tokens of a limited number of locks in memory.
///
/// When it is full, it evicts the lock with the lowest token, and from then on rejects lower tokens for every
/// unknown lock. Stale holders are therefore still rejected. A valid holder whose token is lower than an
/// evicted one is rejected too, until it acquires a new lease. This assumes that tokens increase across all
/// locks, as they do within one store, so use a separate layer for each store.
#[derive(Debug)]
pub struct MemoryKeeper {
    capacity: usize,
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    highest: HashMap<LockName, Token>,
    /// The same entries, ordered by token.
    by_token: BTreeSet<(Token, LockName)>,
    /// The highest evicted token.
    evicted: Option<Token>,
}

impl MemoryKeeper {
    /// Creates a keeper for up to `locks` locks. Each uses a few hundred bytes plus twice the length of its
    /// name.
    #[must_use]
    pub fn new(locks: usize) -> Self {
        Self { capacity: locks, seen: Mutex::default() }
    }

    fn record(&self, name: &LockName, token: Token) -> Token {
        let mut seen = self.seen.lock().ignore_poison();
        let Seen { highest, by_token, evicted } = &mut *seen;
        let before = highest.get(name).copied().or(*evicted);
        if let Some(before) = before.filter(|before| *before > token) {
            return before;
        }
        if let Some(before) = highest.insert(name.clone(), token) {
            by_token.remove(&(before, name.clone()));
        }
        by_token.insert((token, name.clone()));
        if highest.len() > self.capacity
            && let Some((lowest, name)) = by_token.pop_first()
        {
            highest.remove(&name);
            *evicted = (*evicted).max(Some(lowest));
        }
        token
    }
}

impl Default for MemoryKeeper {
    /// Creates a keeper for up to 100,000 locks.
    fn default() -> Self {
        Self::new(100_000)
    }
}

impl Keeper for MemoryKeeper {
    async fn show(&self, name: &LockName, token: Token) -> Result<Token, KeeperError> {
        Ok(self.record(name, token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicted_tokens_stay_rejected() {
        let keeper = MemoryKeeper::new(2);
        let show = |name: &str, token: u64| {
            keeper.record(&LockName::parse(name).unwrap(), Token::new(token).unwrap()).get()
        };
        assert_eq!((show("a", 10), show("a", 9), show("a", 10), show("a", 11)), (10, 10, 10, 11));
        assert_eq!((show("b", 20), show("c", 30)), (20, 30));
        // `a` has been evicted, but its token 11 remains as the minimum for unknown locks.
        assert_eq!((show("a", 10), show("d", 5)), (11, 11));
        assert_eq!((show("b", 19), show("c", 29)), (20, 30));
        assert_eq!(show("a", 40), 40);
        let seen = keeper.seen.lock().unwrap();
        assert_eq!((seen.highest.len(), seen.by_token.len()), (2, 2));
    }
}
