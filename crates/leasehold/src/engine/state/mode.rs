//! A lease's mode and token, which upgrades and downgrades change while it is held.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use leasehold_core::{LockMode, Token};
use tokio::sync;

/// The current mode and token of a lease.
#[derive(Debug)]
pub(crate) struct ModeState {
    /// The mode and token at acquisition.
    initial: (LockMode, Token),
    mode: Mutex<LockMode>,
    token: AtomicU64,
    /// Whether the store may have a different mode or a pending upgrade for this lease.
    pub(crate) unsettled: AtomicBool,
    /// Allocated on the first conversion, which most leases never have.
    conversions: OnceLock<Box<Conversions>>,
}

/// Serialises the conversions of one lease.
#[derive(Debug, Default)]
pub(crate) struct Conversions {
    /// Held during a conversion, so that conversions run one at a time in request order.
    pub(crate) guard: Arc<sync::Mutex<()>>,
    /// The number of waiting conversions, so that one that is only retrying its cleanup can yield to them.
    pub(crate) waiting: sync::watch::Sender<u32>,
}

impl ModeState {
    pub(crate) fn new(mode: LockMode, token: Token) -> Self {
        Self {
            initial: (mode, token),
            mode: Mutex::new(mode),
            token: AtomicU64::new(token.get()),
            unsettled: AtomicBool::new(false),
            conversions: OnceLock::new(),
        }
    }

    pub(crate) fn conversions(&self) -> &Conversions {
        self.conversions.get_or_init(Box::default)
    }

    pub(crate) fn token(&self) -> Token {
        Token::new(self.token.load(Ordering::SeqCst)).unwrap_or(self.initial.1)
    }

    pub(crate) fn mode(&self) -> LockMode {
        *self.mode.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the mode and, for an upgrade, the new token.
    pub(crate) fn set(&self, mode: LockMode, token: Option<Token>) {
        *self.mode.lock().unwrap_or_else(PoisonError::into_inner) = mode;
        if let Some(token) = token.filter(|_| !leasehold_core::fault!("upgrade_keeps_token")) {
            self.token.store(token.get(), Ordering::SeqCst);
        }
    }

    /// Returns the mode after a downgrade. A writer that was acquired as an upgradeable reader becomes one
    /// again, and any other writer or reader becomes a plain reader. Returns `None` for permits.
    pub(crate) fn downgraded(&self) -> Option<LockMode> {
        match self.mode() {
            LockMode::EXCLUSIVE if self.initial.0 == LockMode::UPGRADEABLE => Some(LockMode::UPGRADEABLE),
            LockMode::EXCLUSIVE | LockMode::UPGRADEABLE | LockMode::SHARED => Some(LockMode::SHARED),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downgrade_restores_the_initial_mode() {
        let token = |number| Token::new(number).unwrap();
        let mode_state = ModeState::new(LockMode::UPGRADEABLE, token(7));
        mode_state.set(LockMode::EXCLUSIVE, Some(token(9)));
        assert_eq!((mode_state.downgraded(), mode_state.token()), (Some(LockMode::UPGRADEABLE), token(9)));
        mode_state.set(LockMode::UPGRADEABLE, None);
        assert_eq!((mode_state.downgraded(), mode_state.token()), (Some(LockMode::SHARED), token(9)));
        assert_eq!(ModeState::new(LockMode::EXCLUSIVE, token(7)).downgraded(), Some(LockMode::SHARED));
        assert_eq!(ModeState::new(LockMode::permits(2, 5).unwrap(), token(7)).downgraded(), None);
    }
}
