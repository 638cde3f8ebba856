//! A lease's share and token, which upgrades and downgrades change while it is held.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use leasehold_core::{LockMode, Token};
use tokio::sync;

/// The current share and token of a lease.
#[derive(Debug)]
pub(crate) struct Shape {
    /// The share and token at acquisition.
    born: (LockMode, Token),
    share: Mutex<LockMode>,
    token: AtomicU64,
    /// Whether the store may have a different share or a pending upgrade for this lease.
    pub(crate) unsettled: AtomicBool,
    /// Allocated on the first conversion, which most leases never have.
    turns: OnceLock<Box<Turns>>,
}

/// Serialises the conversions of one lease.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// Held during a conversion, so that conversions run one at a time in request order.
    pub(crate) turn: Arc<sync::Mutex<()>>,
    /// The number of waiting conversions, so that one that is only retrying its cleanup can yield to them.
    pub(crate) waiting: sync::watch::Sender<u32>,
}

impl Shape {
    pub(crate) fn new(share: LockMode, token: Token) -> Self {
        Self {
            born: (share, token),
            share: Mutex::new(share),
            token: AtomicU64::new(token.get()),
            unsettled: AtomicBool::new(false),
            turns: OnceLock::new(),
        }
    }

    pub(crate) fn turns(&self) -> &Turns {
        self.turns.get_or_init(Box::default)
    }

    pub(crate) fn token(&self) -> Token {
        Token::new(self.token.load(Ordering::SeqCst)).unwrap_or(self.born.1)
    }

    pub(crate) fn share(&self) -> LockMode {
        *self.share.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the share and, for an upgrade, the new token.
    pub(crate) fn set(&self, share: LockMode, token: Option<Token>) {
        *self.share.lock().unwrap_or_else(PoisonError::into_inner) = share;
        if let Some(token) = token.filter(|_| !leasehold_core::fault!("upgrade_keeps_token")) {
            self.token.store(token.get(), Ordering::SeqCst);
        }
    }

    /// Returns the share after a downgrade. A writer that was acquired as an upgradeable reader becomes one
    /// again, and any other writer or reader becomes a plain reader. Returns `None` for permits.
    pub(crate) fn less(&self) -> Option<LockMode> {
        match self.share() {
            LockMode::EXCLUSIVE if self.born.0 == LockMode::UPGRADEABLE => Some(LockMode::UPGRADEABLE),
            LockMode::EXCLUSIVE | LockMode::UPGRADEABLE | LockMode::SHARED => Some(LockMode::SHARED),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_down_leads_back_to_where_it_came_from() {
        let token = |number| Token::new(number).unwrap();
        let shape = Shape::new(LockMode::UPGRADEABLE, token(7));
        shape.set(LockMode::EXCLUSIVE, Some(token(9)));
        assert_eq!((shape.less(), shape.token()), (Some(LockMode::UPGRADEABLE), token(9)));
        shape.set(LockMode::UPGRADEABLE, None);
        assert_eq!((shape.less(), shape.token()), (Some(LockMode::SHARED), token(9)));
        assert_eq!(Shape::new(LockMode::EXCLUSIVE, token(7)).less(), Some(LockMode::SHARED));
        assert_eq!(Shape::new(LockMode::permits(2, 5).unwrap(), token(7)).less(), None);
    }
}
