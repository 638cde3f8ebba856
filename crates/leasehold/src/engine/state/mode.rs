//! A lease's mode, which upgrades and downgrades change while it is held.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use leasehold_core::LockMode;
use leasehold_core::poison::IgnorePoison as _;
use tokio::sync;

/// The current mode of a lease, and its conversions.
#[derive(Debug)]
pub(crate) struct ModeState {
    /// The mode at acquisition.
    initial: LockMode,
    mode: Mutex<LockMode>,
    /// Whether the store may have a different mode or a pending upgrade for this lease.
    pub(crate) unsettled: AtomicBool,
    /// Held during a conversion, so that conversions run one at a time in request order.
    pub(crate) guard: Arc<sync::Mutex<()>>,
    /// The number of waiting conversions, so that one that is only retrying its cleanup can yield to them.
    pub(crate) waiting: sync::watch::Sender<u32>,
}

impl ModeState {
    pub(super) fn new(mode: LockMode) -> Self {
        Self {
            initial: mode,
            mode: Mutex::new(mode),
            unsettled: AtomicBool::new(false),
            guard: Arc::default(),
            waiting: sync::watch::Sender::new(0),
        }
    }

    pub(crate) fn mode(&self) -> LockMode {
        *self.mode.lock().ignore_poison()
    }

    pub(super) fn set(&self, mode: LockMode) {
        *self.mode.lock().ignore_poison() = mode;
    }

    /// Returns the mode after a downgrade. A writer that was acquired as an upgradeable reader becomes one
    /// again, and any other writer or reader becomes a plain reader. Returns `None` for permits.
    pub(crate) fn downgraded(&self) -> Option<LockMode> {
        match self.mode() {
            LockMode::EXCLUSIVE if self.initial == LockMode::UPGRADEABLE => Some(LockMode::UPGRADEABLE),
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
        let mode_state = ModeState::new(LockMode::UPGRADEABLE);
        mode_state.set(LockMode::EXCLUSIVE);
        assert_eq!(mode_state.downgraded(), Some(LockMode::UPGRADEABLE));
        mode_state.set(LockMode::UPGRADEABLE);
        assert_eq!(mode_state.downgraded(), Some(LockMode::SHARED));
        assert_eq!(ModeState::new(LockMode::EXCLUSIVE).downgraded(), Some(LockMode::SHARED));
        assert_eq!(ModeState::new(LockMode::permits(2, 5).unwrap()).downgraded(), None);
    }
}
